/**
 * Defines every setting of the agent. Flags, environment variables, keys of the configuration file and
 * docs/reference/settings.md come from these tables.
 */
import { hostname } from 'node:os';
import { LabelFilter } from '../../base/identity/index.ts';
import {
  address,
  cidr,
  cidr4,
  cidr6,
  directory,
  etcdUrl,
  hostAndPort,
  integerIn,
  interfaceName,
  listenAddress,
  listOf,
  mapSizes,
  nodeName,
  nodeNameOf,
  oneOf,
  optional,
  portRange,
  socketPath,
  type Reader,
} from './value.ts';
import { MESH } from './mesh.ts';
import { nodeLabels } from './node-labels.ts';
import { BLOCK } from './block.ts';
import { uniqueLocalPrefix } from './unique-local.ts';
import { proxyExceptions, proxyUrl, syntheticRange } from './upstream-proxy.ts';

export const DOCKER_SOCKET = '/var/run/docker.sock';

const CLUSTER_NAME = 'default';

export interface Setting<T> {
  /** The value's name in --help. */
  placeholder: string;
  help: string;
  fallback: string | (() => string);
  read: Reader<T>;
}

function setting<T>(
  placeholder: string,
  help: string,
  fallback: Setting<T>['fallback'],
  read: Reader<T>,
): Setting<T> {
  return { placeholder, help, fallback, read };
}

const labelSpec: Reader<string> = (text) => {
  LabelFilter.parse(text);
  return text;
};

const HOST = {
  clusterCidr: setting('<cidr>', 'IPv4 range from which networks get their subnets', '10.210.0.0/16', cidr4),
  clusterCidr6: setting(
    '<cidr>',
    'IPv6 range from which each network gets a /64',
    () => uniqueLocalPrefix(CLUSTER_NAME),
    cidr6,
  ),
  nodePrefixLength: setting(
    '<bits>',
    'prefix length of the subnets that networks get from --cluster-cidr',
    '24',
    integerIn(8, 30),
  ),
  nodeName: setting('<name>', 'name of this host', () => nodeNameOf(hostname()), nodeName),
  nodeLabels: setting('<key=value,...>', 'labels by which rules select this host', '', nodeLabels),
  nodeAddress: setting('<ip>', 'address of this host (default: that of the uplink)', '', optional(address)),
  uplink: setting(
    '<device>',
    'network interface to the outside (default: every interface with an address, that of the default route first)',
    '',
    optional(interfaceName),
  ),
};

const CLUSTER = {
  kvstore: setting(
    '<embedded|etcd>',
    'where the policy is stored: on this host, or in etcd for several hosts',
    'embedded',
    oneOf('embedded', 'etcd'),
  ),
  etcd: setting(
    '<url,...>',
    'members of the etcd cluster, such as "https://10.0.0.5:2379"',
    '',
    listOf(etcdUrl),
  ),
  etcdCertificates: setting(
    '<path>',
    'folder with ca.crt, client.crt and client.key for etcd',
    '',
    optional(directory),
  ),
  clusterName: setting(
    '<name>',
    'name of the cluster: all hosts with this name and the same etcd belong to it',
    CLUSTER_NAME,
    nodeName,
  ),
  join: setting(
    '<host[:port],...>',
    'hosts of the cluster that `weir cluster join` tries besides those in its token',
    '',
    listOf(hostAndPort),
  ),
  noMdns: setting(
    '[true|false]',
    'neither announce this host nor look for others with mDNS',
    'false',
    oneOf('true', 'false'),
  ),
};

