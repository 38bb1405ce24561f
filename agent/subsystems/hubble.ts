import type { Subsystem } from '../../base/index.ts';
import type { FlowSource } from '../../observe/index.ts';
import type { Parts } from '../parts.ts';

export function openHubble(_parts: Parts, _source: FlowSource): Subsystem {
  return {};
}
