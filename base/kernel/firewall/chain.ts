/**
 * The firewall rules of other programs, such as Docker and ufw, can drop or change the traffic of weir's containers. So
 * weir reads these rules, and adds chains of its own to their tables. Linux has two firewalls, nf_tables and
 * iptables-legacy, and this file has the types that hide the difference: `Chain` and `FirewallRule` for what weir
 * reads, `Branch` and `NewFirewallRule` for what it writes. It also encodes the iptables matches and targets that both
 * share.
 */

/** Netfilter's hooks, in the order of their numbers. */
export const HOOKS = ['prerouting', 'input', 'forward', 'output', 'postrouting', 'ingress'] as const;

/**
 * A condition on the input or output device, on an address, or on the destination port before NAT. A range has its first
 * and last address as numbers. `peer` selects senders or receivers in a way that is not decoded, as by a MAC address.
 */
export type RuleTest = { isNegated: boolean } & (
  | { field: 'device'; names: string[] }
  | { field: 'peer' }
  | { field: 'originalPort'; first: number; last: number }
  | { field: 'source' | 'destination'; family: 4 | 6; ranges: (readonly [bigint, bigint])[] }
);

/** What is needed to follow a packet through a rule. */
export interface RuleMatch {
  tests: RuleTest[];
  /** Whether the rule has no other conditions than the devices and addresses in `tests`. */
  isComplete: boolean;
  /** A reject counts as `drop`, and a goto as a jump that is followed by `return`. */
  verdict: 'accept' | 'drop' | 'return' | undefined;
}

export interface FirewallRule {
  /** Only set on request, because it reads all sets of addresses. */
  match?: RuleMatch;
  /** The names in its conditions on the input and output device. A name that ends with "+" is a prefix. */
  devices: string[];
  /** The subset of `devices` that is in conditions on the output device. */
  outputs: string[];
  /** Whether one of these conditions is negated, as in `iifname != eth0`. It is only set for nf_tables. */
  excludesDevice?: boolean;
  /**
   * A fingerprint that is equal for rules that differ only in devices, counters and comments. It is empty if the rule
   * has nothing else.
   */
  shape: string;
  /** The number of the one protocol that its conditions name, or 0. */
  protocol: number;
  /** The destination ports in its conditions. */
  ports: { first: number; last: number }[];
  /** Whether the rule does more than accept packets, count them, or continue in another chain. */
  affects: boolean;
  /** Whether it drops or rejects each packet that reaches it. */
  dropsAll?: boolean;
  /** Whether it redirects packets to the address of their input device (REDIRECT). */
  redirects: boolean;
  /** Whether it adds connections to a flowtable, after which their packets skip all chains. */
  offloads?: true;
  /** Whether it writes the packet's mark. */
  setsMark?: boolean;
  /** The name of the chain to which the rule jumps. */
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
  /** The hook of a base chain. It is missing if only jumps lead to the chain. */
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
  /** The packet's connection must have a state of each of these lists. */
  states?: (keyof typeof STATES)[][];
  /** A verdict, the bits to set in the packet's mark, or its new class (`skb->priority`, as the target CLASSIFY sets it). */
  action: 'accept' | 'drop' | 'return' | { mark: number } | { class: number };
}

/** A match or target of iptables, which both of its backends have in the same form. */
export interface Extension {
  name: string;
  revision: number;
  data: Buffer;
}

export const STATES = { established: 2, related: 4, new: 8, dnat: 128 } as const;
/** The size of struct xt_conntrack_mtinfo3 with its padding, and the offsets of some of its fields. */
export const CONNTRACK = {
  size: 168,
  port: 140,
  conditions: 146,
  negations: 148,
  states: 150,
  lastPort: 156,
} as const;

/** A chain that weir adds to another program's table, and the position of the only jump to it. */
export interface Branch {
  name: string;
  rules: readonly NewFirewallRule[];
  /** Number of rules before the jump, without former jumps to this chain. */
  position: number;
}

/** Returns the data of an extension that consists of one or two numbers. */
function words(first: number, second = 0): Buffer {
  return Buffer.from(Uint32Array.of(first, second).buffer);
}

/** Returns the iptables matches for a rule's conditions on the mark and on the connection's state. */
export function matchesOf({ mark, states = [] }: Partial<NewFirewallRule>): Extension[] {
  const ofStates = states.map((names) => {
    const data = Buffer.alloc(CONNTRACK.size);
    // XT_CONNTRACK_STATE: only the state is compared
    data.writeUInt16LE(1, CONNTRACK.conditions);
    data.writeUInt16LE(
      names.reduce((bits, name) => bits | STATES[name], 0),
      CONNTRACK.states,
    );
    return { name: 'conntrack', revision: 3, data };
  });
  if (mark === undefined) return ofStates;
  // value and mask; then the flag that inverts, with its padding
  return [{ name: 'mark', revision: 1, data: Buffer.concat([words(mark, mark), words(0)]) }, ...ofStates];
}

/** Returns the iptables target for an action that is no verdict. */
export function targetOf(action: Exclude<NewFirewallRule['action'], string>): Extension {
  return 'mark' in action
    ? { name: 'MARK', revision: 2, data: words(action.mark, action.mark) }
    : { name: 'CLASSIFY', revision: 0, data: words(action.class) };
}
