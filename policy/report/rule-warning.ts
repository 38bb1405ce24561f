/**
 * The types for the warnings that `weir policy import` prints about rules that are valid, but probably wrong, such as a
 * selector with a label that no container has (rule-report.ts). `HostState` is what the rules are compared with. An
 * "endpoint" here is one container of an identity.
 */
import type { Host } from '../host/host-rules.ts';
import type { Peer, PolicyContext } from '../resolve/isolation.ts';
import type { Rule } from '../rule.ts';
import type { SecretLookup } from '../secret-use.ts';

export type WarningKind =
  | 'selects-nothing'
  | 'unknown-network'
  | 'unknown-cluster'
  | 'unknown-label'
  | 'no-name-resolution'
  | 'container-addresses'
  | 'other-hosts'
  | 'ssh-open'
  | 'authentication'
  | 'requests';

export interface RuleWarning {
  kind: WarningKind;
  /** One line that continues "The rule …". */
  message: string;
  /** A rule that fixes the problem when it is imported too. */
  fix?: Rule;
}

/** An identity that endpoints of this host have. */
export interface UsedIdentity extends Peer {
  /** Number of endpoints with this identity. */
  endpoints: number;
  /** All networks of its endpoints are `--internal`. */
  internal: boolean;
}

/** Identities and networks of this host, which rules are checked against. */
export interface HostState {
  identities: readonly UsedIdentity[];
  /** The identities of containers on other hosts, also of other clusters. */
  remote?: readonly UsedIdentity[];
  /** The names of this cluster and of the connected ones. Default: it is in no mesh. */
  clusters?: readonly string[];
  networks: readonly string[];
  /** Subnets of the container networks. */
  containerRanges: readonly string[];
  /** This host and the other running ones. Default: none. */
  hosts?: readonly Host[];
  /** Whether the host belongs to a cluster with others. */
  hasOthers: boolean;
  /** Addresses of the other hosts to which the path is not encrypted. */
  clearHosts?: readonly string[];
  /** Looks up a secret. Default: there are no secrets. */
  secretOf?: SecretLookup;
  context: PolicyContext;
}
