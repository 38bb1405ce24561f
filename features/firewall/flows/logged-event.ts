/** Makes an event, as the datapath reports them, of a packet that the host firewall's table has logged. */
import { DROP_HOST_POLICY_DENIED, DROP_HOST_POLICY_DENY } from '../../../base/core/index.ts';
import { CtState, EventType, PolicyDirection, PolicyMatch } from '../../../bpf/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import type { LoggedPacket } from '../../../base/kernel/index.ts';
import type { FlowEvent, FlowNames } from '../../../observe/index.ts';
import { parseHeaders } from './packet-headers.ts';

const PREFIX = /^(drop|audit) (\d+)$/;
/** The datapath reports the length of the frame. */
const ETHERNET_HEADER = 14;

/** Returns undefined for a packet that another program has sent to the group. */
export function toFlowEvent(
  { prefix, ifindex, start }: LoggedPacket,
  names: Pick<FlowNames, 'partyAt'>,
  revision: number,
): FlowEvent | undefined {
  const [, action, number] = PREFIX.exec(prefix) ?? [];
  const headers = parseHeaders(start);
  if (action === undefined || headers === undefined) return undefined;
  const [rule, client] = [Number(number), names.partyAt(headers.source)];
  return {
    ...headers,
    time: process.hrtime.bigint(),
    type: action === 'drop' ? EventType.EVENT_DROP : EventType.EVENT_POLICY_VERDICT,
    audit: action === 'drop' ? 0 : 1,
    reason: rule === 0 ? DROP_HOST_POLICY_DENIED : DROP_HOST_POLICY_DENY,
    rule,
    revision,
    direction: PolicyDirection.DIRECTION_INGRESS,
    match: PolicyMatch.MATCH_NONE,
    ctState: CtState.CT_NEW,
    ifindex,
    length: headers.length + ETHERNET_HEADER,
    sourceIdentity: client.identity,
    sourceEndpoint: client.endpoint,
    destinationIdentity: RESERVED.host,
    destinationEndpoint: 0,
    service: '::',
  };
}
