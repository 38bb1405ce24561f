import type { Subsystem } from '../../base/index.ts';
import type { Parts } from '../parts.ts';

export function openRemoteTrace(_parts: Parts): Subsystem {
  return {};
}
