/** The host's firewall, reduced to what is the same in nf_tables and iptables-legacy. */

/** Netfilter's hooks, in the order of their numbers. */
export const HOOKS = ['prerouting', 'input', 'forward', 'output', 'postrouting', 'ingress'] as const;

export interface FirewallRule {
  /** The names in its conditions on the input and output device. A name that ends with "+" is a prefix. */
  devices: string[];
  /** Those of `devices` that are in conditions on the output device. */
  outputs: string[];
  /** Equal for rules that differ only in devices, counters and comments. Empty if the rule has nothing else. */
  shape: string;
  /** The number of the one protocol that its conditions name, or 0. */
  protocol: number;
  /** The destination ports in its conditions. */
  ports: { first: number; last: number }[];
  /** Whether the rule does more than to accept or count packets, or to continue in another chain. */
  affects: boolean;
  /** Whether it drops or rejects each packet that reaches it. */
  dropsAll?: boolean;
  /** Whether it leads packets to the address of their input device. */
  redirects: boolean;
  /** The chain in which packets continue. */
  jump?: string;
  /** The number of a rule in nf_tables. */
  handle?: bigint;
}

export interface Chain {
  firewall: 'nf_tables' | 'iptables-legacy';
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

/** A rule to write. Device names that end with "+" are prefixes. */
export interface NewFirewallRule {
  input?: string;
  output?: string;
  /** A bit that the packet's mark must have. */
  mark?: number;
  /** A verdict, or the bits to set in the packet's mark. */
  action: 'accept' | 'drop' | 'return' | number;
}

/** A chain to write, and the place of the only jump to it. */
export interface Branch {
  name: string;
  rules: readonly NewFirewallRule[];
  /** Number of rules before the jump, without former jumps to this chain. */
  position: number;
}

/** Returns struct xt_mark_tginfo2, the data of the target MARK in revision 2. */
export function encodeMarkTarget(bits: number): Buffer {
  const data = Buffer.alloc(8);
  data.writeUInt32LE(bits);
  data.writeUInt32LE(bits, 4);
  return data;
}

/** Returns struct xt_mark_mtinfo1, the data of the match mark in revision 1, with its padding. */
export function encodeMarkMatch(bit: number): Buffer {
  return Buffer.concat([encodeMarkTarget(bit), Buffer.alloc(8)]);
}