const ROUTING = {
  routing: setting(
    '<vxlan|native>',
    'how packets of containers reach other hosts: in a VXLAN tunnel, or unchanged on a common Ethernet segment',
    'vxlan',
    oneOf('vxlan', 'native'),
  ),
  tunnel: setting(
    '<auto|device|direct>',
    "how packets get the tunnel's headers: by the kernel's VXLAN device, or directly by BPF programs, which is faster " +
      'but bypasses firewall and IPsec; auto: direct, unless the host has firewall rules or IPsec policies',
    'auto',
    oneOf('auto', 'device', 'direct'),
  ),
  hostRouting: setting(
    '<auto|kernel|direct>',
    "how packets pass between containers and the internet; auto and kernel: through the host's network stack " +
      '(netfilter); direct: bypassing it and the firewall, which is a little faster',
    'auto',
    oneOf('auto', 'kernel', 'direct'),
  ),
  nativeCidr: setting(
    '<cidr,...>',
    'destinations outside the cluster for which traffic is not masqueraded',
    '',
    listOf(cidr),
  ),
  floatingHook: setting(
    '<path>',
    'program that moves a floating address in a cloud',
    '',
    optional(directory),
  ),
  masqueradePorts: setting(
    '<first-last>',
    'source ports for masqueraded connections',
    '1024-32767',
    portRange,
  ),
  localSegments: setting(
    '<on|off>',
    'use larger TCP segments between containers of this host',
    'on',
    oneOf('on', 'off'),
  ),
};

const SYSTEM = {
  stateDir: setting('<path>', 'folder for state that is kept across reboots', '/var/lib/weir', directory),
  runDir: setting(
    '<path>',
    'folder for the API socket and state that is not kept across reboots',
    '/run/weir',
    directory,
  ),
  pluginSocket: setting(
    '<path>',
    'plugin socket to which dockerd connects',
    '/run/docker/plugins/weir.sock',
    socketPath,
  ),
  dockerSocket: setting('<path>', "socket of Docker's API", DOCKER_SOCKET, socketPath),
  dockerApiProxy: setting(
    '<on|off>',
    "serve Docker's API with the ports of weir networks, as docker.sock in --run-dir",
    'on',
    oneOf('on', 'off'),
  ),
  bpffs: setting('<path>', 'BPF file system for maps and programs', '/sys/fs/bpf', directory),
  bpfMapSize: setting(
    '<map=n,...>',
    'number of entries of BPF maps, such as "ct=131072,policy=262144"',
    '',
    mapSizes,
  ),
  scope: setting(
    '<scope>',
    'scope of Docker networks: local to this host, or global for Swarm',
    'local',
    oneOf('local', 'global'),
  ),
};

const POLICY = {
  policyMode: setting(
    '<mode>',
    'policy enforcement: default (only for endpoints that a rule selects), always or never',
    'default',
    oneOf('default', 'always', 'never'),
  ),
  policyLabels: setting(
    '<mode>',
    'rules in container labels (weir.ingress, weir.egress): on, narrow (they only restrict) or off',
    'on',
    oneOf('off', 'narrow', 'on'),
  ),
  presetDir: setting(
    '<path>',
    'folder with your own presets for weir.egress',
    '/etc/weir/presets',
    directory,
  ),
  cloudMetadata: setting(
    '<deny|allow>',
    'whether containers reach the metadata services of clouds without a rule that contains the address',
    'deny',
    oneOf('deny', 'allow'),
  ),
  policyDenyResponse: setting(
    '<none|icmp>',
    'response to packets of containers that policy denies on this host: with icmp, connections fail at once',
    'none',
    oneOf('none', 'icmp'),
  ),
  policyAuditMode: setting(
    '<enable|disable>',
    'log policy denials without enforcing them',
    'disable',
    oneOf('enable', 'disable'),
  ),
};

const PROXY = {
  proxyEngine: setting(
    '<haproxy|envoy>',
    'proxy for HTTP, gRPC and SNI rules; Envoy has no TLS interception and no secrets',
    'haproxy',
    oneOf('haproxy', 'envoy'),
  ),
  envoyPath: setting(
    '<path>',
    'path of Envoy for --proxy-engine, if it is not in PATH',
    '',
    optional(directory),
  ),
  requestValues: setting(
    '<hide|show>',
    'whether events of HTTP requests contain the values of queries and headers',
    'hide',
    oneOf('hide', 'show'),
  ),
  upstreamCa: setting(
    '<path>',
    "file with CA certificates that TLS interception trusts for servers, besides the host's trusted roots",
    '',
    optional(directory),
  ),
};

