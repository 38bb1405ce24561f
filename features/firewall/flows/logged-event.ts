/**
 * Converts a packet that the host firewall has logged by NFLOG into an event like those of the datapath. So `weir
 * observe` shows the firewall's drops with all other flows.
 */
import {
  addressFromBytes,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
  ICMP,
  ICMP6,
  TCP,
} from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import type { LoggedPacket } from '../../../base/kernel/index.ts';
import { CtState, EventType, PolicyDirection, PolicyMatch } from '../../../bpf/index.ts';
import { type FlowEvent, type FlowNames, hasPorts } from '../../../observe/index.ts';

/**
 * Matches the log prefix that the firewall's nftables table sets: the action, and the number of the denying rule
 * (nflog-group.ts).
 */
const PREFIX = /^(drop|audit) (\d+)$/;
/** The bytes to add to a packet's length, because the datapath reports that of the frame. */
const ETHERNET_HEADER = 14;
const IPV4_HEADER = 20;
const IPV6_HEADER = 40;
const ICMP_PROTOCOLS = new Set([ICMP, ICMP6]);
const FRAGMENT = 44;
/** The extension headers of IPv6: hop-by-hop options, routing, fragment and destination options. */
const EXTENSIONS = new Set([0, 43, FRAGMENT, 60]);

/**
 * Returns the event for a logged packet, or undefined if another program has sent the packet to the NFLOG group. `start`
 * has the first bytes of the packet, and `revision` is that of the policy.
 */
export function toFlowEvent(
  { prefix, ifindex, start }: LoggedPacket,
  names: Pick<FlowNames, 'partyAt'>,
  revision: number,
): FlowEvent | undefined {
  const [, action, number] = PREFIX.exec(prefix) ?? [];
  const headers = parseHeaders(start);
  if (action === undefined || headers === undefined) return undefined;
  // `partyAt` returns the identity and the endpoint that have an address.
  const [rule, client] = [Number(number), names.partyAt(headers.source)];
  return {
    ...headers,
    time: process.hrtime.bigint(),
    type: action === 'drop' ? EventType.EVENT_DROP : EventType.EVENT_POLICY_VERDICT,
    audit: action === 'drop' ? 0 : 1,
    // Rule 0 stands for default deny (DENIED). Any other number is that of a deny rule (DENY).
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
    // The destination is the host itself, so there is no endpoint and no service address.
    destinationEndpoint: 0,
    service: '::',
  };
}

type Transport = Pick<FlowEvent, 'sourcePort' | 'destinationPort' | 'tcpFlags' | 'icmpType' | 'icmpCode'>;
export type PacketHeaders = Transport & Pick<FlowEvent, 'source' | 'destination' | 'protocol' | 'length'>;

/** Reads ports, TCP flags and ICMP type and code. A field is 0 if the header is too short for it. */
function parseTransport(protocol: number, header: Buffer): Transport {
  const portAt = (at: number): number =>
    hasPorts(protocol) && header.length >= at + 2 ? header.readUInt16BE(at) : 0;
  const [icmpType = 0, icmpCode = 0] = ICMP_PROTOCOLS.has(protocol) ? header : [];
  const tcpFlags = protocol === TCP ? (header[13] ?? 0) : 0;
  return { sourcePort: portAt(0), destinationPort: portAt(2), tcpFlags, icmpType, icmpCode };
}

/** Reads an IPv4 header (RFC 791). A later fragment has no transport header, so its ports are 0. */
function parseIpv4(start: Buffer): PacketHeaders {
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

/** Reads an IPv6 header, and skips its extension headers. Each begins with the type of the next one and its own length. */
function parseIpv6(start: Buffer): PacketHeaders {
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
  if (version === 4 && start.length >= IPV4_HEADER) return parseIpv4(start);
  return version === 6 && start.length >= IPV6_HEADER ? parseIpv6(start) : undefined;
}
