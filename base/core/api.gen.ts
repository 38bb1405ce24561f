// Generated from agent/openapi.yaml by scripts/generate. Do not edit.
/* oxlint-disable */

export type Health = 'ok' | 'warning' | 'failure';
export type EndpointId = number;
export type EndpointState = 'restoring' | 'creating' | 'waiting-for-identity' | 'ready' | 'disconnecting';
export type FlowType = 'drop' | 'trace' | 'policy-verdict' | 'l7' | 'dns';
/** The request of a flow of type l7 */
export type FlowRequest = FlowHttp | FlowKafka | FlowTls;
/** Hosts that run, but have not confirmed the revision in time. Missing if there are none. */
export type HostsBehind = string[];
export type ChangedVerdict = 'allowed' | 'denied';
/** audited: denied by policy, but allowed because of audit mode */
export type DirectionVerdict = 'allowed' | 'denied' | 'audited' | 'none';
/** ANY, with port 0: all protocols and ports */
export type ServiceProtocol = 'TCP' | 'UDP' | 'SCTP' | 'ANY';
/** Hosts of this cluster that did not answer */
export type UncheckedHosts = string[];
/** An admin can read and change, and a viewer can only read */
export type PageRole = 'admin' | 'viewer';
export type MonitorRecord = Flow | Lost;
export type FlowRecord = Flow | Lost | HostEvent;

