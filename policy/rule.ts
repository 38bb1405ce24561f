/**
 * Defines a policy rule, the form that policy files, container labels and network options are all parsed into. A rule
 * selects containers or hosts, and lists what they may accept (`ingress`) and reach (`egress`). Each element of these
 * lists, an "item", names ports and peers.
 *
 * The format is that of Cilium's API, with some fields that only weir sets. Rules as `parsePolicy` returns them are
 * validated, and have canonical names, addresses and protocols. They can be serialized to JSON and parsed again without
 * a change.
 */
import type { ProtectRecord } from './protect-record.ts';
import type { Operations } from './requests/operations.ts';

export type Operator = 'In' | 'NotIn' | 'Exists' | 'DoesNotExist';

export interface LabelExpression {
  key: string;
  operator: Operator;
  values?: string[];
}

/**
 * All conditions must match. A key may have a source prefix (`container:id`); without one it matches labels of any
 * source.
 */
export interface LabelSelector {
  matchLabels?: Record<string, string>;
  matchExpressions?: LabelExpression[];
}

export interface CidrRange {
  cidr: string;
  except?: string[];
}

export const ENTITIES = [
  'all',
  'world',
  'world-ipv4',
  'world-ipv6',
  'internet',
  'hidden',
  'broadcast',
  'cluster',
  'host',
  'remote-node',
  'init',
  'health',
  'unmanaged',
  'kube-apiserver',
  'ingress',
  'none',
] as const;
export type Entity = (typeof ENTITIES)[number];

export type Protocol = 'TCP' | 'UDP' | 'SCTP' | 'ANY';

export interface PortSpec {
  /** A number or an IANA service name; in an `ApiPolicy`, a number or the name of a pod's port. "0" means every port. */
  port: string;
  /** Last port of the range that starts at `port`. */
  endPort?: number;
  protocol: Protocol;
}

/** Selects DNS names. Exactly one of the two fields is set, in lower case and without a trailing dot. */
export interface NameSelector {
  matchName?: string;
  /** `*` stands for characters of one label, `**.` at the start for one or more labels, `*` alone for all names. */
  matchPattern?: string;
}

/** A secret of `weir secret`. */
export interface SecretName {
  namespace?: string;
  name: string;
}

/**
 * A secret for TLS. The other fields select parts of a secret in Kubernetes. They have no effect here, because a secret
 * of weir has only one part of each kind.
 */
export interface TlsContext {
  secret: SecretName;
  trustedCA?: string;
  certificate?: string;
  privateKey?: string;
}

/** Without `value`, `secret` and `regex`, the header only has to be present. */
export interface HeaderMatch {
  name: string;
  value?: string;
  regex?: string;
  /** The secret that holds the value. `value` is then used only while the secret does not exist. */
  secret?: SecretName;
  /** What happens instead of a denial if the header does not match. */
  mismatch?: 'ADD' | 'REPLACE' | 'DELETE' | 'LOG';
}

/** All fields must match. `method`, `path` and `host` are RE2 patterns for the whole value: see `compileTarget`. */
export interface HttpRule {
  method?: string;
  path?: string;
  /** Only in rules of labels: a path without `\?` allows any query. */
  anyQuery?: true;
  /** Only in rules of labels: the request must have no body and no upgrade, or only these operations in its body. */
  body?: 'none' | Operations;
  host?: string;
  /** `Name`, or `Name: value` with a literal value. */
  headers?: string[];
  headerMatches?: HeaderMatch[];
}

/** A DNS name of `weir.egress-deny`. With a method or a path, only these requests to it are denied. */
export interface DeniedName {
  /** The entry as it was written. */
  text: string;
  /** The denied name or pattern, as in `NameSelector.matchPattern`. */
  name: string;
  method?: string;
  path?: string;
  /**
   * With a path: only the requests that may have one of these operations are denied. Those of GraphQL and MCP are denied
   * at all other paths too.
   */
  body?: Operations;
  /**
   * Only in filters: the connection leads to the server of this name, so the request's host does not matter. A filter for
   * TLS then refuses other protocols, because it cannot check plain HTTP.
   */
  anyHost?: true;
  /** The server is this host, under any name, and no other peer. */
  isHost?: true;
}

/** All fields must match. At most one of `role` and `apiKey` is set. */
export interface KafkaRule {
  role?: 'produce' | 'consume';
  /** Name of the request in lower case. */
  apiKey?: string;
  apiVersion?: string;
  clientID?: string;
  topic?: string;
}

export interface Inspection {
  /** Patterns of the names in `weir.no-inspect`. */
  except: readonly string[];
}

export interface PortRule {
  ports: PortSpec[];
  /** The server names (SNI) that a TLS handshake may have, as in `NameSelector.matchPattern`. */
  serverNames?: string[];
  /** Protocols other than TLS pass in spite of `serverNames`. */
  otherProtocols?: true;
  /** Set only by `inspectionStep`: these ports carry HTTPS, which is intercepted whatever other rules allow. */
  inspect?: Inspection;
  /** The certificate with which the proxy terminates the client's TLS. A rule with either context has `rules.http`. */
  terminatingTLS?: TlsContext;
  /** The CA, and optionally a client certificate, for the proxy's TLS connection to the server. */
  originatingTLS?: TlsContext;
  /** Exactly one kind: names that may be resolved through these ports, or requests that may be sent to them. */
  rules?: { dns?: NameSelector[]; http?: HttpRule[]; kafka?: KafkaRule[] };
}

