/** The host's firewall, reduced to what is the same in nf_tables and iptables-legacy. */

/** Netfilter's hooks, in the order of their numbers. */
export const HOOKS = ['prerouting', 'input', 'forward', 'output', 'postrouting', 'ingress'] as const;

/** Targets of iptables that drop a packet, or change its way or its addresses. */
export const AFFECTING_TARGETS: ReadonlySet<string> = new Set(
  'REJECT NFQUEUE MARK CONNMARK TPROXY DNAT SNAT REDIRECT NETMAP'.split(' '),
);

/** A condition on the input or output device. */
export interface DeviceMatch {
  /** Name or index of the device. A name that ends with "+" is a prefix. */
  device: string | number;
  isNegated: boolean;
}

export interface FirewallRule {
  devices: DeviceMatch[];
  /** Whether the rule drops, marks or translates packets. Masquerading does not count. */
  affects: boolean;
  /** The chain in which packets continue. */
  jump?: string;
}

export interface Chain {
  /** Address family and table as nft names them, such as "ip" and "filter". */
  family: 'ip' | 'ip6' | 'inet';
  table: string;
  name: string;
  /** Missing if only jumps lead to the chain. */
  hook?: (typeof HOOKS)[number];
  /** Whether the chain's policy is to drop. */
  drops: boolean;
  rules: FirewallRule[];
}