const UPSTREAM_PROXY = {
  upstreamProxy: setting(
    '<url>',
    'proxy through which containers reach the DNS names that rules allow, such as "http://proxy.corp.example:3128"',
    '',
    optional(proxyUrl),
  ),
  upstreamProxyCredentials: setting(
    '<path>',
    'file with USER:PASSWORD for --upstream-proxy',
    '',
    optional(directory),
  ),
  upstreamProxyExceptions: setting(
    '<list>',
    'domains, addresses and CIDRs that are reached without --upstream-proxy, as in NO_PROXY',
    '',
    proxyExceptions,
  ),
  upstreamProxyRange: setting(
    '<cidr>',
    'unused addresses to which names resolve that are reached through --upstream-proxy',
    '198.18.0.0/16',
    syntheticRange,
  ),
};

const IDENTITIES = {
  labels: setting(
    '<spec>',
    'label filter: container labels that are part of the identity, such as "team app !build"',
    '',
    labelSpec,
  ),
  labelPrefixFile: setting('<path>', 'JSON file with a label filter like --labels', '', optional(directory)),
  imageLabels: setting(
    '<count|ignore>',
    'whether image labels are part of the identity',
    'count',
    oneOf('count', 'ignore'),
  ),
};

const OBSERVATION = {
  metricsListen: setting(
    '<address:port>',
    'where to serve /metrics for Prometheus, and /healthz (default: nowhere)',
    '',
    optional(listenAddress),
  ),
  hubbleListen: setting(
    '<address:port>',
    "where to serve Hubble's API besides hubble.sock; needs TLS unless it is a loopback address",
    '',
    optional(listenAddress),
  ),
  hubbleTlsCert: setting('<path>', 'TLS certificate for --hubble-listen', '', optional(directory)),
  hubbleTlsKey: setting('<path>', 'private key of --hubble-tls-cert', '', optional(directory)),
  hubbleTlsClientCa: setting(
    '<path>',
    'CA that must have signed the certificates of the clients of --hubble-listen',
    '',
    optional(directory),
  ),
  flowFile: setting(
    '<path>',
    'file to which flows are written as JSON lines (default: none)',
    '',
    optional(directory),
  ),
  flowFileSize: setting(
    '<MB>',
    'size limit of --flow-file, together with its rotated files',
    '100',
    integerIn(1, 1_000_000),
  ),
  flowFileFilter: setting(
    '<flags>',
    'filters of weir observe for --flow-file, such as "--verdict DROPPED"',
    '',
    (text) => text,
  ),
  historyDays: setting(
    '<days>',
    'days for which the history keeps totals of connections',
    '30',
    integerIn(1, 366),
  ),
  historySize: setting('<MB>', 'size limit of the history', '100', integerIn(1, 10_000)),
  logLevel: setting(
    '<level>',
    'level of the log: debug, info, warn or error',
    'info',
    oneOf('debug', 'info', 'warn', 'error'),
  ),
  logFormat: setting('<format>', 'format of the log: text or json', 'text', oneOf('text', 'json')),
};

/** Keys are names in `AgentConfig`; `flagOf` returns the flag. */
export const SETTINGS = {
  ...HOST,
  ...CLUSTER,
  ...MESH,
  ...ROUTING,
  ...SYSTEM,
  ...POLICY,
  ...PROXY,
  ...UPSTREAM_PROXY,
  ...BLOCK,
  ...IDENTITIES,
  ...OBSERVATION,
} as const;

/** The sections of the reference. */
export const TOPICS = {
  'Addresses and this host': HOST,
  Cluster: CLUSTER,
  'Several clusters': MESH,
  Routing: ROUTING,
  'Files, Docker and BPF maps': SYSTEM,
  Policy: POLICY,
  'L7 proxy': PROXY,
  'Upstream proxy': UPSTREAM_PROXY,
  'Block lists': BLOCK,
  Identities: IDENTITIES,
  'Metrics, flows and log': OBSERVATION,
};

export type SettingName = keyof typeof SETTINGS;

/** Keys that are refused, because `weir ui` serves the web page. */
export const UNSUPPORTED = ['ui-listen'];

/**
 * Returns the flag of a setting without dashes: "cluster-cidr" for "clusterCidr". The configuration file uses the same
 * name.
 */
export function flagOf(name: SettingName): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Returns the environment variable of a flag: WEIR_CLUSTER_CIDR for "cluster-cidr". */
export function variableOf(flag: string): string {
  return `WEIR_${flag.replaceAll('-', '_').toUpperCase()}`;
}
