/**
 * What the agent and the resolver process tell each other. There are three channels:
 * - The agent sends "items": everything that the resolver needs to answer queries by itself. Some have descriptors.
 * - The resolver writes what it has done to a log file, which the agent reads whenever it runs.
 * - The resolver asks a "question" about what only the agent can know or do. It waits for the reply only briefly, and
 *   not at all while the agent is silent.
 */
import type { api } from '../../../base/core/index.ts';
import type { Grants, GrantTable, LookupDenial } from '../../../policy/index.ts';
import type { DomainTable } from '../blocked/domain-set.ts';
import type { QueryEnds } from '../proxy/name-rules.ts';

/** The resolver's folder, in the run folder. */
export const RESOLVER_FOLDER = 'resolver';
/** Makes the resolver forget the blocked domains. */
export const LIFT_SIGNAL = 'SIGHUP';

/** The descriptors that the process inherits. The map of its own sockets is followed by `RESOLVER_MAPS`. */
export const INHERITED = { namespace: 4, ownSockets: 5, firstMap: 6 };

export const controlSocket = (pid: number): string => `control-${pid}.sock`;
export const descriptorSocket = (pid: number): string => `descriptors-${pid}.sock`;

/** How a query reaches a server. */
export interface QueryPath {
  server: string;
  /** The IANA number of the protocol. */
  protocol: number;
  /** Whether the container has sent it to Docker's server or to its gateway, which makes `server` trusted. */
  isOfDocker: boolean;
}

export function pathKey({ server, protocol, isOfDocker }: QueryPath): string {
  return `${protocol} ${isOfDocker} ${server}`;
}

/** The rules of one container on one path. */
export interface ServerRules<List = string> {
  /** Lists of name patterns, or the keys of such items. A name must match each, so an empty list allows none. */
  lists: List[];
  /** Whether the server would accept the container itself. If not, its queries are refused, even in audit mode. */
  isOpen: boolean;
  /** Whether the server's answers allow addresses. */
  isTrusted: boolean;
  /** Whether a server in audit mode would deny the queries, so that each has to be reported. */
  isReported?: true;
  /** The server to query instead, if the host no longer uses this one. */
  movedTo?: string;
}

/** What all containers with one identity have in common. */
export interface Subject {
  grants: GrantTable;
  /** The identities that the policy has entries for, by their grants. */
  peers: Map<Grants, number>;
  denials: LookupDenial[];
  /** Whether a denied lookup gets a temporary error: always, once the container sends mail, or never. */
  temporary: 'always' | 'mail' | 'never';
  /** Whether the proxy still lacks the subject's L7 rules, and drops its connections. */
  isLoading: boolean;
  /** The key of the name patterns that are reached through an upstream proxy. */
  proxied?: string;
}

/** One endpoint of a container. */
export interface Client {
  addresses: readonly string[];
  /** The ID of the container, and its number in the maps. */
  container: string;
  number: number;
  identity: number;
  groups: readonly number[];
  /** Whether the datapath redirects all its queries, because it has secrets or rules with DNS names. */
  hasNames: boolean;
  /** Whether its rules let it send any query to the world. */
  allowsDns: boolean;
  isAudited: boolean;
  isBridged: boolean;
  isPod: boolean;
  /** Whether it is only on internal networks, where no answer allows an address. */
  noWorld: boolean;
  /** The key of its network namespace; undefined while that does not exist. */
  namespace: string | undefined;
  searchDomains: readonly string[];
  /** Its rules, by `pathKey`. */
  paths: Map<string, ServerRules>;
  /** Its rules for any other public server, by the grants of the server's CIDR and then by protocol. */
  elsewhere: Map<Grants, Map<number, ServerRules>>;
  /** For a runtime without a DNS server: the upstream servers behind each gateway. */
  gateways: Map<string, readonly string[]>;
}

/** A container whose queries to Docker's server the resolver takes. */
export interface Served {
  /** The endpoint under which its queries are checked. */
  address: string;
  endpointId: number;
  /** The network groups whose names in weir's map it resolves. */
  groups: readonly number[];
  /** The upstream servers for the names that its rules allow. Without any, Docker forwards the queries. */
  servers: readonly string[];
  /** Those among them that Docker would query through the container's bridge, where the host's firewall sees it. */
  behindBridge: readonly string[];
  /** Whether queries that no rule allows have to wait for the container's labels. */
  isWaiting: boolean;
  isForwardedInside: boolean;
  hasReplicas: boolean;
  deniesNames: boolean;
  /** The queries that were sent before the container had an endpoint. The list only grows, until it is emptied. */
  held: readonly { query: Buffer; client: { address: string; port: number } }[];
}

/** The names that Docker's server answers for a container. */
export interface Siblings {
  /** The keys of the items with the names on its networks. */
  networks: readonly string[];
  links: readonly string[];
  /** Whether Docker may know further names without a dot, as those of a swarm. */
  isPartial: boolean;
}

