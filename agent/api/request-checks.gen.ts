// Generated from agent/openapi.yaml by scripts/generate. Do not edit.
/* oxlint-disable */
import * as c from './checks.ts';

const Options = c.object({
  policyAuditMode: c.oneOf('enable', 'disable'),
}, ['policyAuditMode']);
const BridgesChoice = c.object({
  on: c.boolean,
  node: c.text(),
}, ['on']);
const CutRequest = c.object({
  containers: c.list(c.text(), 1),
  undo: c.orNull(c.boolean),
}, ['containers']);
const PolicySource = c.object({
  name: c.text(1, 4096),
  text: c.text(),
}, ['name', 'text']);
const ImportRequest = c.object({
  files: c.list(PolicySource, 1, 10000),
  replaceAll: c.orNull(c.boolean),
}, ['files']);
const FirewallModeSetting = c.object({
  mode: c.oneOf('enforce', 'audit', 'off'),
  warnings: c.orNull(c.list(c.text())),
}, ['mode']);
const FirewallEntries = c.object({
  entries: c.text(),
}, ['entries']);
const TraceParty = c.object({
  labels: c.orNull(c.list(c.text(1, 512), 1, 64)),
  endpoint: c.text(1, 256),
  identity: c.integer(1, 4294967295),
  address: c.text(1, 64),
}, []);
const TracePort = c.object({
  port: c.integer(0, 65535),
  protocol: c.oneOf('TCP', 'UDP', 'SCTP', 'ICMP', 'ICMPv6', 'ANY'),
}, ['port', 'protocol']);
const TracedRequest = c.object({
  method: c.text(0, 8192),
  path: c.text(0, 8192),
  host: c.text(0, 8192),
  headers: c.orNull(c.list(c.text(1, 8192), undefined, 64)),
  operations: c.text(1, 8192),
  serverName: c.text(0, 8192),
  kafkaApiKey: c.text(0, 8192),
  kafkaApiVersion: c.integer(0, 32767),
  kafkaClientId: c.text(0, 8192),
  kafkaTopics: c.orNull(c.list(c.text(1, 8192), undefined, 64)),
}, []);
const TraceRequest = c.object({
  source: TraceParty,
  destination: TraceParty,
  dports: c.orNull(c.list(TracePort, undefined, 64)),
  request: TracedRequest,
}, ['source', 'destination']);
const NetworkSpec = c.object({
  name: c.text(1, 256),
  subnets: c.orNull(c.list(c.text(1, 256), undefined, 64)),
  gateways: c.orNull(c.list(c.text(1, 256), undefined, 64)),
  ipRanges: c.orNull(c.list(c.text(1, 256), undefined, 64)),
  ipv6: c.orNull(c.boolean),
  internal: c.orNull(c.boolean),
  options: c.orNull(c.object({
}, [], c.text())),
}, ['name']);
const CniInstallRequest = c.object({
  networks: c.orNull(c.list(c.text(1, 256), undefined, 256)),
  default: c.orNull(c.boolean),
  cniVersion: c.oneOf('0.3.0', '0.3.1', '0.4.0', '1.0.0', '1.1.0'),
  binDir: c.text(1, 1024),
  netavarkDir: c.text(1, 1024),
  confDir: c.text(1, 1024),
}, []);
const KubernetesInstallRequest = c.object({
  kubeconfig: c.text(1, 1024),
  server: c.text(1, 32768),
  ca: c.text(1, 32768),
  token: c.text(1, 32768),
  tokenFile: c.text(1, 1024),
  servicesOnly: c.orNull(c.boolean),
  nodeName: c.text(1, 253),
  subnets: c.orNull(c.list(c.text(1, 64), undefined, 2)),
  binDir: c.text(1, 1024),
  confDir: c.text(1, 1024),
}, []);
const JoinRequest = c.object({
  token: c.text(1, 4096),
  host: c.text(1, 300),
  address: c.text(1, 64),
  skipCheck: c.orNull(c.boolean),
  replace: c.orNull(c.boolean),
  temporarySeconds: c.integer(60, 2592000),
  force: c.orNull(c.boolean),
}, ['token']);
const ClusterBackup = c.object({
  version: c.number,
  cluster: c.text(1, 256),
  entries: c.list(c.object({
  key: c.text(1, 512),
  value: c.anything,
}, ['key', 'value'])),
}, ['cluster', 'entries']);
const MeshMember = c.object({
  name: c.text(1, 256),
  cidr: c.text(1, 256),
}, ['name', 'cidr']);
const MeshConnectRequest = c.object({
  token: c.text(1, 8192),
}, ['token']);
const SandboxSpec = c.object({
  added: c.orNull(c.list(c.text(1, 60000), undefined, 1000)),
  allow: c.orNull(c.list(c.text(1, 60000), undefined, 1000)),
  ingress: c.orNull(c.list(c.text(1, 60000), undefined, 1000)),
  deny: c.orNull(c.list(c.text(1, 60000), undefined, 1000)),
  ruleFiles: c.orNull(c.list(c.object({
  path: c.text(1, 4096),
  text: c.text(0, 65536),
}, ['path', 'text']), undefined, 100)),
  secrets: c.orNull(c.list(c.text(1, 60000), undefined, 1000)),
  noInspect: c.orNull(c.list(c.text(1, 60000), undefined, 1000)),
  network: c.text(1, 1024),
  image: c.text(1, 1024),
  proxies: c.orNull(c.object({
}, [], c.text())),
}, []);
const LastingTokenSpec = c.object({
  temporarySeconds: c.integer(60, 2592000),
}, []);
const PagePassword = c.object({
  password: c.text(1, 1024),
}, ['password']);
const SecretSpec = c.object({
  value: c.text(0, 1048576),
  names: c.orNull(c.list(c.text())),
  command: c.text(0, 1048576),
  everySeconds: c.number,
  header: c.text(0, 1048576),
  basic: c.text(0, 1048576),
  query: c.text(0, 1048576),
  certificate: c.text(0, 1048576),
  key: c.text(0, 1048576),
  authority: c.text(0, 1048576),
}, []);
const FloatingRangeSpec = c.object({
  addresses: c.text(1, 256),
  announce: c.text(1, 256),
  hosts: c.orNull(c.list(c.text(1, 256), undefined, 256)),
}, ['addresses']);
const ServiceSpec = c.object({
  name: c.text(1, 256),
  network: c.text(1, 1024),
  port: c.number,
  protocol: c.text(1, 1024),
  targetPort: c.number,
  selector: c.orNull(c.list(c.text(1, 512), undefined, 64)),
  backends: c.orNull(c.list(c.text(1, 512), undefined, 1000)),
  publish: c.orNull(c.list(c.numberOrText, undefined, 64)),
  affinity: c.text(1, 1024),
  check: c.text(1, 1024),
}, ['name']);
const BlockEdit = c.object({
  add: c.orNull(c.list(c.text(1, 256), undefined, 4096)),
  delete: c.orNull(c.list(c.text(1, 256), undefined, 4096)),
}, []);
const PendingMove = c.object({
  id: c.text(),
  title: c.text(),
  journal: c.text(),
}, ['id', 'title', 'journal']);
const AdoptedProject = c.object({
  name: c.text(),
  folder: c.text(),
  command: c.text(),
  networks: c.list(c.text()),
  files: c.list(c.object({
  path: c.text(),
  key: c.text(),
  network: c.text(),
}, ['path', 'key', 'network'])),
}, ['name', 'folder', 'command', 'networks', 'files']);
const WrittenRules = c.object({
  project: c.text(),
  folder: c.text(),
  command: c.text(),
  services: c.list(c.object({
  name: c.text(),
  path: c.text(),
  digest: c.text(),
  labels: c.object({
}, [], c.text()),
}, ['name', 'path', 'digest', 'labels'])),
}, ['project', 'folder', 'command', 'services']);
const AdoptionChange = c.object({
  begin: PendingMove,
  end: c.text(),
  adopted: c.orNull(c.list(AdoptedProject)),
  undone: c.orNull(c.object({
  projects: c.list(c.text()),
  networks: c.list(c.text()),
}, ['projects', 'networks'])),
  rules: WrittenRules,
}, []);
const ProtectedRule = c.object({
  subject: c.text(),
  direction: c.oneOf('ingress', 'egress'),
  action: c.oneOf('allow', 'extend', 'deny', 'ignore'),
  entry: c.text(),
  decision: c.text(),
  group: c.text(),
  reason: c.text(),
  lastUsed: c.text(),
  isUnused: c.orNull(c.boolean),
  until: c.text(),
}, ['subject', 'direction', 'action', 'entry']);
const ProtectionRequest = c.object({
  action: c.oneOf('learn', 'trial', 'enforce', 'auto', 'off', 'add', 'remove', 'apply'),
  names: c.orNull(c.list(c.text())),
  all: c.orNull(c.boolean),
  seconds: c.integer(1, 31536000),
  sinceSeconds: c.integer(1, 31536000),
  entries: c.orNull(c.list(c.text())),
  direction: c.oneOf('ingress', 'egress'),
  file: c.text(),
  exact: c.orNull(c.boolean),
  only: c.orNull(c.list(ProtectedRule)),
  dryRun: c.orNull(c.boolean),
}, ['action']);
const ReviewDecision = c.object({
  action: c.oneOf('allow', 'deny', 'undo'),
  ids: c.list(c.text(), 1, 2000),
  width: c.oneOf('https', 'pattern', 'range', 'internet'),
  seconds: c.integer(1, 31536000),
}, ['action', 'ids']);
const AllowRequest = c.object({
  rules: c.list(c.text(1, 4096), 1, 200),
  seconds: c.integer(1, 31536000),
  confirmed: c.orNull(c.boolean),
}, ['rules']);
const FlowFilter = c.object({
  sourceIp: c.orNull(c.list(c.text())),
  sourcePod: c.orNull(c.list(c.text())),
  sourceFqdn: c.orNull(c.list(c.text())),
  sourceLabel: c.orNull(c.list(c.text())),
  sourceService: c.orNull(c.list(c.text())),
  sourcePort: c.orNull(c.list(c.text())),
  sourceWorkload: c.orNull(c.list(c.text())),
  sourceIdentity: c.orNull(c.list(c.text())),
  sourceClusterName: c.orNull(c.list(c.text())),
  destinationClusterName: c.orNull(c.list(c.text())),
  destinationIp: c.orNull(c.list(c.text())),
  destinationPod: c.orNull(c.list(c.text())),
  destinationFqdn: c.orNull(c.list(c.text())),
  destinationLabel: c.orNull(c.list(c.text())),
  destinationService: c.orNull(c.list(c.text())),
  destinationPort: c.orNull(c.list(c.text())),
  destinationWorkload: c.orNull(c.list(c.text())),
  destinationIdentity: c.orNull(c.list(c.text())),
  verdict: c.orNull(c.list(c.text())),
  eventType: c.orNull(c.list(c.text())),
  protocol: c.orNull(c.list(c.text())),
  encrypted: c.orNull(c.list(c.text())),
  reply: c.orNull(c.list(c.text())),
  dnsQuery: c.orNull(c.list(c.text())),
  httpStatusCode: c.orNull(c.list(c.text())),
  httpMethod: c.orNull(c.list(c.text())),
  httpPath: c.orNull(c.list(c.text())),
  httpUrl: c.orNull(c.list(c.text())),
  httpHeader: c.orNull(c.list(c.text())),
  tcpFlags: c.orNull(c.list(c.text())),
  nodeName: c.orNull(c.list(c.text())),
  ipVersion: c.orNull(c.list(c.text())),
  trafficDirection: c.orNull(c.list(c.text())),
  dropReasonDesc: c.orNull(c.list(c.text())),
  interface: c.orNull(c.list(c.text())),
  process: c.orNull(c.list(c.text())),
}, []);
const FlowQuery = c.object({
  allow: c.orNull(c.list(FlowFilter)),
  deny: c.orNull(c.list(FlowFilter)),
  since: c.text(),
  until: c.text(),
  last: c.integer(0),
  first: c.integer(0),
  follow: c.orNull(c.boolean),
  scope: c.oneOf('cluster', 'local'),
}, []);
const FlowType = c.oneOf('drop', 'trace', 'policy-verdict', 'l7', 'dns');
const LastContainer = c.object({
  name: c.text(),
  stoppedAt: c.text(),
}, ['name', 'stoppedAt']);
const FlowProcess = c.object({
  pid: c.number,
  command: c.text(),
  program: c.text(),
  parent: c.text(),
}, ['pid', 'command']);
const FlowPeer = c.object({
  ip: c.text(),
  port: c.number,
  identity: c.number,
  labels: c.list(c.text()),
  endpointId: c.number,
  containerName: c.text(),
  serviceName: c.text(),
  dnsNames: c.orNull(c.list(c.text())),
  hidden: c.orNull(c.boolean),
  lastContainer: LastContainer,
  node: c.text(),
  cluster: c.text(),
  composeProject: c.text(),
  composeService: c.text(),
  process: FlowProcess,
}, ['ip', 'identity', 'labels']);
const FlowIcmp = c.object({
  type: c.number,
  code: c.number,
  name: c.text(),
}, ['type', 'code', 'name']);
const FlowHttp = c.object({
  kind: c.text(),
  method: c.text(),
  path: c.text(),
  host: c.text(),
  protocol: c.text(),
  headers: c.orNull(c.list(c.text())),
  status: c.number,
  latencyMs: c.number,
  serverName: c.text(),
  secrets: c.orNull(c.list(c.text())),
  mismatches: c.orNull(c.list(c.text())),
  bodyKind: c.oneOf('git', 'graphql', 'mcp', 'json'),
  operations: c.orNull(c.list(c.text())),
  bodyProblem: c.text(),
}, ['kind', 'method', 'path', 'host']);
const FlowKafka = c.object({
  kind: c.text(),
  apiKey: c.text(),
  apiVersion: c.number,
  clientID: c.text(),
  topics: c.list(c.text()),
  errorCode: c.number,
  latencyMs: c.number,
}, ['kind', 'apiKey', 'apiVersion', 'clientID', 'topics']);
const FlowTls = c.object({
  kind: c.text(),
  serverName: c.text(),
}, ['kind', 'serverName']);
const FlowRequest = c.anyOf(FlowHttp, FlowKafka, FlowTls);
const FlowDns = c.object({
  query: c.text(),
  type: c.text(),
  rcode: c.number,
  addresses: c.list(c.text()),
  ttl: c.number,
}, ['query', 'type', 'addresses']);
const FlowDecision = c.object({
  verdict: c.oneOf('allowed', 'audited'),
  reason: c.text(),
  rule: c.number,
  ruleLabels: c.list(c.text()),
}, ['verdict', 'reason', 'rule', 'ruleLabels']);
const Flow = c.object({
  time: c.text(),
  type: FlowType,
  verdict: c.oneOf('forwarded', 'dropped', 'allowed', 'denied', 'audited'),
  reason: c.text(),
  reasonCode: c.number,
  direction: c.oneOf('ingress', 'egress', 'unknown'),
  source: FlowPeer,
  destination: FlowPeer,
  protocol: c.text(),
  tcpFlags: c.orNull(c.list(c.text())),
  icmp: FlowIcmp,
  dnsName: c.text(),
  searchDomain: c.text(),
  request: FlowRequest,
  dns: FlowDns,
  egress: FlowDecision,
  cluster: c.text(),
  node: c.text(),
  ctState: c.oneOf('new', 'established', 'reply', 'related'),
  rule: c.number,
  ruleLabels: c.list(c.text()),
  hint: c.text(),
  policyLog: c.text(),
  encrypted: c.orNull(c.boolean),
  proxied: c.orNull(c.boolean),
  broadcast: c.orNull(c.boolean),
  policyRevision: c.number,
  length: c.number,
  interface: c.text(),
  summary: c.text(),
}, ['time', 'type', 'verdict', 'reason', 'reasonCode', 'direction', 'source', 'destination', 'protocol', 'ctState', 'rule', 'ruleLabels', 'policyRevision', 'length', 'interface', 'summary']);

