/** Makes an event, as the datapath reports them, of a packet that the host firewall's table has logged. */
import {
  addressFromBytes,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
} from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import type { LoggedPacket } from '../../../base/kernel/index.ts';
import { CtState, EventType, PolicyDirection, PolicyMatch } from '../../../bpf/index.ts';
import { type FlowEvent, type FlowNames, hasPorts } from '../../../observe/index.ts';
import { TCP } from '../../../policy/index.ts';

const PREFIX = /^(drop|audit) (\d+)$/;
/** The bytes to add to a packet's length, because the datapath reports that of the frame. */
const ETHERNET_HEADER = 14;
const IPV4_HEADER = 20;
const IPV6_HEADER = 40;
const ICMP = new Set([1, 58]);
const FRAGMENT = 44;
/** The extension headers of IPv6: hop-by-hop options, routing, fragment and destination options. */
const EXTENSIONS = new Set([0, 43, FRAGMENT, 60]);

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

type Transport = Pick<FlowEvent, 'sourcePort' | 'destinationPort' | 'tcpFlags' | 'icmpType' | 'icmpCode'>;
export type PacketHeaders = Transport & Pick<FlowEvent, 'source' | 'destination' | 'protocol' | 'length'>;

/** Reads ports, flags and ICMP type. What the bytes lack is 0. */
function parseTransport(protocol: number, header: Buffer): Transport {
  const portAt = (at: number): number =>
    hasPorts(protocol) && header.length >= at + 2 ? header.readUInt16BE(at) : 0;
  const [icmpType = 0, icmpCode = 0] = ICMP.has(protocol) ? header : [];
  const tcpFlags = protocol === TCP ? (header[13] ?? 0) : 0;
  return { sourcePort: portAt(0), destinationPort: portAt(2), tcpFlags, icmpType, icmpCode };
}

function ofIpv4(start: Buffer): PacketHeaders {
  const protocol = start.readUInt8(9);
  const isLaterFragment = (start.readUInt16BE(6) & 0x1fff) !== 0;
  const transportAt = isLaterFragment ? start.length : (start.readUInt8(0) & 0xf) * 4;
  return {
    source: start.subarray(12, 16).join('.'),
    destination: start.subarray(16, 20).join('.'),
    protocol,
    length: start.readUInt16BE(2),
    ...parseTransport(protocol, start.subarray(transportAt)),
  };
}

function ofIpv6(start: Buffer): PacketHeaders {
  let [protocol, at] = [start.readUInt8(6), IPV6_HEADER];
  while (EXTENSIONS.has(protocol) && at + 8 <= start.length) {
    const isLaterFragment = protocol === FRAGMENT && start.readUInt16BE(at + 2) >> 3 !== 0;
    const length = protocol === FRAGMENT ? 8 : (start.readUInt8(at + 1) + 1) * 8;
    [protocol, at] = [start.readUInt8(at), isLaterFragment ? start.length : at + length];
  }
  return {
    source: addressFromBytes(start, 8),
    destination: addressFromBytes(start, 24),
    protocol,
    length: IPV6_HEADER + start.readUInt16BE(4),
    ...parseTransport(protocol, start.subarray(at)),
  };
}

/**
 * Reads the addresses and ports of a packet that netfilter has logged. Returns undefined if the bytes do not begin with
 * a whole IP header. `length` is that of the IP packet.
 */
export function parseHeaders(start: Buffer): PacketHeaders | undefined {
  const version = (start[0] ?? 0) >> 4;
  if (version === 4 && start.length >= IPV4_HEADER) return ofIpv4(start);
  return version === 6 && start.length >= IPV6_HEADER ? ofIpv6(start) : undefined;
}