export interface Host {
  /** The CIDRs and addresses that no answer can allow. */
  inside: readonly string[];
  /** Further addresses that have an identity of their own. */
  nameless: readonly string[];
  addresses: readonly string[];
  hasMesh: boolean;
  /** The domains that are not reached through the upstream proxy. */
  directDomains: readonly string[];
}

/** The value of each kind of item. */
export interface Items {
  host: Host;
  /** By the name of a block list. */
  domains: DomainTable;
  /** Name patterns, by their hash. */
  selectors: readonly string[];
  /** By the ID of one of Docker's networks. */
  names: ReadonlySet<string>;
  /** By identity. */
  subject: Subject;
  /** By inode, with its descriptor. */
  namespace: null;
  /** By the key of the endpoint. */
  client: Client;
  /** By the address of a client. */
  siblings: Siblings;
  /** By the key of a namespace, as are its two sockets. */
  served: Served;
  listener: null;
  datagrams: null;
  /** By address family, with the sockets of `DnsRedirect.openSockets`. */
  redirect: null;
}

export type Kind = keyof Items;

/** The order in which a new process gets the items, so that it has the rules before the sockets. */
export const KINDS: readonly Kind[] = [
  ...(['host', 'domains', 'selectors', 'names', 'subject', 'namespace', 'client', 'siblings'] as const),
  ...(['served', 'listener', 'datagrams', 'redirect'] as const),
];

export const itemKey = (kind: Kind, key: string): string => `${kind} ${key}`;

/** The answers of weir for the names of containers on other hosts. */
export interface RemoteName {
  /** All addresses of the name; null if it does not exist. */
  replicas?: readonly string[] | null | undefined;
  /** For a reverse lookup, the container's name. */
  container?: string | undefined;
}

/** The questions, each with the type of its reply. `client` is an address. */
export interface Questions {
  /** Makes the agent send the current items for a client, including its rules on a path. */
  refresh: { ask: { client: string; path?: QueryPath | undefined }; reply: null };
  remote: { ask: { client: string; name: string }; reply: RemoteName };
  /** Is answered when policy and proxy are ready for the logged addresses of these names. */
  prepare: { ask: { names: string[] }; reply: null };
  /** The addresses of a name that is reached through the upstream proxy; null if there are none. */
  proxied: {
    ask: { client: string; name: string; server: string; isAudited: boolean };
    reply: string[] | null;
  };
}

export type Question = {
  [Topic in keyof Questions]: { topic: Topic } & Questions[Topic]['ask'];
}[keyof Questions];

export type ToResolver =
  | { type: 'set'; kind: Kind; key: string; value: unknown; hasDescriptors: boolean }
  | { type: 'delete'; kind: Kind; key: string }
  /** Says that earlier replies to `remote` may be wrong, if they have one of these names or addresses. */
  | { type: 'outdated'; keys: ReadonlySet<string> }
  /** Says that the agent has read the log. */
  | { type: 'ping'; id: number }
  | { type: 'reply'; id: number; value: unknown };

/** A message of the resolver is a line of JSON. */
export type ToAgent =
  | { type: 'hello'; items: [Kind, string][] }
  | { type: 'pong'; id: number }
  | { type: 'logged' }
  | ({ type: 'ask'; id: number } & Question);

/** A query of a client. `time` is CLOCK_MONOTONIC in nanoseconds. */
export interface LoggedQuery extends QueryPath {
  time: number;
  client: string;
  port: number;
  name: string;
}

/** The addresses of an allowed name, for a container with this number and identity in the maps. */
export interface LoggedAnswer {
  type: 'learned';
  container: string;
  number: number;
  identity: number;
  client: string;
  name: string;
  addresses: string[];
  ttl: number;
  /** The entries that the resolver has written to the map. */
  written: [address: string, peer: number][];
}

export type LogRecord =
  | LoggedAnswer
  | { type: 'answered'; time: number; ends: QueryEnds; dns: api.FlowDns; isOfDocker: boolean }
  | ({ type: 'denied'; rule: number; isListed: boolean; isAudited: boolean } & LoggedQuery)
  | ({ type: 'forwarded' } & LoggedQuery)
  | { type: 'blocked'; time: number; ends: QueryEnds; name: string; list: string }
  | { type: 'lost'; count: number };

/** The log is a series of files with one record in JSON per line. */
export const logFile = (number: number): string => `log-${number}.jsonl`;

/** Returns the numbers of the log's files among the names in its folder, in ascending order. */
export function logNumbers(names: readonly string[]): number[] {
  return names
    .flatMap((name) => /^log-(\d+)\.jsonl$/.exec(name)?.[1] ?? [])
    .map(Number)
    .toSorted((a, b) => a - b);
}
