/** Converts the numbers in a packet's headers to the names that flows show: protocols, TCP flags and ICMP types. */
import { ICMP, ICMP6, SCTP, TCP, UDP } from '../base/core/index.ts';

const PROTOCOLS: Record<number, string> = {
  [ICMP]: 'ICMPv4',
  [TCP]: 'TCP',
  [UDP]: 'UDP',
  [ICMP6]: 'ICMPv6',
  [SCTP]: 'SCTP',
};

const TCP_FLAGS = ['FIN', 'SYN', 'RST', 'PSH', 'ACK', 'URG', 'ECE', 'CWR'] as const;
/** Caches the lists of names by the flags byte. Flows share these lists. */
const FLAG_LISTS: string[][] = [];

const ICMP4_TYPES: Record<number, string> = {
  0: 'EchoReply',
  3: 'DestinationUnreachable',
  5: 'Redirect',
  8: 'EchoRequest',
  9: 'RouterAdvertisement',
  10: 'RouterSolicitation',
  11: 'TimeExceeded',
  12: 'ParameterProblem',
  13: 'Timestamp',
  14: 'TimestampReply',
};

const ICMP6_TYPES: Record<number, string> = {
  1: 'DestinationUnreachable',
  2: 'PacketTooBig',
  3: 'TimeExceeded',
  4: 'ParameterProblem',
  128: 'EchoRequest',
  129: 'EchoReply',
  133: 'RouterSolicitation',
  134: 'RouterAdvertisement',
  135: 'NeighborSolicitation',
  136: 'NeighborAdvertisement',
  137: 'Redirect',
};

/** Returns "TCP" or "ICMPv6", for example; the number as text if the protocol has no name here. */
export function protocolName(protocol: number): string {
  return PROTOCOLS[protocol] ?? String(protocol);
}

/** Whether the protocol's header starts with source and destination port. */
export function hasPorts(protocol: number): boolean {
  return protocol === TCP || protocol === UDP || protocol === SCTP;
}

export function isIcmp(protocol: number): boolean {
  return protocol === ICMP || protocol === ICMP6;
}

/** Returns the names of the flags that are set, SYN before ACK. */
export function tcpFlagNames(flags: number): string[] {
  return (FLAG_LISTS[flags] ??= TCP_FLAGS.filter((_, bit) => (flags & (1 << bit)) !== 0));
}

/** Returns "EchoRequest", for example; the number as text if the type has no name here. */
export function icmpName(protocol: number, type: number): string {
  return (protocol === ICMP6 ? ICMP6_TYPES : ICMP4_TYPES)[type] ?? String(type);
}
