/**
 * The form that compile.ts gives to rules, and from which resolve.ts computes the entries of the policy map.
 */
import type { AuthenticationMode, CidrRange, Rule } from '../rule.ts';
import type { PortPart } from '../requests/port-rule.ts';
import type { Direction, PortSet, Verdict } from './entry.ts';
import type { Site } from './internet.ts';
import type { NameSelectors } from './name-selectors.ts';
import type { Selector } from './selector.ts';

/** The peers that an item matches, independent of which endpoints exist. */
export interface PeerSpec {
  /** Reserved identities and peer classes. PEER_DNS stands for the DNS servers of the subject. */
  ids: number[];
  /** Matches every endpoint on a network of the subject. In a denial, this and `allEndpoints` include other clusters. */
  allOnNetwork: boolean;
  /** Matches every endpoint of this cluster, on every network. */
  allEndpoints: boolean;
  selectors: Selector[];
  ranges: Required<CidrRange>[];
  /** Selectors of DNS names, as text. */
  names: string[];
  /** Whether `names` match only public addresses. */
  isOnlyPublic?: true;
  /** The names of the host's sets of addresses (`fromSets`). Only the table of the host firewall has their addresses. */
  sets?: string[];
}

/** An item of a rule: allows or denies these peers on these ports. */
export interface CompiledItem {
  verdict: Verdict;
  peers: PeerSpec;
  ports: PortSet[];
  /** Set if the item has L7 rules. There is one element for each part of a port rule: its ports, and its L7 rules if any. */
  portRules?: { ports: PortSet[]; requests?: PortPart }[];
  /** Selectors of the names that may be resolved; undefined if all may. */
  dns?: string[];
  /** Set if the item allows DNS servers without listing names. Only the agent knows the addresses of these servers. */
  isPlain?: true;
  authentication?: AuthenticationMode;
  /** The item as JSON, for traces. */
  text: string;
}

export interface CompiledRule {
  /** 1-based position in the rule list. */
  number: number;
  rule: Rule;
  /** The selector for the endpoints to which the rule applies. */
  subject: Selector;
  items: Record<Direction, CompiledItem[]>;
  /** Peers of the selected endpoints must match all of these, whichever rule allows them. */
  requires: Record<Direction, Selector[]>;
  /** The items with a mode of authentication. The mode applies to their peers and ports, whichever rule allows them. */
  authenticated: Record<Direction, CompiledItem[]>;
  /** Whether the rule turns on default deny. */
  enforces: Record<Direction, boolean>;
  /** The name of this cluster with which the selectors were compiled. */
  cluster: string | undefined;
  /** Set if the rule has the entity `internet`: the site with which it was compiled. */
  site?: Site;
  /** The rule selects no endpoint any more. It keeps its number until the next revision. */
  isRetired?: true;
}

/** A rule list prepared for `resolve`. */
export interface CompiledPolicy {
  rules: CompiledRule[];
  /** The name of this cluster in a mesh. */
  cluster: string | undefined;
  /** The prefixes that the entity `internet` leaves out. */
  site: Site;
  /** All CIDRs in the rules, canonical and without duplicates. Each needs an identity and an ipcache entry. */
  cidrs: string[];
  /** For each CIDR the CIDRs inside it, including itself. */
  nested: ReadonlyMap<string, readonly string[]>;
  /** All selectors of DNS names whose addresses the rules allow, that secrets are for, or that are not inspected. */
  names: NameSelectors;
}