export interface Error {
  /** An error code of docs/reference/errors.md */
  code: string;
  /** One line */
  message: string;
  /** What to do */
  hint?: string;
}
export interface BlockList {
  name: string;
  entries: number;
  addresses: number;
  prefixes: number;
  /** Domains and their exceptions, if it has any */
  domains?: number;
  /** It blocks nobody, and rules of the host firewall can name it */
  set?: boolean;
  /** It blocks only new inbound connections */
  inbound?: boolean;
  /** It blocks only packets to these ports */
  ports?: string;
  /** Present if the list keeps itself current */
  source?: {
    /** Without credentials and query */
    url: string;
    everySeconds: number;
    /** The last good download, as RFC 3339 in UTC */
    updatedAt?: string;
    /** Why the last download was not used */
    error?: string;
  };
}
export interface BlockEntry {
  list: string;
  /** An address, a CIDR, a domain or an exception for a domain */
  entry: string;
  expiresAt?: string;
}
export interface BlockEdit {
  add?: string[];
  delete?: string[];
}
export interface BlockChange {
  list: string;
  /** Size of the list afterwards */
  entries: number;
  /** Domains and exceptions afterwards, if the change contains any */
  domains?: number;
  /** Entries in files of domains that weir cannot use */
  skipped?: number;
  added: number;
  removed: number;
  warnings: string[];
  /** Only in a cluster */
  otherHosts?: BlockHostChange[];
}
export interface BlockHostChange {
  node: string;
  state: 'changed' | 'unchanged' | 'unconfirmed';
  /** Its warnings, or why it has not confirmed */
  messages: string[];
}
export interface BlockCheck {
  address: string;
  blocked: boolean;
  entries: BlockEntry[];
  /** What is dropped, unless that is every packet */
  only?: string;
  /** Why a listed address is not blocked */
  exemption?: string;
}
export interface Component {
  state: Health;
  message: string;
  /** Values that `weir status --verbose` shows */
  details?: {
    [k: string]: string | number | boolean;
  };
}
export interface Status {
  state: Health;
  /** Components by name, in display order */
  components: {
    [k: string]: Component;
  };
}
export interface Version {
  version: string;
  /** Commit of the build, with "-dirty" if files were changed, or "unknown". */
  commit?: string;
  api: string;
  /** Version of Node.js */
  node: string;
  kernel: string;
}
export interface Setting {
  /** The flag without its dashes */
  name: string;
  value: string;
  source: 'flag' | 'env' | 'file' | 'default' | 'runtime';
}
export interface Options {
  /** enable: log policy denials without enforcing them */
  policyAuditMode: 'enable' | 'disable';
}
export interface EndpointOptions {
  /** mixed: the endpoints of the container have different values */
  policyAuditMode: 'enable' | 'disable' | 'mixed';
}
export interface IdentityRef {
  id: number;
  /** source:key=value, sorted */
  labels: string[];
}
export interface EndpointPolicy {
  /** Policy is enforced for incoming traffic */
  ingress: boolean;
  /** Policy is enforced for outgoing traffic */
  egress: boolean;
  /** The enforced policy revision */
  revision: number;
  /** Audit mode: policy denials are logged but not enforced */
  audit: boolean;
}
export interface Endpoint {
  /** Small number, stable over agent restarts */
  id: number;
  /** Name of the network */
  network: string;
  /** Its owner, such as docker */
  runtime?: string;
  /** Empty until it is known */
  containerId: string;
  /** Empty until it is known */
  containerName: string;
  /** Docker's endpoint id */
  endpointId: string;
  /** Empty if it has none */
  ipv4: string;
  /** Empty if it has none */
  ipv6: string;
  mac: string;
  identity: IdentityRef;
  state: EndpointState;
  policy: EndpointPolicy;
  /** Host side of the veth pair */
  interface: string;
  /** Name of its host; only with scope=cluster */
  node?: string;
}
export interface BridgesChoice {
  on: boolean;
  /** A host of the cluster. Default: this one */
  node?: string;
}
export interface BridgesPreview {
  node: string;
  state: 'on' | 'off' | 'no-docker' | 'unknown';
  /** Why the rules cannot be turned on there */
  obstacle?: string;
  containers: BridgedContainer[];
  /** The block lists that have domains */
  domainLists: string[];
}
export interface BridgedContainer {
  name: string;
  /** Empty if it has none */
  project: string;
  /** Empty if it has none */
  service: string;
  /** Its labels, the options of its networks, and the imported rules that select it */
  rules: string[];
  /** Whether rules on domains or requests may reset its open connections */
  mayReset?: boolean;
  /** Why it is cut off while the rules are on */
  refusal?: string;
}
export interface Bridges {
  on: boolean;
  /** The containers on bridges whose rules hold */
  containers: number;
  cutOff: CutOffContainer[];
}
/** A container that has no network on a bridge, because weir cannot apply its rules */
export interface CutOffContainer {
  /** Its name, or that of its device if Docker has no record of it */
  name: string;
  reason: string;
}
export interface CutRequest {
  /**
   * Names, or IDs of at least 12 digits
   *
   * @minItems 1
   */
  containers: string[];
  undo?: boolean;
}
export interface CutResult {
  revision: number;
  /** The containers that are confirmed to be cut off, or whose cut was removed */
  names: string[];
  /** Why the change is incomplete */
  problems: string[];
  notes: string[];
}
export interface ContainerList {
  containers: ListedContainer[];
  /** The names that `weir cut` has a rule for, also if no container runs under them */
  cuts: string[];
  /** Hosts whose agent or Docker did not answer. Containers of these are missing. */
  unavailable: UnavailableHost[];
}
export interface ListedContainer {
  id: string;
  name: string;
  /** Name of its host */
  node: string;
  /** Empty if it has none */
  project: string;
  /** Empty if it has none */
  service: string;
  /** Its networks of all drivers */
  networks: string[];
  /** Whether rules apply to an interface of its own */
  isOnWeir: boolean;
  /** If its name differs in each run, the name by which rules know it */
  series?: string;
  /** Present if rules apply to it on one of Docker's bridges */
  isOnBridge?: boolean;
  /** With `isOnWeir`: the time of its last start, if known */
  startedAt?: string;
  /** Why weir keeps it off its bridges */
  cutOff?: string;
  /** What has no effect for it, each with the remedy, and what `weir protect --auto` waits for */
  advice?: string[];
  /** The container whose network namespace it uses */
  networkOf?: string;
  /** Why rules would not hold for it, whether or not it has any */
  bypasses: Bypass[];
  ingress: ContainerDirection;
  egress: ContainerDirection;
  ports: ContainerPort[];
}
export interface Bypass {
  kind:
    | 'other-network'
    | 'host-network'
    | 'guest'
    | 'audit'
    | 'policy-mode'
    | 'privileged'
    | 'net-admin'
    | 'unknown';
  /** A short phrase, such as "also on bridge" */
  message: string;
  /** What the user can do about it */
  remedy?: string;
}
export interface ContainerDirection {
  /** `open`: weir denies nothing, unless it has `hasDenyRules`. `bypassable`: the rules apply, but the container could get around them. `shared`: see the container in `networkOf`. `none`: it has no network. */
  state: 'open' | 'learning' | 'trial' | 'restricted' | 'bypassable' | 'cut' | 'shared' | 'none' | 'unknown';
  /** Present if it is open, except for what deny rules of the user name */
  hasDenyRules?: boolean;
  /** Present if it has default deny, but rules allow everything */
  allowsAll?: boolean;
  /** Denied packets and requests of the last hour. The replicas of a service count together. */
  denials: number;
}
export interface ContainerPort {
  /** 0.0.0.0 and :: mean all addresses of the host */
  address: string;
  /** The port at that address */
  hostPort: number;
  /** The port of the container */
  port: number;
  protocol: 'TCP' | 'UDP' | 'SCTP';
  /** `all`, or CIDRs, @SETs, `remote-node`, `host` and `containers`; empty if no client reaches it */
  openTo: string[];
  /** Ranges within `openTo` that are denied */
  except: string[];
}
export interface UnavailableHost {
  node: string;
  reason: string;
}
export interface ClusterEndpoints {
  endpoints: Endpoint[];
  /** Hosts that did not answer. Their endpoints are missing. */
  unavailable: UnavailableHost[];
}
export interface History {
  edges: Edge[];
  /** The time that the totals of each host cover. Totals are kept for periods, so it can begin a little before the time that was asked for. */
  hosts: ObservedTime[];
  /** Hosts that did not answer */
  unavailable: UnavailableHost[];
}
/** The traffic from a client to one port of a server, with one verdict. What two hosts report counts once. */
export interface Edge {
  client: EdgeEnd;
  server: EdgeEnd;
  /** Present if its bytes are an estimate, because other domains had the same address */
  isShared?: boolean;
  /** As in a flow */
  protocol: string;
  /** Absent without ports, and for further edges that had no room */
  port?: number;
  verdict: 'allowed' | 'audited' | 'denied';
  /** Only in an Activity: the start of the oldest period of the whole history that has the edge; RFC 3339 */
  firstSeen?: string;
  /** RFC 3339 in UTC */
  lastSeen: string;
  /** New ones that the server has answered */
  connections: number;
  /** New ones that it has refused */
  refused: number;
  /** New ones without any answer */
  unanswered: number;
  /** Dropped packets and refused DNS queries */
  drops: number;
  /** From client to server, with headers */
  sentBytes: number;
  /** From server to client */
  receivedBytes: number;
  /** Only where rules on requests apply */
  requests: number;
  /** Requests with a status from 500, or an error code of Kafka */
  errors: number;
  /** Until the answer began; absent without answers */
  meanLatencyMs?: number;
  maxLatencyMs?: number;
  /** Up to 20 patterns of the requests that have passed, such as GET /users/[0-9]+ */
  patterns?: string[];
  /** Unless it is allowed, the newest flow for each reason and kind of request; at most 12 */
  flows?: Flow[];
}
export interface EdgeEnd {
  kind: 'service' | 'container' | 'host' | 'outside';
  /** Outside: a DNS name, an address, `world` for all clients, or `other` for ends that had no room */
  name: string;
  /** Compose project or Swarm stack of a service */
  project?: string;
  /** The other cluster that has the container; absent for those of this one */
  cluster?: string;
}
export interface Flow {
  /** RFC 3339 in UTC, with nanoseconds */
  time: string;
  type: FlowType;
  /** audited: denied by policy, but allowed because of audit mode */
  verdict: 'forwarded' | 'dropped' | 'allowed' | 'denied' | 'audited';
  /** The drop reason, the observation point, or the kind of policy match */
  reason: string;
  /** Drop reason; 0 if the packet was not dropped */
  reasonCode: number;
  /** Relative to the endpoint whose policy was evaluated */
  direction: 'ingress' | 'egress' | 'unknown';
  source: FlowPeer;
  destination: FlowPeer;
  /** TCP, UDP, SCTP, ICMPv4, ICMPv6, or the number */
  protocol: string;
  tcpFlags?: string[];
  icmp?: FlowIcmp;
  /** The name in a DNS query that was refused */
  dnsName?: string;
  /** The search domain of the client with which dnsName ends */
  searchDomain?: string;
  request?: FlowRequest;
  dns?: FlowDns;
  egress?: FlowDecision;
  /** In a mesh, the name of the cluster that has recorded it */
  cluster?: string;
  /** The host that has recorded the flow; absent in the monitor */
  node?: string;
  ctState: 'new' | 'established' | 'reply' | 'related';
  /** Position in the rule list, starting at 1; 0 means no rule */
  rule: number;
  /** For a denial without a rule, the entry that denies its name and port, or else the labels and network options that turn on default deny */
  ruleLabels: string[];
  /** The entry of a label that was probably meant to allow a denied flow, and its right spelling */
  hint?: string;
  /** The log value of the rule; absent if it has none */
  policyLog?: string;
  /** True on an encrypted path to another host; absent otherwise */
  encrypted?: boolean;
  /** True in the verdict on a connection that goes to a proxy for rules on requests; absent otherwise */
  proxied?: boolean;
  /** True for one receiver's copy of a broadcast or multicast datagram; absent otherwise */
  broadcast?: boolean;
  policyRevision: number;
  /** Bytes; 0 for a request */
  length: number;
  /** Empty for a request */
  interface: string;
  /** 10.210.0.4:40312 -> 10.210.0.2:80 tcp SYN */
  summary: string;
}
export interface FlowPeer {
  ip: string;
  /** Absent if the protocol has no ports */
  port?: number;
  identity: number;
  labels: string[];
  /** Absent if it is not an endpoint on this host */
  endpointId?: number;
  /** Absent if it is not a container on this host */
  containerName?: string;
  /** The service through which the client connects; absent if it uses none */
  serviceName?: string;
  /** Up to ten names that have resolved to an external address for containers with DNS rules; absent if none */
  dnsNames?: string[];
  /** Set for a client that Docker hides from a container on one of its bridges. It counts as the world, whoever has `ip` */
  hidden?: boolean;
  lastContainer?: LastContainer;
  /** Host of the container; absent if it is no container of this cluster */
  node?: string;
  /** The other cluster that has the container; absent for those of this one */
  cluster?: string;
  /** Compose project or Swarm stack of the container */
  composeProject?: string;
  /** Compose or Swarm service of the container */
  composeService?: string;
  process?: FlowProcess;
}
/** The last container that used an address which is free now */
export interface LastContainer {
  name: string;
  stoppedAt: string;
}
/** The process that has opened the connection, if it is on the host of the flow */
export interface FlowProcess {
  /** As the host sees it */
  pid: number;
  command: string;
  /** The name of its main thread, if `command` is that of another one */
  program?: string;
  /** The name of its parent process */
  parent?: string;
}
export interface FlowIcmp {
  type: number;
  code: number;
  /** EchoRequest, DestinationUnreachable, …; the number if it has no name */
  name: string;
}
export interface FlowHttp {
  kind: 'http';
  method: string;
  /** Without the values of the query, unless the agent records them */
  path: string;
  host: string;
  /** HTTP/1.1, HTTP/2 or gRPC */
  protocol?: string;
  /** "name", or "name: value" if the agent records values; absent if none was recorded */
  headers?: string[];
  /** Absent without an answer */
  status?: number;
  /** Time until the answer began */
  latencyMs?: number;
  /** Only for a request inside TLS; empty if the handshake has none */
  serverName?: string;
  /** Names of the secrets that the proxy has put into the request */
  secrets?: string[];
  /** Names of the headers that did not match a rule with the action LOG */
  mismatches?: string[];
  /** Set if the checker has read the body */
  bodyKind?: 'git' | 'graphql' | 'mcp' | 'json';
  /** What that body does, such as "push refs/heads/main", "mutation addComment" or "tool search" */
  operations?: string[];
  /** Why the checker could not read the body */
  bodyProblem?: string;
}
export interface FlowKafka {
  kind: 'kafka';
  /** produce, fetch, …; the number if it has no name */
  apiKey: string;
  apiVersion: number;
  clientID: string;
  topics: string[];
  /** Absent if it is not known */
  errorCode?: number;
  /** Time until the answer began */
  latencyMs?: number;
}
export interface FlowTls {
  kind: 'tls';
  /** Empty if the handshake has none */
  serverName: string;
}
/** A DNS query, from the source to the destination, with its answer */
export interface FlowDns {
  /** The name in lower case, without a dot at the end */
  query: string;
  /** A, AAAA, TXT, or the number */
  type: string;
  /** Absent without an answer */
  rcode?: number;
  addresses: string[];
  ttl?: number;
}
/** The verdict of the client's policy, where the flow's own fields have that of the server */
export interface FlowDecision {
  verdict: 'allowed' | 'audited';
  reason: string;
  rule: number;
  ruleLabels: string[];
}
export interface ObservedTime {
  node: string;
  /** The last seconds are covered, but for the gaps; absent if that is unknown */
  seconds?: number;
  /** What limits the time: the query, the start of the history, the days or the size that it may have. */
  reason: 'asked' | 'started' | 'expired' | 'evicted' | 'overload' | 'unknown';
  /** The oldest first */
  gaps?: Gap[];
}
/** A time of which something may be missing */
export interface Gap {
  /** When it began */
  secondsAgo: number;
  seconds: number;
  /** The agent did not run, it has missed events, or a file is damaged or could not be written */
  reason: 'stopped' | 'overload' | 'lost';
}
export interface Activity {
  /** The edges of which the service or container is the client or the server */
  edges: Edge[];
  /** The time that each point covers */
  stepSeconds: number;
  /** At most 60 steps until now, the oldest first. They add up to the totals of the edges, so they can begin a little before the time that was asked for. */
  points: ActivityPoint[];
  /** The time that the totals of each host cover */
  hosts: ObservedTime[];
  /** Hosts that did not answer */
  unavailable: UnavailableHost[];
}
export interface ActivityPoint {
  /** RFC 3339 in UTC */
  start: string;
  /** From the service or container, as client or as server */
  sentBytes: number;
  /** To the service or container */
  receivedBytes: number;
  /** New ones that the server has answered */
  connections: number;
  /** Denied packets, DNS queries and requests */
  denials: number;
}
export interface OpenConnections {
  hosts: HostConnections[];
  /** Hosts that did not answer */
  unavailable: UnavailableHost[];
}
export interface HostConnections {
  node: string;
  /** At most 5,000. All outside clients count as one. */
  connections: OpenConnection[];
}
export interface OpenConnection {
  source: OpenEnd;
  destination: OpenEnd;
  protocol: string;
  port: number;
}
export interface OpenEnd {
  ip: string;
  /** The reserved label of a host or the world; empty for a container of this cluster */
  labels: string[];
  /** Only for a container of another cluster */
  containerName?: string;
  /** The other cluster that has the container; absent for those of this one */
  cluster?: string;
}
export interface Identity {
  id: number;
  labels: string[];
  /** Number of endpoints on this host with this identity */
  endpoints: number;
  /** In a cluster, the hosts of its containers */
  nodes?: string[];
  /** The other cluster that has its containers; absent for those of this one */
  cluster?: string;
}
/** A policy rule as docs/reference/policy.md describes it */
export interface Rule {
  [k: string]: unknown;
}
export interface Policy {
  revision: number;
  rules: Rule[];
}
export interface PolicyHistory {
  /** The revision in force on this host */
  revision: number;
  revisions: PolicyHistoryEntry[];
  /** False if etcd does not answer */
  isComplete: boolean;
}
export interface PolicyHistoryEntry {
  revision: number;
  /** RFC 3339; without an origin it is the time when a host first saw the revision */
  time: string;
  /** The number of its rules */
  rules: number;
  origin?: PolicyOrigin;
  summary?: ChangeSummary;
}
export interface PolicyOrigin {
  host: string;
  /** The event of the audit log */
  event: string;
  user?: string;
  /** The revision that a revert went back to */
  restored?: number;
}
export interface ChangeSummary {
  first: ChangedRule[];
  /** The number of further changes */
  more: number;
}
export interface ChangedRule {
  change: 'added' | 'replaced' | 'removed';
  /** The labels of the rules or else their selector */
  name: string;
}
export interface RuleChange {
  change: 'added' | 'replaced' | 'removed';
  /** The labels of the rules or else their selector */
  name: string;
  /** New lines */
  added: string[];
  /** Former lines */
  removed: string[];
}
export interface PolicyRevision {
  entry: PolicyHistoryEntry;
  /** The revision that it is compared with; else an empty policy */
  previous?: number;
  changes: RuleChange[];
  rules: Rule[];
}
export interface PolicyRevert {
  revision: number;
  /** The revision that the rules are from */
  restored: number;
  changes: RuleChange[];
  behind?: HostsBehind;
}
export interface PolicySource {
  /** Name of the file in error messages */
  name: string;
  /** Content of the file */
  text: string;
}
export interface ImportRequest {
  /**
   * @minItems 1
   * @maxItems 10000
   */
  files: PolicySource[];
  /** Replace all existing rules */
  replaceAll?: boolean;
}
export interface Revision {
  revision: number;
  /** Deleted rules */
  count: number;
  behind?: HostsBehind;
}
export interface Import {
  revision: number;
  /** Rules in the files */
  count: number;
  behind?: HostsBehind;
  rules: RuleReport[];
}
/** What a rule selects on this host, with warnings about likely mistakes */
export interface RuleReport {
  /** Position in the policy after the import, starting at 1 */
  rule: number;
  /** Labels of the rule */
  labels: string[];
  /** The selector in short form, such as app=web */
  selector: string;
  /** Number of selected endpoints */
  endpoints: number;
  /** Number of identities of these endpoints */
  identities: number;
  /** For a nodeSelector: the selected running hosts */
  hosts?: string[];
  warnings: RuleWarning[];
}
/** A likely mistake. Importing the rule `fix` as well resolves it. */
export interface RuleWarning {
  kind:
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
  message: string;
  fix?: Rule;
}
export interface PendingChange {
  revision: number;
  /** The revision whose rules a rollback restores */
  previous: number;
  /** Time until the rollback */
  seconds: number;
}
export interface FirewallModeSetting {
  mode: 'enforce' | 'audit' | 'off';
  /** In a response if the mode is not saved yet */
  warnings?: string[];
}
export interface FirewallEntries {
  /** A list in the syntax of weir.ingress */
  entries: string;
}
export interface FirewallPort {
  port: number;
  protocol: 'TCP' | 'UDP' | 'SCTP';
  /** 0.0.0.0 and :: stand for all of a family */
  addresses: string[];
  /** With published and service, the policy of the containers applies too */
  kind: 'process' | 'host-network' | 'published' | 'service' | 'docker' | 'kernel';
  /** Name of the process, container or service */
  owner: string;
  pid?: number;
  /** Empty if the port is closed; only host on loopback; dhcp for the replies to a DHCP client; mdns for mDNS's multicasts */
  openTo: string[];
  /** Peers that a deny rule excludes */
  except: string[];
  /** Another host that holds the floating address, and whose firewall decides */
  node?: string;
  /** In the modes audit and off */
  openToIfEnforced?: string[];
}
export interface FirewallStatus {
  mode: 'enforce' | 'audit' | 'off';
  /** Whether a rule selects this host */
  hasRules: boolean;
  pending?: PendingChange;
  ports: FirewallPort[];
  /** Other firewalls, and ports that may be missing */
  notes: string[];
}
export interface SshPort {
  port: number;
  openTo: string[];
  except: string[];
}
export interface FirewallChange {
  revision: number;
  behind?: HostsBehind;
  mode: 'enforce' | 'audit' | 'off';
  hasRules: boolean;
  /** Ports that are open to other peers than before, as if the rules were enforced */
  changed: FirewallPort[];
  /** The ports of SSH servers, as if the rules were enforced */
  ssh: SshPort[];
  warnings: string[];
}
export interface Validation {
  valid: boolean;
  /** Rules in the files */
  count: number;
  rules: RuleReport[];
}
export interface PolicyPreview {
  /** The current revision; it does not change */
  revision: number;
  /** Rules in the files */
  count: number;
  rules: RuleReport[];
  /** Number of rules that the import would add */
  added: number;
  /** Number of rules that the import would remove */
  removed: number;
  changes: VerdictChange[];
  /** Number of further changes that are not listed */
  moreChanges: number;
  connections: ConnectionChange[];
  /** Number of further connections that are not listed */
  moreConnections: number;
  requestChanges?: RequestChange[];
  /** Number of further changes that are not listed */
  moreRequestChanges?: number;
  resets?: ConnectionReset[];
  /** Number of further connections that are not listed */
  moreResets?: number;
}
/** New connections whose verdict would change */
export interface VerdictChange {
  source: PreviewPeer;
  destination: PreviewPeer;
  /** TCP, UDP, SCTP, ICMPv4, ICMPv6, a number, or any */
  protocol: string;
  /** Protocols that are excluded from any */
  except: string[];
  /** any, one port or message type, or first-last */
  ports: string;
  after: ChangedVerdict;
  /** Labels of the rules that match, in the old policy and in the new one */
  ruleLabels?: string[];
}
/** Containers with the same labels, the host, the world, a CIDR, or DNS names */
export interface PreviewPeer {
  /** 0 for a CIDR or DNS names */
  identity: number;
  labels: string[];
  /** Container names; empty for peers outside of this host */
  containers: string[];
}
/** A live connection whose verdict would change */
export interface ConnectionChange {
  protocol: string;
  source: FlowPeer;
  destination: FlowPeer;
  before: ChangedVerdict;
  after: ChangedVerdict;
  /** Labels of the rules that match, in the old policy and in the new one */
  ruleLabels?: string[];
}
/** Allowed connections whose rules on requests would change */
export interface RequestChange {
  source: PreviewPeer;
  destination: PreviewPeer;
  /** TCP ports: any, one port, or first-last */
  ports: string;
  change: 'added' | 'changed' | 'removed';
  /** Labels of the old and the new rules */
  ruleLabels: string[];
}
/** A live connection that would be reset, because it gets rules on requests */
export interface ConnectionReset {
  source: FlowPeer;
  destination: FlowPeer;
  /** Labels of the old and the new rules */
  ruleLabels: string[];
}
/** Exactly one of these properties */
export interface TraceParty {
  /**
   * @minItems 1
   * @maxItems 64
   */
  labels?: string[];
  /** As in /v1/endpoints/{id}; for a destination also service:NAME */
  endpoint?: string;
  identity?: number;
  /** An address, or an external prefix */
  address?: string;
}
export interface TracePort {
  port: number;
  protocol: 'TCP' | 'UDP' | 'SCTP' | 'ICMP' | 'ICMPv6' | 'ANY';
}
export interface TraceRequest {
  source: TraceParty;
  destination: TraceParty;
  /** @maxItems 64 */
  dports?: TracePort[];
  request?: TracedRequest;
}
/** An HTTP request, a Kafka request or a TLS handshake on the TCP ports of a trace */
export interface TracedRequest {
  /** Default: GET */
  method?: string;
  /** With the query. Default: / */
  path?: string;
  host?: string;
  /**
   * Name: value
   *
   * @maxItems 64
   */
  headers?: string[];
  /** What the body does, as in an entry: "push main" */
  operations?: string;
  /** Empty for a handshake without a name */
  serverName?: string;
  /** A name such as produce, or a number */
  kafkaApiKey?: string;
  /** Default: 0 */
  kafkaApiVersion?: number;
  kafkaClientId?: string;
  /** @maxItems 64 */
  kafkaTopics?: string[];
}
/** A rule that matched */
export interface TraceMatch {
  direction: 'ingress' | 'egress';
  /** Position in the rule list, starting at 1; 0 is the default isolation */
  rule: number;
  /** Labels of the rule */
  labels: string[];
  verdict: 'allow' | 'deny';
  /** In a cluster, the host whose rule list this is */
  node?: string;
}
/** The container for which a side was evaluated */
export interface TraceEnd {
  containerName: string;
  /** In a cluster, its host, which gave the verdict of this side */
  node?: string;
  /** Only for a container of another cluster, whose host was not asked */
  cluster?: string;
}
/** A clause of the rules on requests. A request passes a side if a clause of each layer matches. */
export interface TraceRequestRule {
  direction: 'ingress' | 'egress';
  port: number;
  kind: 'http' | 'kafka' | 'tls';
  /** Imported rules and each kind of label are layers, counted from 0 */
  layer: number;
  /** Position in the rule list, starting at 1 */
  rule: number;
  /** The clause as JSON */
  match: string;
}
/** The verdict of the host firewall, if the connection goes to a port of a host that rules select */
export interface TraceFirewall {
  verdict: DirectionVerdict;
  /** Name of the host */
  node: string;
}
export interface TraceResult {
  /** audited: denied by policy, but allowed because of audit mode */
  verdict: 'allowed' | 'denied' | 'audited' | 'redirected';
  ingress: DirectionVerdict;
  egress: DirectionVerdict;
  matched: TraceMatch[];
  requestRules?: TraceRequestRule[];
  reason: string;
  /** The verdict in each network, if the destination is on several */
  networks?: NetworkVerdict[];
  firewall?: TraceFirewall;
  /** Set if one end is in another cluster. That decides on its side too; the path is encrypted. */
  otherCluster?: {
    name: string;
    direction: 'ingress' | 'egress';
  };
  source?: TraceEnd;
  destination?: TraceEnd;
  /** Number of different pairs of containers that fit, if several do. The result is the strictest. */
  pairs?: number;
  /** The evaluation steps as text */
  lines?: string[];
  /** For each side that denies the connection, a sentence with the label entry that would allow it, if one would */
  advice?: string[];
  /** What the entries of the advice allow besides the traced connection */
  alsoOpens?: string[];
}
export interface NetworkVerdict {
  network: string;
  verdict: 'allowed' | 'denied' | 'audited' | 'redirected';
  reason: string;
}
export interface Wait {
  /** of this host */
  revision: number;
  reached: boolean;
  /** names of the hosts that have not confirmed the requested revision */
  missing: string[];
  /** in a cluster, those of them that are unreachable */
  unreachable?: string[];
}
export interface Network {
  /** Docker's network id, or weir's own */
  id: string;
  name: string;
  /** Its owner, such as docker or weir */
  runtime?: string;
  subnets: string[];
  gateways: string[];
  /** container: containers of the network reach each other only if policy allows it (enable_icc=false) */
  isolation: 'network' | 'none' | 'container';
  /** Where its containers are reachable */
  span?: 'host' | 'cluster' | 'mesh';
  internal: boolean;
  mtu: number;
  endpoints: number;
  /** Options of docker network create that have no effect, as name=value */
  ignoredOptions: string[];
}
export interface NetworkSpec {
  name: string;
  /** At most one of each family. Default: free ones */
  subnets?: string[];
  /** Each belongs to the subnet that contains it */
  gateways?: string[];
  /** Parts of the subnets for containers */
  ipRanges?: string[];
  ipv6?: boolean;
  internal?: boolean;
  /** Network options, such as weir.span */
  options?: {
    [k: string]: string;
  };
}
export interface CniInstallRequest {
  networks?: string[];
  /** Makes the first network the default */
  default?: boolean;
  cniVersion?: '0.3.0' | '0.3.1' | '0.4.0' | '1.0.0' | '1.1.0';
  binDir?: string;
  netavarkDir?: string;
  confDir?: string;
}
export interface CniFile {
  path: string;
  /** kept: the user has edited it */
  change: 'written' | 'none' | 'kept';
  /** Its former path, if it was renamed */
  from?: string;
}
export interface CniInstallation {
  files: CniFile[];
  /** The first configuration of the folder, which ctr --cni uses */
  default?: {
    path: string;
    /** Empty if the file cannot be read */
    network: string;
  };
}
export interface KubernetesState {
  role: 'none' | 'node' | 'services';
  nodeName?: string;
  /** Whether a change waits for the agent's restart */
  isRestarting: boolean;
}
export interface KubernetesNodeState {
  /** Where the runtime looks for CNI plugins, if it tells */
  binDir?: string;
  /** Why new pods cannot start with weir */
  obstacle?: string;
  /** The newest on this host, also in a member of etcd without a quorum */
  policyRevision?: number;
  cluster?: KubernetesNodeCluster;
}
/** A cluster that weir manages, as this host knows it without etcd */
export interface KubernetesNodeCluster {
  /** The same on all its hosts. A recovery changes it */
  id: string;
  /** Name of this host */
  host: string;
  /** Names of all its hosts */
  hosts: string[];
  /** Names of the hosts with a member of etcd */
  voters: string[];
}
export interface KubernetesManifest {
  /** For kubectl apply */
  yaml: string;
}
export interface KubernetesInstallRequest {
  /** A path on the agent's host, in place of server, ca and token */
  kubeconfig?: string;
  server?: string;
  /** PEM */
  ca?: string;
  token?: string;
  /** A path on the agent's host at which token is renewed */
  tokenFile?: string;
  servicesOnly?: boolean;
  nodeName?: string;
  subnets?: string[];
  binDir?: string;
  confDir?: string;
}
export interface KubernetesInstallation {
  server: string;
  nodeName?: string;
  /** Whether the credentials were exchanged for the token of weir's account */
  hasOwnToken: boolean;
  subnets: string[];
  files: CniFile[];
  warnings: string[];
}
export interface KubernetesRemoval {
  /** The former one */
  role: 'none' | 'node' | 'services';
  /** One line for each file */
  removed: string[];
}
export interface Pool {
  id: string;
  cidr: string;
  /** The range from which addresses are allocated */
  range: string;
  /** Empty if it has none */
  gateway: string;
  networks: string[];
  /** Number of usable addresses */
  capacity: number;
  allocated: number;
  /** Quarantined addresses: free, but reserved for the container that used them last */
  resting: number;
}
export interface Node {
  name: string;
  /** Empty if the host has no uplink */
  address: string;
  /** Whether it has joined as temporary */
  isTemporary?: boolean;
  /** Its setting node-labels, if it is known */
  labels?: string[];
  /** Subnets of its networks */
  prefixes: string[];
  /** Whether it answers probes and its agent runs */
  state: 'ready' | 'unreachable';
  /** Version of its agent; empty if it is unreachable */
  version: string;
  /** Revision of the policy that it enforces; 0 if it is not known */
  revision: number;
  /** How it gets packets of containers on this host */
  routing: 'vxlan' | 'native';
  /** Whether it is this host */
  local: boolean;
}
export interface ClusterHealth {
  /** Whether no host has a problem */
  healthy: boolean;
  hosts: HostHealth[];
}
export interface HostHealth {
  name: string;
  address: string;
  /** Whether it answers probes on the path of containers; unknown until it has been probed */
  state: 'reachable' | 'unreachable' | 'unknown';
  /** Round-trip time of the last probe */
  latencyMs?: number;
  /** Largest packet that passes, with the headers of the tunnel */
  pathMtu?: number;
  /** Largest packet that this host sends to it */
  expectedMtu: number;
  ports: HostPort[];
  /** What is wrong and how to fix it */
  problems: string[];
}
export interface HostPort {
  port: number;
  protocol: 'TCP' | 'UDP';
  purpose: 'containers' | 'agent' | 'join' | 'etcd';
  /** A blocked port does not answer */
  state: 'open' | 'refused' | 'blocked' | 'unknown';
}
export interface Address {
  cidr: string;
  identity: number;
  labels: string[];
  /** Empty if it is not a container on this host */
  containerName: string;
  /** 0 if it is not an endpoint on this host */
  endpoint: number;
  /** In a cluster, the host of the container */
  node?: string;
  /** The other cluster that has the container; absent for those of this one */
  cluster?: string;
}
export interface Adoption {
  /** The socket of the dockerd that the agent serves */
  dockerSocket: string;
  /** The name of weir's network driver there */
  driver: string;
  /** The options with a default for bridges */
  bridgeDefaults: string[];
  projects: AdoptedProject[];
  moves: PendingMove[];
  rules?: WrittenRules[];
}
export interface AdoptedProject {
  name: string;
  folder: string;
  /** The command that starts it in that folder */
  command: string;
  /** The networks that have moved for it */
  networks: string[];
  /** Where weir has written the driver of each network */
  files: {
    path: string;
    /** The network's key in the file */
    key: string;
    /** Its name in Docker */
    network: string;
  }[];
}
export interface PendingMove {
  id: string;
  /** The names of its projects */
  title: string;
  /** What `weir adopt` needs to take the move back */
  journal: string;
}
export interface WrittenRules {
  project: string;
  folder: string;
  /** The command that puts the rules into force in that folder */
  command: string;
  services: {
    name: string;
    /** The file with its rules */
    path: string;
    /** The SHA-256 of that file; empty if the labels have variables */
    digest: string;
    labels: {
      [k: string]: string;
    };
  }[];
}
export interface AdoptionChange {
  begin?: PendingMove;
  /** The ID of a move that has ended */
  end?: string;
  adopted?: AdoptedProject[];
  /** The projects and networks that are back on the bridge */
  undone?: {
    projects: string[];
    networks: string[];
  };
  rules?: WrittenRules;
}
export interface BridgeRules {
  bridge: string;
  chain: string;
  /** The bridge as the rules name it, such as br-+ */
  device: string;
  /** Whether a rule does more than to accept */
  restricts: boolean;
}
export interface PolicySuggestion {
  name: string;
  /** Whether the name is that of a Compose or Swarm service */
  isService: boolean;
  /** Its Compose project or Swarm stack */
  project?: string;
  /** Entries for the label weir.ingress */
  ingress: string[];
  /** Entries for the label weir.egress */
  egress: string[];
  /** Where it allows more or less than has worked */
  notes?: string[];
  rule: Rule;
}
export interface ResolvedName {
  name: string;
  address: string;
  /** Addresses in use stay longer */
  expires: string;
  /** Set if no name can allow the address, such as one of a host or a container */
  isIgnored?: boolean;
}
/** One port of a service, or a published port of a container */
export interface Service {
  /** Stays the same while the port exists */
  id: number;
  /** Empty for published ports of a container */
  name: string;
  protocol: ServiceProtocol;
  frontend: ServiceFrontend;
  backends: ServiceBackend[];
  network: string;
  /** Empty for services with a name */
  containerId: string;
  /** Empty for services with a name */
  containerName: string;
  /** Name of the Compose project; empty if there is none */
  project: string;
  /** Name of the Compose service; empty if there is none */
  service: string;
  /** Number of the endpoint; 0 for services with a name */
  endpoint: number;
  /** What declares it; empty if nothing does now */
  origin: ('published' | 'labels' | 'command' | 'swarm' | 'kubernetes' | 'mesh')[];
  /** All addresses of the frontend */
  addresses: string[];
  /** Names that lead to it on its network */
  names: string[];
  /** Ports of this host that lead to it */
  hostPorts: number[];
  /** Ports on floating addresses, or on one address of this host, that lead to it; missing if there are none */
  floating?: FloatingFrontend[];
  /** 0 without session affinity */
  affinitySeconds: number;
}
export interface ServiceFrontend {
  /** For published ports 0.0.0.0 and :: mean all addresses of this host */
  address: string;
  port: number;
  protocol: ServiceProtocol;
}
export interface ServiceBackend {
  address: string;
  port: number;
  /** Name of the container; empty for fixed backends */
  container: string;
  /** Name of its host; empty for fixed backends */
  node: string;
  /** Present if it is a container of another host */
  remote?: boolean;
  /** Present if it is a container of another cluster */
  cluster?: string;
  /** Only with cluster: whether it takes new connections from this host */
  inUse?: boolean;
  /** Only healthy backends take new connections */
  state: 'healthy' | 'starting' | 'unhealthy' | 'paused' | 'stopping' | 'draining';
  /** Share of new connections */
  weight: number;
}
export interface FloatingFrontend {
  address: string;
  port: number;
}
/** One port of a service. The texts have the format of the options of `weir service create`. */
export interface ServiceSpec {
  name: string;
  /** Name or id of a Docker network. Required to create a service; to change one if several have the name */
  network?: string;
  /** Required to create a port; to change one if the service has several */
  port?: number;
  /** tcp (default), udp or sctp */
  protocol?: string;
  /** Port of the containers; the default is the port of the service */
  targetPort?: number;
  /**
   * Containers of the network with all of these labels are backends: KEY=VALUE or KEY
   *
   * @maxItems 64
   */
  selector?: string[];
  /**
   * Backends outside of Docker: ADDRESS:PORT or ADDRESS:PORT/WEIGHT
   *
   * @maxItems 1000
   */
  backends?: string[];
  /**
   * Ports of this host as numbers, and RANGE:PORT or ADDRESS:PORT
   *
   * @maxItems 64
   */
  publish?: (number | string)[];
  /** Time such as 30s, 10m or 1h; 0 for none */
  affinity?: string;
  /** Check of fixed backends: tcp, http:/PATH or none */
  check?: string;
}
export interface JoinToken {
  token: string;
  /** Address of this host in a new cluster */
  address?: string;
  /** Whether this host was in the cluster already */
  isUnchanged?: boolean;
  /** After a recovery, the hosts whose addresses are reserved until they join or are evicted */
  formerHosts?: string[];
}
export interface LastingTokenSpec {
  /** Its hosts join with this temporarySeconds */
  temporarySeconds?: number;
}
export interface LastingToken {
  name: string;
  /** RFC 3339 */
  createdAt: string;
  temporarySeconds?: number;
}
export interface MeshMember {
  name: string;
  /** IPv4 range of its mesh networks */
  cidr: string;
}
export interface MeshToken {
  name: string;
  /** IPv4 range of its mesh networks */
  cidr: string;
  token: string;
  /** Time in RFC 3339 */
  expires: string;
  unchecked?: UncheckedHosts;
}
export interface MeshConnectRequest {
  token: string;
}
export interface MeshHost {
  name: string;
  address: string;
  /** From this host */
  isReachable: boolean;
  latencyMs?: number;
}
export interface MeshFault {
  /** The host of this cluster that has the fault */
  from: string;
  /** The host of the other cluster */
  host?: string;
  port?: number;
  protocol?: 'TCP' | 'UDP';
  message: string;
}
export interface MeshCluster {
  name: string;
  /** IPv4 range of its mesh networks */
  cidr: string;
  state: 'connected' | 'partial' | 'unreachable';
  hosts: number;
  /** On its mesh networks */
  containers: number;
  hostDetails: MeshHost[];
  faults: MeshFault[];
}
export interface MeshConnection {
  name: string;
  /** IPv4 range of its mesh networks */
  cidr: string;
  state: 'connected' | 'partial' | 'unreachable';
  hosts: number;
  /** On its mesh networks */
  containers: number;
  hostDetails: MeshHost[];
  faults: MeshFault[];
  /** False if the clusters were connected before */
  isNew: boolean;
  unchecked: UncheckedHosts;
}
export interface MeshDisconnection {
  name: string;
  /** IPv4 range of its mesh networks */
  cidr: string;
  /** Name of this cluster */
  self: string;
  /** Whether the other cluster has removed this one too */
  isMutual: boolean;
  /** Tokens of this cluster with which it could connect again */
  validTokens: number;
}
export interface MeshStatus {
  self?: MeshMember;
  healthy: boolean;
  clusters: MeshCluster[];
  unchecked: UncheckedHosts;
}
export interface JoinRequest {
  token: string;
  /** Name or address of a host of the cluster */
  host?: string;
  /** Address of this host in the cluster */
  address?: string;
  /** Join without checking ports and MTU */
  skipCheck?: boolean;
  /** Evict a dead host that has the name or the address of this one */
  replace?: boolean;
  /** Run no etcd, and be evicted after this silence */
  temporarySeconds?: number;
  /** Join although the cluster's policy cuts an SSH connection */
  force?: boolean;
}
export interface ClusterStatus {
  name: string;
  /** Whether weir runs etcd itself */
  managed: boolean;
  hosts: number;
  state: Health;
  /** How many members of etcd can be lost, or what to do */
  message: string;
  members: StoreMember[];
  /** Whether this host has got the cluster's networks since the agent's start, or has found that it cannot */
  hasNetworks?: boolean;
}
export interface StoreMember {
  url: string;
  role: 'leader' | 'follower' | 'new' | 'alone' | 'unreachable';
  version: string;
  bytes: number;
  /** What is wrong; empty if nothing is */
  message: string;
}
export interface ClusterBackup {
  /** Format version. Absent means 1; a newer one is refused. */
  version?: number;
  cluster: string;
  entries: {
    key: string;
    value: unknown;
  }[];
}
export interface StoreEntry {
  key: string;
  revision: number;
  value: unknown;
}
export interface SandboxSpec {
  /** Further entries of weir.egress that the user has yet to confirm */
  added?: string[];
  /** Entries of weir.egress */
  allow?: string[];
  /** Entries of weir.ingress */
  ingress?: string[];
  /** Entries of weir.egress-deny */
  deny?: string[];
  /** Further entries of weir.egress, in the format of presets */
  ruleFiles?: {
    path: string;
    text: string;
  }[];
  secrets?: string[];
  /** DNS names and patterns, or all */
  noInspect?: string[];
  /** Default: weir-sandbox */
  network?: string;
  image?: string;
  /** The container's variables that name a proxy */
  proxies?: {
    [k: string]: string;
  };
}
export interface ContainerStart {
  container: string;
  /** RFC 3339 */
  startedAt: string;
}
export interface Unanswered {
  sourcePort: number;
  /** Address of the server */
  ip: string;
  port: number;
}
export interface SandboxJob {
  container: string;
  /** Whether the agent has stopped the container */
  isStopped: boolean;
}
export interface SandboxPlan {
  network: {
    name: string;
    driver: string;
    /** Absent if the agent knows no network with this name */
    id?: string;
  };
  labels: {
    [k: string]: string;
  };
  /** If false, pull the image and ask again */
  hasImage?: boolean;
  imageId?: string;
  /** As for docker run --volume */
  mounts: string[];
  variables: {
    [k: string]: string;
  };
  /** As for docker run --add-host */
  hosts?: string[];
  /** The DNS names that get a secret */
  secretNames?: string[];
  /** Present if `added` lifts limits on secrets */
  opened?: string[];
  warnings: string[];
}
export interface Authority {
  /** PEM */
  certificate: string;
  /** SHA-256 of the certificate */
  fingerprint: string;
}
export interface StoreChange {
  type: 'put' | 'delete';
  key: string;
  revision: number;
  value: unknown;
}
export interface Encryption {
  /** It is unknown on a new host until etcd has answered */
  state: 'off' | 'starting' | 'on' | 'rotating' | 'stopping' | 'unknown';
  hosts: HostEncryption[];
}
export interface HostEncryption {
  name: string;
  local: boolean;
  /** Whether it has done everything that the state needs */
  ready: boolean;
  /** "kernel", "wireguard-go", or empty */
  implementation: string;
  /** Its newest key, or empty */
  publicKey: string;
  /** Why it is not ready, if that is known */
  message: string;
}
export interface Eviction {
  name: string;
  /** Whether its certificate is unknown and cannot be revoked */
  hasValidCertificate: boolean;
  /** Connected clusters whose secrets it has */
  meshPeers?: string[];
  /** The tokens that stay valid */
  lastingTokens?: string[];
}
export interface JoinedCluster {
  name: string;
  /** After joining, the address of this host in the cluster */
  address?: string;
  /** Whether this host was in the cluster already */
  isUnchanged?: boolean;
  /** After joining, the number of this host's rules if the cluster has another policy */
  replacedRules?: number;
}
export interface Deletion {
  count: number;
  /** Containers whose labels still declare ports that should be deleted */
  containers: string[];
  /** Floating addresses that are free now */
  released?: string[];
}
export interface FloatingAddress {
  address: string;
  range: string;
  announce: 'arp' | 'route' | 'hook';
  /** The hosts that hold it */
  hosts: string[];
  /** Those that use it or have it reserved */
  services: string[];
}
export interface FloatingRange {
  name: string;
  first: string;
  last: string;
  announce: 'arp' | 'route' | 'hook';
  /** The hosts that may hold it; empty for all */
  hosts: string[];
}
export interface FloatingRangeSpec {
  /** FIRST-LAST, a CIDR or one address */
  addresses: string;
  /** arp (default), route or hook */
  announce?: string;
  /** @maxItems 256 */
  hosts?: string[];
}
export interface FloatingRangeChange {
  range: FloatingRange;
  change: 'added' | 'changed' | 'none';
}
export interface FloatingRelease {
  address: string;
  network: string;
  service: string;
}
export interface NotifyTest {
  node: string;
  webhooks: {
    /** Its format and line, never its URL */
    name: string;
    /** Why the message was not accepted */
    error?: string;
  }[];
  /** What is wrong with the host or its file of webhooks */
  problems: string[];
}
export interface PagePassword {
  password: string;
}
export interface PagePasswordChange {
  endedLogins: number;
  /** Where the page is served or else why it is not */
  page: string;
}
export interface PageLogin {
  id: string;
  role: PageRole;
  /** The address from which the password was given */
  client: string;
  /** RFC 3339 */
  created: string;
  /** RFC 3339 */
  expires: string;
}
export interface PageSession {
  login: PageLogin;
  token: string;
}
/** A value, optionally with names and header; or certificate and key, authority, or all three */
export interface SecretSpec {
  /** One line of ASCII. Spaces around it are removed. */
  value?: string;
  /** The only places that may get the value, as NAME[:PORT][/PATH]; or one @RECIPE */
  names?: string[];
  /** In place of value: a shell command that prints it. Only for root. */
  command?: string;
  /** Time after which the command runs again */
  everySeconds?: number;
  /** Such as "Authorization: Bearer {}" */
  header?: string;
  /** In place of header: the user whose password the value is */
  basic?: string;
  /** In place of header: the parameter of the URL that gets the value */
  query?: string;
  /** PEM, with its chain */
  certificate?: string;
  /** PEM */
  key?: string;
  /** PEM of the authorities of servers */
  authority?: string;
}
export interface Preset {
  /** Without the @ */
  name: string;
  description: string;
  source: 'built-in' | 'user';
  /** Its file */
  path: string;
  replacesBuiltIn: boolean;
  /** Checksum of the entries */
  version: string;
  /** Nested presets are expanded */
  items: string[];
  /** Running containers that name it */
  containers: string[];
  /** Why it allows nothing */
  problem?: string;
  upgrade?: PresetUpgrade;
}
/** The last change of the built-in preset on this host */
export interface PresetUpgrade {
  /** RFC 3339 */
  at: string;
  added: string[];
  removed: string[];
}
export interface Secret {
  name: string;
  kind: 'value' | 'certificate' | 'ca' | 'certificate+ca';
  names: string[];
  /** Name of the header, or ? and that of the parameter */
  header?: string;
  /** When it was set or renewed last, as RFC 3339 */
  setAt: string;
  /** Time after which a command renews the value */
  everySeconds?: number;
  /** End of the validity of the certificate, as RFC 3339 */
  expires?: string;
  /** Running containers with it in their label */
  containers: string[];
  /** Labels or number of each rule that names it */
  rules: string[];
}
export interface SecretChange {
  secret: Secret;
  warnings: string[];
}
export interface SecretUsers {
  containers: string[];
  rules: string[];
}
export interface BpfService {
  id: number;
  protocol: string;
  /** Address of this host; 0.0.0.0 and :: mean all addresses */
  address: string;
  port: number;
  backendAddress: string;
  backendPort: number;
}
export interface BpfPolicyEntry {
  /** Identity of the endpoint that the entry applies to */
  identity: number;
  direction: 'ingress' | 'egress';
  /** Identity of the peer; 0 is any, 4294967295 is the same network */
  peer: number;
  /** any, same-network, world, a CIDR, or labels */
  peerName: string;
  protocol: string;
  /** any, one port, or first-last */
  port: string;
  /** published: allow only connections to a published port. limited: allow only connections over a network of both, from other hosts, or from outside, as several restrictions together allow. */
  verdict: 'allow' | 'deny' | 'published' | 'limited';
  authentication?: 'disabled' | 'required' | 'test-always-fail';
  /** Number of the rule; 0 is the default isolation */
  rule: number;
  generation: number;
}
export interface BpfConnection {
  protocol: string;
  source: string;
  sourcePort: number;
  destination: string;
  destinationPort: number;
  sourceIdentity: number;
  destinationIdentity: number;
  state: string;
  generation: number;
  expiresInSeconds: number;
}
export interface BpfIpcacheEntry {
  cidr: string;
  identity: number;
  /** Empty if the address is on this host, in another cluster or in the world */
  tunnelEndpoint: string;
  /** The other cluster that has the container; absent for those of this one */
  cluster?: string;
}
export interface BpfEndpoint {
  address: string;
  /** 0 is the host itself */
  endpoint: number;
  identity: number;
  interface: string;
  ifindex: number;
  mac: string;
  flags: string[];
}
export interface BpfMetric {
  reason: string;
  /** Drop reason; 0 means forwarded */
  reasonCode: number;
  direction: 'ingress' | 'egress' | 'unknown';
  packets: number;
  bytes: number;
}
export interface ProtectedScope {
  /** A project, PROJECT/SERVICE, a container, or * for all others */
  name: string;
  state: 'learning' | 'trial' | 'enforced' | 'off';
  /** RFC 3339 in UTC */
  since: string;
  /** When learning ends by itself */
  until?: string;
  /** If it takes its steps by itself, the quiet time before each */
  autoSeconds?: number;
  /** With autoSeconds: its next step, or what keeps it from that */
  waitsFor?: string;
  /** In a change that enforces it, the time that its rules come from */
  watchedSeconds?: number;
}
/** What is known about the cause of an entry. Absent if its client is no container of its host */
export interface ReviewEvidence {
  /** All of it in one to three sentences, which name client and server */
  text: string;
  /** The name of the client, as `weir cut` takes it */
  container: string;
  /** Present if it is urgent: why, as a short phrase */
  urgency?: string;
  /** The name of the process, which it can choose itself */
  program?: string;
  /** The name of its parent */
  parent?: string;
  /** Whether the service has not used the network with it before; absent if unknown */
  isNewProgram?: boolean;
  /** Since when weir has seen the service with this image, as RFC 3339 in UTC */
  imageSince?: string;
  /** Whether it had another image before that */
  isImageChanged?: boolean;
  /** Other services that may reach this server */
  alsoUsedBy?: string[];
}
export interface ProtectedRule {
  /** PROJECT/SERVICE, or a container */
  subject: string;
  direction: 'ingress' | 'egress';
  /** extend: allows beside a label or an imported rule; ignore: only hides an entry of the review */
  action: 'allow' | 'extend' | 'deny' | 'ignore';
  /** As in weir.egress; also with the peer internet, or /icmp for ping */
  entry: string;
  /** The ID in the review */
  decision?: string;
  /** The ID of the group with which it was decided */
  group?: string;
  /** Why the entry allows more than was seen */
  reason?: string;
  /** In the list of rules, the last use of an allow that the history has, as RFC 3339 in UTC */
  lastUsed?: string;
  /** Present if it has not been used for so long that weir offers to remove it */
  isUnused?: boolean;
  /** RFC 3339 in UTC */
  until?: string;
}
export interface Protection {
  scopes: ProtectedScope[];
  rules: ProtectedRule[];
}
export interface ProtectionRequest {
  action: 'learn' | 'trial' | 'enforce' | 'auto' | 'off' | 'add' | 'remove' | 'apply';
  /** Projects, PROJECT/SERVICE, or containers */
  names?: string[];
  /** In place of names */
  all?: boolean;
  /** With learn: enforce after this time. Without it, what is enforced stays so. With auto: the quiet time before each step; default: four days */
  seconds?: number;
  /** With enforce or trial: how much history to use. Default: since learning began */
  sinceSeconds?: number;
  /** With add or remove: the entries of the rules */
  entries?: string[];
  /** With add. Default: egress */
  direction?: 'ingress' | 'egress';
  /** With apply, in place of names: the text of a file of rules */
  file?: string;
  /** With enforce: learn no patterns of names, no ranges of ports, and no mail to any server */
  exact?: boolean;
  /** Add no other rules than these, which a dry run has shown */
  only?: ProtectedRule[];
  dryRun?: boolean;
}
export interface ProtectionChange {
  revision: number;
  /** Those whose state changes */
  scopes: ProtectedScope[];
  added: ProtectedRule[];
  removed: ProtectedRule[];
  notes: string[];
  /** The published ports that are no longer open to everybody, as sentences */
  closes?: string[];
  behind?: HostsBehind;
}
export interface ProtectionLabels {
  /** A service or a container */
  name: string;
  project?: string;
  isService: boolean;
  labels: {
    [k: string]: string;
  };
}
export interface ProtectionExport {
  /** The text of a file of rules, in YAML */
  file: string;
  containers: ProtectionLabels[];
  /** What the labels lack */
  notes: string[];
  rules: Rule[];
}
export interface ReviewEntry {
  /** The same for a client, server and port, on all hosts */
  id: string;
  /** new: it has passed while one end is learning. trial: it has passed, but enforcing would deny it. blocked: a block list has its server */
  kind: 'new' | 'trial' | 'denied' | 'blocked';
  client: string;
  server: string;
  /** Such as 443/tcp, icmp, or lookup; empty if the entry stands for many */
  port: string;
  /** RFC 3339 in UTC */
  firstSeen: string;
  /** RFC 3339 in UTC */
  lastSeen: string;
  /** Attempts. Repeated packets and queries of one attempt count once */
  count: number;
  evidence?: ReviewEvidence;
  /** What allowing it adds */
  allows: ProtectedRule[];
  /** What denying it adds. A line with the action ignore only hides the entry */
  denies?: ProtectedRule[];
  /** Why it cannot be allowed, or what else to know */
  note?: string;
  /** The other ways to allow it */
  widths?: ReviewWidth[];
  /** Present if its client has further entries for the same domain or server */
  group?: {
    /** Stands for all of them in a decision */
    id: string;
    /** The domain or server */
    name: string;
  };
}
export interface ReviewWidth {
  name: 'https' | 'pattern' | 'range' | 'internet';
  allows: ProtectedRule[];
  note?: string;
}
export interface Review {
  entries: ReviewEntry[];
  unavailable: UnavailableHost[];
}
export interface ReviewDecision {
  action: 'allow' | 'deny' | 'undo';
  ids: string[];
  /** With allow: one of the widths of the entries */
  width?: 'https' | 'pattern' | 'range' | 'internet';
  /** How long the decision holds. Default: always */
  seconds?: number;
}
export interface AllowRequest {
  /** Entries of weir.egress */
  rules: string[];
  /** Default: until the container stops */
  seconds?: number;
  /** Whether an entry may lift a limit on a site that gets a secret */
  confirmed?: boolean;
}
export interface Allow {
  rule: string;
  addedAt: string;
  expiresAt?: string;
}
export interface ContainerAllows {
  container: string;
  containerId: string;
  allows: Allow[];
  /** Only after a change */
  warnings: string[];
}
export interface FlowExplanation {
  /** `decision`: it was denied in the review. `ended`: nothing denies it now. `other`: such as a deny rule */
  cause: 'cut' | 'blocked' | 'decision' | 'no-rule' | 'host-firewall' | 'ended' | 'other';
  /** One or two sentences */
  reason: string;
  /** The ID of its open entry in the review */
  entry?: string;
  /** The ID of the decision that denies it */
  decision?: string;
  /** Commands or options that remove the cause. One of them is enough */
  commands?: {
    title: string;
    text: string;
  }[];
  /** The labels of client and server, extended to allow it. All of them are needed */
  labels?: {
    /** The service or container */
    subject: string;
    /** weir.egress or weir.ingress */
    key: string;
    value: string;
  }[];
  /** Rules to import in place of the labels. They only allow */
  rules?: Rule[];
  /** What the remedy allows besides the flow */
  alsoOpens?: string[];
  notes?: string[];
  /** Whether the rules of both ends allow the flow after the remedy */
  isEnough: boolean;
}
export interface Lost {
  type: 'lost';
  /** Number of events that this client missed */
  count: number;
}
/** All fields must match, each with one of its values. They have the meaning that they have in Hubble. */
export interface FlowFilter {
  /** Address or CIDR */
  sourceIp?: string[];
  /** PROJECT/START-OF-CONTAINER-NAME; either part may be empty. Containers without a project have default */
  sourcePod?: string[];
  /** Name, with * for any characters */
  sourceFqdn?: string[];
  /** Selector, such as app=web */
  sourceLabel?: string[];
  /** PROJECT/START-OF-NAME of one of weir's services */
  sourceService?: string[];
  sourcePort?: string[];
  /** Compose service */
  sourceWorkload?: string[];
  /** Number, or a reserved name such as world */
  sourceIdentity?: string[];
  /** Name of a cluster, or * for each other one. Without it, names of containers and workloads match only in this cluster */
  sourceClusterName?: string[];
  destinationClusterName?: string[];
  destinationIp?: string[];
  destinationPod?: string[];
  destinationFqdn?: string[];
  destinationLabel?: string[];
  destinationService?: string[];
  destinationPort?: string[];
  destinationWorkload?: string[];
  destinationIdentity?: string[];
  /** FORWARDED, DROPPED or AUDIT */
  verdict?: string[];
  /** drop, policy-verdict, trace or l7, which includes DNS */
  eventType?: string[];
  /** tcp, udp, sctp, icmp, icmpv4, icmpv6, http, grpc, kafka, tls or dns */
  protocol?: string[];
  /** true or false */
  encrypted?: string[];
  /** true or false */
  reply?: string[];
  /** Pattern */
  dnsQuery?: string[];
  /** 404, or 4+ for all that start so */
  httpStatusCode?: string[];
  httpMethod?: string[];
  /** Pattern */
  httpPath?: string[];
  /** Pattern */
  httpUrl?: string[];
  /** NAME or NAME:VALUE */
  httpHeader?: string[];
  /** Flags that must all be set, such as SYN,ACK */
  tcpFlags?: string[];
  /** Name, with * for any characters */
  nodeName?: string[];
  /** 4 or 6 */
  ipVersion?: string[];
  /** ingress or egress */
  trafficDirection?: string[];
  /** Number, or a name such as POLICY_DENIED */
  dropReasonDesc?: string[];
  interface?: string[];
  /** Command of the source */
  process?: string[];
}
export interface FlowQuery {
  /** One must match, if there are any */
  allow?: FlowFilter[];
  /** None may match */
  deny?: FlowFilter[];
  since?: string;
  until?: string;
  /** Only so many of the newest recorded flows; default: all */
  last?: number;
  /** Only so many of the oldest */
  first?: number;
  /** Continue with new flows */
  follow?: boolean;
  /** Default: cluster */
  scope?: 'cluster' | 'local';
}
/** A host does not answer, or answers again */
export interface HostEvent {
  type: 'host';
  node: string;
  state: 'connected' | 'unavailable';
  reason?: string;
}
export interface FlowFlush {
  /** False if the log of a proxy could not be read in time */
  isComplete: boolean;
}
/** The numbers are 0 if the host is unavailable */
export interface FlowHost {
  node: string;
  local: boolean;
  address?: string;
  state: 'connected' | 'unavailable';
  reason?: string;
  version: string;
  uptimeSeconds: number;
  kept: number;
  /** Flows from before this time may be missing */
  keptSince?: string;
  capacity: number;
  seen: number;
  lost: number;
}
export interface MetricSample {
  name: string;
  labels: {
    [k: string]: string;
  };
  value: number;
}
/** By `operationId`. `id` is the variable part of the path, and `record` a line of a stream. */
export interface Operations {
  getStatus: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Status;
  };
  getVersion: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Version;
  };
  getConfig: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Setting[];
  };
  setConfig: {
    id: undefined;
    query: Record<string, never>;
    body: Options;
    result: Setting[];
  };
  listEndpoints: {
    id: undefined;
    query: { labels?: string[]; id?: string; scope: 'host' | 'cluster' };
    body: undefined;
    result: Endpoint[] | ClusterEndpoints;
  };
  getEndpoint: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: Endpoint;
  };
  getEndpointConfig: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: EndpointOptions;
  };
  setEndpointConfig: {
    id: string;
    query: Record<string, never>;
    body: Options;
    result: EndpointOptions;
  };
  listContainers: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ContainerList;
  };
  getBridges: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Bridges;
  };
  setBridges: {
    id: undefined;
    query: Record<string, never>;
    body: BridgesChoice;
    result: Bridges;
  };
  previewBridges: {
    id: undefined;
    query: { allHosts?: boolean };
    body: undefined;
    result: BridgesPreview[];
  };
  changeCuts: {
    id: undefined;
    query: Record<string, never>;
    body: CutRequest;
    result: CutResult;
  };
  listIdentities: {
    id: undefined;
    query: { labels?: string[] };
    body: undefined;
    result: Identity[];
  };
  getIdentity: {
    id: number;
    query: Record<string, never>;
    body: undefined;
    result: Identity;
  };
  getPolicy: {
    id: undefined;
    query: { labels?: string[] };
    body: undefined;
    result: Policy;
  };
  importPolicy: {
    id: undefined;
    query: { force?: boolean; rollbackSeconds?: number };
    body: ImportRequest;
    result: Import;
  };
  deletePolicy: {
    id: undefined;
    query: { labels?: string[]; all?: boolean; force?: boolean; rollbackSeconds?: number };
    body: undefined;
    result: Revision;
  };
  getPolicyHistory: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: PolicyHistory;
  };
  getPolicyRevision: {
    id: number;
    query: Record<string, never>;
    body: undefined;
    result: PolicyRevision;
  };
  revertPolicy: {
    id: undefined;
    query: { revision: number; dryRun?: boolean; undo?: boolean; force?: boolean; rollbackSeconds?: number };
    body: undefined;
    result: PolicyRevert;
  };
  confirmPolicy: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Revision;
  };
  rollBackPolicy: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Revision;
  };
  getFirewall: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: FirewallStatus;
  };
  getFirewallMode: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: FirewallModeSetting;
  };
  setFirewallMode: {
    id: undefined;
    query: { force?: boolean };
    body: FirewallModeSetting;
    result: FirewallModeSetting;
  };
  setFirewallRule: {
    id: undefined;
    query: { allHosts?: boolean; force?: boolean; rollbackSeconds?: number };
    body: FirewallEntries;
    result: FirewallChange;
  };
  deleteFirewallRule: {
    id: undefined;
    query: { allHosts?: boolean; force?: boolean; rollbackSeconds?: number };
    body: undefined;
    result: FirewallChange;
  };
  validatePolicy: {
    id: undefined;
    query: Record<string, never>;
    body: ImportRequest;
    result: Validation;
  };
  previewPolicy: {
    id: undefined;
    query: Record<string, never>;
    body: ImportRequest;
    result: PolicyPreview;
  };
  tracePolicy: {
    id: undefined;
    query: Record<string, never>;
    body: TraceRequest;
    result: TraceResult;
  };
  suggestPolicy: {
    id: undefined;
    query: { network?: string; project?: string; seconds: number; exact?: boolean };
    body: undefined;
    result: PolicySuggestion[];
  };
  suggestHostPolicy: {
    id: undefined;
    query: { seconds: number };
    body: undefined;
    result: PolicySuggestion;
  };
  getSuggestionCoverage: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ObservedTime[];
  };
  waitPolicy: {
    id: undefined;
    query: { revision: number; timeoutMs?: number };
    body: undefined;
    result: Wait;
  };
  listNetworks: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Network[];
  };
  createNetwork: {
    id: undefined;
    query: Record<string, never>;
    body: NetworkSpec;
    result: Network;
  };
  deleteNetwork: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: Network;
  };
  installCni: {
    id: undefined;
    query: Record<string, never>;
    body: CniInstallRequest;
    result: CniInstallation;
  };
  getKubernetes: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: KubernetesState;
  };
  installKubernetes: {
    id: undefined;
    query: Record<string, never>;
    body: KubernetesInstallRequest;
    result: KubernetesInstallation;
  };
  uninstallKubernetes: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: KubernetesRemoval;
  };
  getKubernetesNode: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: KubernetesNodeState;
  };
  getKubernetesManifest: {
    id: undefined;
    query: { servicesOnly?: boolean };
    body: undefined;
    result: KubernetesManifest;
  };
  listPools: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Pool[];
  };
  listNodes: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Node[];
  };
  getClusterHealth: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ClusterHealth;
  };
  getCluster: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ClusterStatus;
  };
  createCluster: {
    id: undefined;
    query: { address?: string };
    body: undefined;
    result: JoinToken;
  };
  leaveCluster: {
    id: undefined;
    query: { force?: boolean };
    body: undefined;
    result: JoinedCluster;
  };
  joinCluster: {
    id: undefined;
    query: Record<string, never>;
    body: JoinRequest;
    result: JoinedCluster;
  };
  evictMember: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: Eviction;
  };
  backUpCluster: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ClusterBackup;
  };
  restoreCluster: {
    id: undefined;
    query: { force?: boolean; address?: string };
    body: ClusterBackup;
    result: JoinToken;
  };
  recoverCluster: {
    id: undefined;
    query: { address?: string };
    body: undefined;
    result: JoinToken;
  };
  getEncryption: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Encryption;
  };
  startEncryption: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Encryption;
  };
  stopEncryption: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Encryption;
  };
  rotateKeys: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Encryption;
  };
  getMesh: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: MeshStatus;
  };
  initMesh: {
    id: undefined;
    query: Record<string, never>;
    body: MeshMember;
    result: MeshToken;
  };
  createMeshToken: {
    id: undefined;
    query: { rotate?: boolean };
    body: undefined;
    result: MeshToken;
  };
  connectCluster: {
    id: undefined;
    query: Record<string, never>;
    body: MeshConnectRequest;
    result: MeshConnection;
  };
  disconnectCluster: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: MeshDisconnection;
  };
  planSandbox: {
    id: undefined;
    query: Record<string, never>;
    body: SandboxSpec;
    result: SandboxPlan;
  };
  listStarts: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ContainerStart[];
  };
  listUnanswered: {
    id: undefined;
    query: { source?: string[] };
    body: undefined;
    result: Unanswered[];
  };
  startJob: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: SandboxJob;
  };
  endJob: {
    id: string;
    query: { failed?: boolean; detach?: boolean };
    body: undefined;
    result: SandboxJob;
  };
  getAuthority: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Authority;
  };
  rotateAuthority: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Authority;
  };
  createLastingToken: {
    id: string;
    query: Record<string, never>;
    body: LastingTokenSpec;
    result: JoinToken;
  };
  revokeLastingToken: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: LastingToken[];
  };
  listLastingTokens: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: LastingToken[];
  };
  createToken: {
    id: undefined;
    query: { rotate?: boolean };
    body: undefined;
    result: JoinToken;
  };
  listKeys: {
    id: undefined;
    query: { prefix?: string; local?: boolean };
    body: undefined;
    result: StoreEntry[];
  };
  watchKeys: {
    id: undefined;
    query: { prefix?: string; local?: boolean };
    body: undefined;
    result: void;
    record: StoreChange;
  };
  listAddresses: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Address[];
  };
  listNames: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ResolvedName[];
  };
  listPresets: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Preset[];
  };
  getPreset: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: Preset;
  };
  testNotify: {
    id: undefined;
    query: { local?: boolean };
    body: undefined;
    result: NotifyTest[];
  };
  setPagePassword: {
    id: 'admin' | 'viewer';
    query: Record<string, never>;
    body: PagePassword;
    result: PagePasswordChange;
  };
  removePagePassword: {
    id: 'admin' | 'viewer';
    query: Record<string, never>;
    body: undefined;
    result: PagePasswordChange;
  };
  listPageLogins: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: PageLogin[];
  };
  endPageLogins: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: PageLogin[];
  };
  getPageSession: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: PageLogin;
  };
  openPageSession: {
    id: undefined;
    query: Record<string, never>;
    body: PagePassword;
    result: PageSession;
  };
  closePageSession: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: PageLogin;
  };
  listSecrets: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Secret[];
  };
  setSecret: {
    id: string;
    query: Record<string, never>;
    body: SecretSpec;
    result: SecretChange;
  };
  deleteSecret: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: SecretUsers;
  };
  listFloatingAddresses: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: FloatingAddress[];
  };
  releaseFloatingAddress: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: FloatingRelease;
  };
  listFloatingRanges: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: FloatingRange[];
  };
  addFloatingRange: {
    id: string;
    query: Record<string, never>;
    body: FloatingRangeSpec;
    result: FloatingRangeChange;
  };
  deleteFloatingRange: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: FloatingRange;
  };
  listServices: {
    id: undefined;
    query: { project?: string; service?: string; name?: string; network?: string };
    body: undefined;
    result: Service[];
  };
  createService: {
    id: undefined;
    query: Record<string, never>;
    body: ServiceSpec;
    result: Service[];
  };
  updateService: {
    id: undefined;
    query: Record<string, never>;
    body: ServiceSpec;
    result: Service[];
  };
  deleteService: {
    id: undefined;
    query: { name?: string; network?: string; port?: number };
    body: undefined;
    result: Deletion;
  };
  getService: {
    id: number;
    query: Record<string, never>;
    body: undefined;
    result: Service;
  };
  listBpfPolicy: {
    id: undefined;
    query: { endpoint?: string };
    body: undefined;
    result: BpfPolicyEntry[];
  };
  listBpfConnections: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: BpfConnection[];
  };
  listBpfIpcache: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: BpfIpcacheEntry[];
  };
  listBpfEndpoints: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: BpfEndpoint[];
  };
  listBpfServices: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: BpfService[];
  };
  listBpfMetrics: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: BpfMetric[];
  };
  monitor: {
    id: undefined;
    query: { type?: string[]; from?: EndpointId[]; to?: EndpointId[]; relatedTo?: EndpointId[] };
    body: undefined;
    result: void;
    record: MonitorRecord;
  };
  listBlockLists: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: BlockList[];
  };
  getBlockList: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: BlockEntry[];
  };
  importBlockList: {
    id: string;
    query: { seconds?: number; force?: boolean; allowEmpty?: boolean; url?: string; everySeconds?: number; name?: string; files?: string[]; set?: boolean; publicOnly?: boolean; inbound?: boolean; ports?: string; allHosts?: boolean; rollbackSeconds?: number };
    body: Uint8Array;
    result: BlockChange;
  };
  editBlockList: {
    id: string;
    query: { seconds?: number; force?: boolean; inbound?: boolean; ports?: string; allHosts?: boolean; rollbackSeconds?: number };
    body: BlockEdit;
    result: BlockChange;
  };
  deleteBlockList: {
    id: string;
    query: { allHosts?: boolean };
    body: undefined;
    result: BlockChange;
  };
  listBlockExemptions: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: string[];
  };
  editBlockExemptions: {
    id: undefined;
    query: { force?: boolean };
    body: BlockEdit;
    result: string[];
  };
  listBlockExemptionWarnings: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: string[];
  };
  checkBlock: {
    id: undefined;
    query: { address: string };
    body: undefined;
    result: BlockCheck;
  };
  getAdoption: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: Adoption;
  };
  changeAdoption: {
    id: undefined;
    query: Record<string, never>;
    body: AdoptionChange;
    result: object;
  };
  listBridgeRules: {
    id: undefined;
    query: { bridge?: string[] };
    body: undefined;
    result: BridgeRules[];
  };
  listInnerRules: {
    id: undefined;
    query: { bridge: string; subnet?: string[]; exceptPort?: number[] };
    body: undefined;
    result: string[];
  };
  getProtection: {
    id: undefined;
    query: { name?: string[] };
    body: undefined;
    result: Protection;
  };
  changeProtection: {
    id: undefined;
    query: Record<string, never>;
    body: ProtectionRequest;
    result: ProtectionChange;
  };
  exportProtection: {
    id: undefined;
    query: { name?: string[] };
    body: undefined;
    result: ProtectionExport;
  };
  getReview: {
    id: undefined;
    query: { outside?: boolean };
    body: undefined;
    result: Review;
  };
  decideReview: {
    id: undefined;
    query: Record<string, never>;
    body: ReviewDecision;
    result: ProtectionChange;
  };
  listAllows: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: ContainerAllows[];
  };
  getAllows: {
    id: string;
    query: Record<string, never>;
    body: undefined;
    result: ContainerAllows;
  };
  addAllows: {
    id: string;
    query: Record<string, never>;
    body: AllowRequest;
    result: ContainerAllows;
  };
  removeAllows: {
    id: string;
    query: { rule?: string[] };
    body: undefined;
    result: ContainerAllows;
  };
  flows: {
    id: undefined;
    query: Record<string, never>;
    body: FlowQuery;
    result: void;
    record: FlowRecord;
  };
  flushFlows: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: FlowFlush;
  };
  explainFlow: {
    id: undefined;
    query: Record<string, never>;
    body: Flow;
    result: FlowExplanation;
  };
  flowHosts: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: FlowHost[];
  };
  listOpenConnections: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: OpenConnections;
  };
  getHistory: {
    id: undefined;
    query: { seconds: number };
    body: undefined;
    result: History;
  };
  getActivity: {
    id: undefined;
    query: { name: string; seconds: number };
    body: undefined;
    result: Activity;
  };
  metrics: {
    id: undefined;
    query: Record<string, never>;
    body: undefined;
    result: MetricSample[];
  };
}
