import type { Subsystem } from '../../base/index.ts';
import type { FlowSource } from '../../observe/index.ts';
import type { Parts } from '../parts.ts';

export function openFlowQueries(_parts: Parts): Subsystem & { flowSource: FlowSource } {
  return { flowSource: undefined as never };
}
