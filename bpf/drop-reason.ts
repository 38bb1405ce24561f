/** The BPF programs report why they have dropped a packet as a number (lib/drop.h). This gives its text for users. */
import { DROP_REASONS } from '../base/core/index.ts';

/** Returns the text of a drop reason as in Cilium's monitor, or "reason N" for an unknown number. */
export function dropReason(code: number): string {
  return code === 0 ? 'Success' : (DROP_REASONS[code]?.[1] ?? `reason ${code}`);
}
