/** Names of protocol numbers, TCP flags and ICMP types. */
const PROTOCOLS: Record<number, string> = { 1: 'ICMPv4', 6: 'TCP', 17: 'UDP', 58: 'ICMPv6', 132: 'SCTP' };

const TCP_FLAGS = ['FIN', 'SYN', 'RST', 'PSH', 'ACK', 'URG', 'ECE', 'CWR'] as const;
/** By the byte of the flags. Flows share these lists. */
const FLAG_LISTS: string[][] = [];

const ICMP4: Record<number, string> = {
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

const ICMP6: Record<number, string> = {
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
  return protocol === 6 || protocol === 17 || protocol === 132;
}

export function isIcmp(protocol: number): boolean {
  return protocol === 1 || protocol === 58;
}

/** Returns the names of the flags that are set, SYN before ACK. */
export function tcpFlagNames(flags: number): string[] {
  return (FLAG_LISTS[flags] ??= TCP_FLAGS.filter((_, bit) => (flags & (1 << bit)) !== 0));
}

/** Returns "EchoRequest", for example; the number as text if the type has no name here. */
export function icmpName(protocol: number, type: number): string {
  return (protocol === 58 ? ICMP6 : ICMP4)[type] ?? String(type);
}
