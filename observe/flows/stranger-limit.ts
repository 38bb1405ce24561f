/**
 * Keeps a port scan or a flood from the internet from overloading the agent's recording of flows. It limits how many
 * are recorded each second for "strangers": clients that the host firewall denies, and that are not containers of this
 * host. The traffic itself is not affected.
 *
 * The host firewall is enforced in two places: by an nftables table, and by the eBPF datapath for packets that bypass
 * netfilter. The table limits its own reports, so this limit is for the denials that the datapath reports.
 */
import { HOST_DROP_REASONS } from '../../base/core/index.ts';
import type { FlowEvent } from '../event.ts';

const PER_SECOND = 200;
const SECOND_NS = 1_000_000_000n;

/**
 * Returns a test for whether an event becomes a flow. Endpoint 0 means that the source is not a container of this host.
 * Skipped events still count in the datapath's drop counters.
 */
export function strangerLimit(): (event: Pick<FlowEvent, 'reason' | 'sourceEndpoint' | 'time'>) => boolean {
  let [end, count] = [0n, 0];
  return ({ reason, sourceEndpoint, time }) => {
    if (sourceEndpoint !== 0 || !HOST_DROP_REASONS.has(reason)) return true;
    if (time >= end) [end, count] = [time + SECOND_NS, 0];
    return ++count <= PER_SECOND;
  };
}