export const REQUEST_CHECKS: Partial<Record<string, c.RequestChecks>> = {
  setConfig: {
    body: Options,
  },
  listEndpoints: {
    query: {
      labels: c.repeated(c.checked(c.text(1, 512)), 64),
      id: c.single(c.checked(c.text(1, 256))),
      scope: c.single(c.checked(c.oneOf('host', 'cluster')), { value: 'host' }),
    },
  },
  setEndpointConfig: {
    body: Options,
  },
  setBridges: {
    body: BridgesChoice,
  },
  previewBridges: {
    query: {
      allHosts: c.single(c.flag),
    },
  },
  changeCuts: {
    body: CutRequest,
  },
  listIdentities: {
    query: {
      labels: c.repeated(c.checked(c.text(1, 512)), 64),
    },
  },
  getIdentity: {
    id: c.single(c.decimal(0, 4294967295)),
  },
  getPolicy: {
    query: {
      labels: c.repeated(c.checked(c.text(1, 512)), 64),
    },
  },
  importPolicy: {
    query: {
      force: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
    body: ImportRequest,
    bodyBytes: 16777216,
  },
  deletePolicy: {
    query: {
      labels: c.repeated(c.checked(c.text(1, 512)), 64),
      all: c.single(c.flag),
      force: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
  },
  getPolicyRevision: {
    id: c.single(c.decimal(0, 4294967295)),
  },
  revertPolicy: {
    query: {
      revision: c.single(c.decimal(0, 4294967295), 'required'),
      dryRun: c.single(c.flag),
      undo: c.single(c.flag),
      force: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
  },
  setFirewallMode: {
    query: {
      force: c.single(c.flag),
    },
    body: FirewallModeSetting,
  },
  setFirewallRule: {
    query: {
      allHosts: c.single(c.flag),
      force: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
    body: FirewallEntries,
  },
  deleteFirewallRule: {
    query: {
      allHosts: c.single(c.flag),
      force: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
  },
  validatePolicy: {
    body: ImportRequest,
    bodyBytes: 16777216,
  },
  previewPolicy: {
    body: ImportRequest,
    bodyBytes: 16777216,
  },
  tracePolicy: {
    body: TraceRequest,
  },
  suggestPolicy: {
    query: {
      network: c.single(c.checked(c.text(0))),
      project: c.single(c.checked(c.text(0))),
      seconds: c.single(c.decimal(1, 31622400), { value: 3600 }),
      exact: c.single(c.flag),
    },
  },
  suggestHostPolicy: {
    query: {
      seconds: c.single(c.decimal(1, 31622400), { value: 3600 }),
    },
  },
  waitPolicy: {
    query: {
      revision: c.single(c.decimal(0, 9007199254740991), 'required'),
      timeoutMs: c.single(c.decimal(0, 3600000)),
    },
  },
  createNetwork: {
    body: NetworkSpec,
  },
  installCni: {
    body: CniInstallRequest,
  },
  installKubernetes: {
    body: KubernetesInstallRequest,
  },
  getKubernetesManifest: {
    query: {
      servicesOnly: c.single(c.flag),
    },
  },
  createCluster: {
    query: {
      address: c.single(c.checked(c.text(0))),
    },
  },
  leaveCluster: {
    query: {
      force: c.single(c.flag),
    },
  },
  joinCluster: {
    body: JoinRequest,
  },
  restoreCluster: {
    query: {
      force: c.single(c.flag),
      address: c.single(c.checked(c.text(0))),
    },
    body: ClusterBackup,
    bodyBytes: 16777216,
  },
  recoverCluster: {
    query: {
      address: c.single(c.checked(c.text(0))),
    },
  },
  initMesh: {
    body: MeshMember,
  },
  createMeshToken: {
    query: {
      rotate: c.single(c.flag),
    },
  },
  connectCluster: {
    body: MeshConnectRequest,
  },
  planSandbox: {
    body: SandboxSpec,
  },
  listUnanswered: {
    query: {
      source: c.repeated(c.checked(c.text(0))),
    },
  },
  endJob: {
    query: {
      failed: c.single(c.flag),
      detach: c.single(c.flag),
    },
  },
  createLastingToken: {
    body: LastingTokenSpec,
  },
  createToken: {
    query: {
      rotate: c.single(c.flag),
    },
  },
  listKeys: {
    query: {
      prefix: c.single(c.checked(c.text(0, 512))),
      local: c.single(c.flag),
    },
  },
  watchKeys: {
    query: {
      prefix: c.single(c.checked(c.text(0, 512))),
      local: c.single(c.flag),
    },
  },
  testNotify: {
    query: {
      local: c.single(c.flag),
    },
  },
  setPagePassword: {
    body: PagePassword,
    isSecret: true,
  },
  openPageSession: {
    body: PagePassword,
    isSecret: true,
  },
  setSecret: {
    body: SecretSpec,
    bodyBytes: 16777216,
    isSecret: true,
  },
  addFloatingRange: {
    body: FloatingRangeSpec,
  },
  listServices: {
    query: {
      project: c.single(c.checked(c.text(0, 256))),
      service: c.single(c.checked(c.text(0, 256))),
      name: c.single(c.checked(c.text(0, 256))),
      network: c.single(c.checked(c.text(0, 256))),
    },
  },
  createService: {
    body: ServiceSpec,
  },
  updateService: {
    body: ServiceSpec,
  },
  deleteService: {
    query: {
      name: c.single(c.checked(c.text(0, 256))),
      network: c.single(c.checked(c.text(0, 256))),
      port: c.single(c.decimal(1, 65535)),
    },
  },
  getService: {
    id: c.single(c.decimal(0, 4294967295)),
  },
  listBpfPolicy: {
    query: {
      endpoint: c.single(c.checked(c.text(0, 256))),
    },
  },
  monitor: {
    query: {
      type: c.repeated(c.checked(c.text(0))),
      from: c.repeated(c.decimal(1, 65535)),
      to: c.repeated(c.decimal(1, 65535)),
      relatedTo: c.repeated(c.decimal(1, 65535)),
    },
  },
  importBlockList: {
    query: {
      seconds: c.single(c.decimal(1, 315360000)),
      force: c.single(c.flag),
      allowEmpty: c.single(c.flag),
      url: c.single(c.checked(c.text(0, 2048))),
      everySeconds: c.single(c.decimal(1, 315360000)),
      name: c.single(c.checked(c.text(0))),
      files: c.repeated(c.checked(c.text(0))),
      set: c.single(c.flag),
      publicOnly: c.single(c.flag),
      inbound: c.single(c.flag),
      ports: c.single(c.checked(c.text(0, 512))),
      allHosts: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
  },
  editBlockList: {
    query: {
      seconds: c.single(c.decimal(1, 315360000)),
      force: c.single(c.flag),
      inbound: c.single(c.flag),
      ports: c.single(c.checked(c.text(0, 512))),
      allHosts: c.single(c.flag),
      rollbackSeconds: c.single(c.decimal(1, 86400)),
    },
    body: BlockEdit,
    bodyBytes: 16777216,
  },
  deleteBlockList: {
    query: {
      allHosts: c.single(c.flag),
    },
  },
  editBlockExemptions: {
    query: {
      force: c.single(c.flag),
    },
    body: BlockEdit,
    bodyBytes: 2097152,
  },
  checkBlock: {
    query: {
      address: c.single(c.checked(c.text(1, 256)), 'required'),
    },
  },
  changeAdoption: {
    body: AdoptionChange,
    bodyBytes: 8388608,
  },
  listBridgeRules: {
    query: {
      bridge: c.repeated(c.checked(c.text(0))),
    },
  },
  listInnerRules: {
    query: {
      bridge: c.single(c.checked(c.text(0)), 'required'),
      subnet: c.repeated(c.checked(c.text(0))),
      exceptPort: c.repeated(c.decimal(1, 65535)),
    },
  },
  getProtection: {
    query: {
      name: c.repeated(c.checked(c.text(0))),
    },
  },
  changeProtection: {
    body: ProtectionRequest,
    bodyBytes: 16777216,
  },
  exportProtection: {
    query: {
      name: c.repeated(c.checked(c.text(0))),
    },
  },
  getReview: {
    query: {
      outside: c.single(c.flag),
    },
  },
  decideReview: {
    body: ReviewDecision,
  },
  addAllows: {
    body: AllowRequest,
  },
  removeAllows: {
    query: {
      rule: c.repeated(c.checked(c.text(0))),
    },
  },
  flows: {
    body: FlowQuery,
  },
  explainFlow: {
    body: Flow,
  },
  getHistory: {
    query: {
      seconds: c.single(c.decimal(1, 31622400), { value: 3600 }),
    },
  },
  getActivity: {
    query: {
      name: c.single(c.checked(c.text(1, 600)), 'required'),
      seconds: c.single(c.decimal(1, 31622400), { value: 3600 }),
    },
  },
};
