/** Reads the addresses and ports of a packet that netfilter has logged. */
import { addressFromBytes } from '../../../base/core/index.ts';
import { type FlowEvent, hasPorts } from '../../../observe/index.ts';
import { TCP } from '../../../policy/index.ts';

type Transport = Pick<FlowEvent, 'sourcePort' | 'destinationPort' | 'tcpFlags' | 'icmpType' | 'icmpCode'>;
export type PacketHeaders = Transport & Pick<FlowEvent, 'source' | 'destination' | 'protocol' | 'length'>;

const IPV4_HEADER = 20;
const IPV6_HEADER = 40;
const ICMP = new Set([1, 58]);
const FRAGMENT = 44;
/** Hop-by-hop options, routing, fragment and destination options. */
const EXTENSIONS = new Set([0, 43, FRAGMENT, 60]);

/** What the bytes lack is 0. */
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

/** Returns undefined if the bytes do not begin with a whole IP header. `length` is that of the IP packet. */
export function parseHeaders(start: Buffer): PacketHeaders | undefined {
  const version = (start[0] ?? 0) >> 4;
  if (version === 4 && start.length >= IPV4_HEADER) return ofIpv4(start);
  return version === 6 && start.length >= IPV6_HEADER ? ofIpv6(start) : undefined;
}
