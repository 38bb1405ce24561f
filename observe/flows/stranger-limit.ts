/** Limits the events that outside clients cause at the host firewall on the direct way, as its table does for the others. */
import { HOST_DROP_REASONS } from '../../base/core/index.ts';
import type { FlowEvent } from '../event.ts';

const PER_SECOND = 200;
const SECOND_NS = 1_000_000_000n;

/** Returns a test for whether an event becomes a flow. The datapath has counted the others. */
export function strangerLimit(): (event: Pick<FlowEvent, 'reason' | 'sourceEndpoint' | 'time'>) => boolean {
  let [end, count] = [0n, 0];
  return ({ reason, sourceEndpoint, time }) => {
    if (sourceEndpoint !== 0 || !HOST_DROP_REASONS.has(reason)) return true;
    if (time >= end) [end, count] = [time + SECOND_NS, 0];
    return ++count <= PER_SECOND;
  };
}