export type IcmpFamily = 'IPv4' | 'IPv6';

export interface IcmpType {
  family: IcmpFamily;
  type: number;
}

export interface IcmpRule {
  fields: IcmpType[];
}

/** `required`: the peer must be on this host or on an encrypted path. No peer satisfies `test-always-fail`. */
export type AuthenticationMode = 'disabled' | 'required' | 'test-always-fail';

/**
 * Matches if the peer and the port (or ICMP type) match. At most one of the peer fields is set: an empty list matches
 * no peer. Without a peer field, an item with ports or ICMP types matches every peer, and an empty item matches none.
 */
export interface IngressItem {
  fromEndpoints?: LabelSelector[];
  /** Allows nothing itself. Restricts all rules for the same endpoints: their peers must match these selectors too. */
  fromRequires?: LabelSelector[];
  fromCIDR?: string[];
  fromCIDRSet?: CidrRange[];
  /** Only in `ingress` of a rule for hosts: names of sets of addresses, which each host has for itself. */
  fromSets?: string[];
  fromEntities?: Entity[];
  toPorts?: PortRule[];
  icmps?: IcmpRule[];
  authentication?: { mode: AuthenticationMode };
}

/** Services of Kubernetes. All fields that are set must match. */
export interface ServiceSelector {
  namespace?: string;
  name?: string;
  /** Its keys have the source `k8s:`. */
  labels?: LabelSelector;
}

/** The ports that weir forwards to containers: those that this host publishes, and those of services. */
export type FrontendKind = 'host' | 'service';

/** All frontends of a kind, or those of the service with a name or an address, as in `service:db`. */
export type Frontends = FrontendKind | `service:${string}`;

export interface EgressItem {
  /** Only in rules of labels: the preset that the item is from, for traces. */
  preset?: string;
  toEndpoints?: LabelSelector[];
  toRequires?: LabelSelector[];
  toCIDR?: string[];
  toCIDRSet?: CidrRange[];
  toEntities?: Entity[];
  /** External addresses to which these names have resolved on this host. */
  toFQDNs?: NameSelector[];
  /** Set only by `inspectionStep`: the item is a part of one for `*`, so it allows only the public addresses of its names. */
  isOnlyPublic?: true;
  /** Only in an `ApiPolicy`, beside an empty `toEndpoints`. It matches nothing until it is replaced by the backends. */
  toServices?: ServiceSelector[];
  /** Only in rules of `weir.egress-deny`. `toPorts` are then the ports that the client uses. */
  toFrontends?: Frontends[];
  toPorts?: PortRule[];
  icmps?: IcmpRule[];
  authentication?: { mode: AuthenticationMode };
}

export interface Rule {
  /** Canonical labels of the rule itself, used to replace or delete it. They do not select endpoints. */
  labels?: string[];
  description?: string;
  /** Selects the endpoints to which the rule applies. A rule has either this field or `nodeSelector`. */
  endpointSelector?: LabelSelector;
  /** Selects hosts instead of endpoints. Such a rule belongs to the host firewall, and has only ingress items. */
  nodeSelector?: LabelSelector;
  ingress?: IngressItem[];
  ingressDeny?: IngressItem[];
  egress?: EgressItem[];
  egressDeny?: EgressItem[];
  /** Whether the rule turns on default deny. Default: in the directions that it has items for. */
  enableDefaultDeny?: { ingress?: boolean; egress?: boolean };
  /** Text that is added to the flow events of this rule. */
  log?: { value: string };
  /** Only in the rules of `weir protect`: what it has made them from. */
  protect?: ProtectRecord;
  /**
   * The source of a rule that can only restrict, such as a label. The rules of one source form a layer. If they turn on
   * default deny in a direction, a connection must be allowed by one of them and also by the rules without a source.
   *
   * Policy files cannot set this field, nor any of the fields below.
   */
  layer?: string;
  /** Marks a built-in rule. It has no effect on endpoints for which another rule explicitly allows one of its ranges. */
  isDefault?: true;
  /** Marks a rule of `weir allow`. If it also contains the items of another rule, `repeats` is the label of that rule. */
  addition?: { repeats?: string };
  /** The names of the presets in the label or network option. */
  presets?: string[];
  /** A secret of `weir.secrets`. `names` are its destinations, as `secretTarget` parses them. Such a rule has no items. */
  secret?: { name: string; names: string[] };
  /**
   * An entry of `weir.egress-deny` with a DNS name, and the ports on which the proxy checks for it. With `isWhole`, DNS
   * queries for the name are refused too. With `needsAddress`, the entry has a port on which weir can recognise the name
   * only by its address.
   */
  denies?: { site: DeniedName; ports: PortSpec[]; isWhole: boolean; needsAddress?: true };
  /** Set on the rules for an `unwanted` entry of a preset, to the name of that preset, such as `@claude`. */
  unwantedBy?: string;
  /** Marks the rule for the item `* learn`. It does not apply to names for which the proxy adds a secret. */
  isLearning?: true;
  /** The label `weir.inspect`. Such a rule has no items, but changes the items of the other rules. */
  inspect?: Inspection;
  /** Marks the rule for the label `weir.only-labels`. */
  onlyLabels?: true;
  /** The rule comes from the API server of Kubernetes. */
  isOfKubernetes?: true;
}

/** Returns a rule as it takes effect for one endpoint: the same object if it is unchanged, undefined if it is removed. */
export type Rewrite = (rule: Rule) => Rule | undefined;
