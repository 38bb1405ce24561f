/**
 * Defines the agent's settings for addresses, routing, BPF maps, policy and identities, each with its help text,
 * default and parser. A name such as `clusterCidr` is the flag `--cluster-cidr`. This file also parses the JSON file of
 * `--label-prefix-file`, which says which container labels are part of identities.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseCidr, UserError } from '../base/core/index.ts';
import {
  cidr,
  cidr4,
  cidr6,
  defineSettings,
  directory,
  integerIn,
  interfaceName,
  invalid,
  listOf,
  oneOf,
  optional,
  portRange,
  readAt,
  type Reader,
  setting,
  type ValuesOf,
} from '../base/feature/index.ts';
import { LabelFilter } from '../base/identity/index.ts';
import { SIZABLE } from '../bpf/index.ts';
import { CLUSTER_NAME, type ClusterConfig } from '../cluster/settings.ts';
import { uniqueLocalPrefix } from './unique-local.ts';

const NAME = '[A-Za-z0-9](?:[-\\w.]{0,61}[A-Za-z0-9])?';
const PREFIX = '[A-Za-z0-9](?:[-A-Za-z0-9.]{0,251}[A-Za-z0-9])?/';
/** A label of a host, in Kubernetes' syntax: an optional DNS prefix, a key and an optional value. */
const LABEL = new RegExp(`^(?:${PREFIX})?${NAME}(?:=(?:${NAME})?)?$`);

const nodeLabels: Reader<string[]> = listOf((text) => {
  if (LABEL.test(text)) return text.includes('=') ? text : `${text}=`;
  throw invalid(
    `"${text}" is not a label`,
    'write key=value with letters, digits, - _ . and commas between labels',
  );
});

/** Upper limit of a map's size. The kernel allocates most of the memory at once. */
const MAX_ENTRIES = 1 << 24;

const MIN_ENTRIES = 256;

/** Parses "ct=131072,policy=262144" to the number of entries by kernel map name. */
const mapSizes: Reader<Record<string, number>> = (text) =>
  Object.fromEntries(
    listOf((item): [string, number] => {
      const [name = '', size = ''] = item.split('=');
      if (!SIZABLE.some((known) => known === name))
        throw invalid(`"${name}" is not a map with a configurable size (${SIZABLE.join(', ')})`);
      return [`weir_${name}`, integerIn(MIN_ENTRIES, MAX_ENTRIES)(size)];
    })(text),
  );

const labelSpec: Reader<string> = (text) => {
  LabelFilter.parse(text);
  return text;
};

const ADDRESSES = {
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
  uplink: setting(
    '<device>',
    'network interface to the outside (default: every interface with an address, that of the default route first)',
    '',
    optional(interfaceName),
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

const MAPS = {
  bpffs: setting('<path>', 'BPF file system for maps and programs', '/sys/fs/bpf', directory),
  bpfMapSize: setting(
    '<map=n,...>',
    'number of entries of BPF maps, such as "ct=131072,policy=262144"',
    '',
    mapSizes,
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
  nodeLabels: setting('<key=value,...>', 'labels by which rules select this host', '', nodeLabels),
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

/** The settings of the network. `labels` also contains the items of the label prefix file. */
export interface NetworkConfig
  extends
    ClusterConfig,
    ValuesOf<typeof ADDRESSES & typeof ROUTING & typeof MAPS & typeof POLICY & typeof IDENTITIES> {}

export const networkSettings = defineSettings<NetworkConfig>(
  { Addresses: ADDRESSES, Routing: ROUTING, 'BPF maps': MAPS, Policy: POLICY, Identities: IDENTITIES },
  (config, readFile) => {
    const { clusterCidr, nodePrefixLength, labelPrefixFile: file } = config;
    const { length } = parseCidr(clusterCidr);
    if (nodePrefixLength < length)
      throw invalid(
        `--node-prefix-length: /${nodePrefixLength} is larger than --cluster-cidr ${clusterCidr}`,
        `write ${length} to 30`,
      );
    if (file === undefined) return;
    const items = readAt('--label-prefix-file', () => labelItems(file, readFile));
    config.labels = `${items} ${config.labels}`.trim();
  },
);

function labelItems(file: string, readFile: (path: string) => string): string {
  let text: string;
  try {
    text = readFile(file);
  } catch (error) {
    throw new UserError('CONFIG_INVALID', `read ${file}`, { cause: error });
  }
  const items = parseLabelPrefixFile(text, file);
  LabelFilter.parse(items);
  return items;
}

/**
 * The sizes of the load balancer's maps on a node of Kubernetes. There can be 65,535 backends. Each needs two entries
 * in `weir_backend`, one for its number and one for its place in a set of backends. While the agent starts, the
 * previous agent's entry for that place exists too.
 */
const FOR_KUBERNETES = { weir_service: 65_536, weir_backend: 262_144 };

/** Returns the sizes of BPF maps that differ from the programs' own. */
export function parseMapSizes({ stateDir, bpfMapSize }: NetworkConfig): Record<string, number> {
  const hasKubernetes = existsSync(join(stateDir, 'kubernetes', 'settings.json'));
  return hasKubernetes ? { ...FOR_KUBERNETES, ...bpfMapSize } : bpfMapSize;
}

function invalidFile(file: string, what: string): UserError {
  return new UserError('CONFIG_INVALID', `${file}: ${what}`, {
    hint: 'write {"version": 1, "valid-prefixes": [{"prefix": "team"}]}',
  });
}

/** Returns one item in the format of `--labels`. */
function parseItem(entry: unknown, place: string): string {
  const { prefix, source = '', invert = false, ...more } = Object(entry) as Record<string, unknown>;
  const [unknown] = Object.keys(more);
  if (unknown !== undefined) throw invalidFile(place, `has an unknown field "${unknown}"`);
  if (typeof prefix !== 'string' || prefix === '') throw invalidFile(place, 'has no prefix');
  if (/[\s,]/.test(prefix)) throw invalidFile(place, 'has a prefix with a space or a comma');
  if (typeof source !== 'string' || typeof invert !== 'boolean')
    throw invalidFile(place, 'has a source or invert of the wrong type');
  return `${invert ? '!' : ''}${source === '' ? '' : `${source}:`}${prefix}`;
}

/**
 * Parses a label filter file: {"version": 1, "valid-prefixes": [{"prefix": "team", "source": "container", "invert":
 * true}]}. Returns the items in the format of `--labels`. Throws UserError CONFIG_INVALID.
 */
export function parseLabelPrefixFile(text: string, file: string): string {
  let body: unknown;
  try {
    body = JSON.parse(text);
  } catch (error) {
    throw invalidFile(file, `is not JSON: ${(error as Error).message}`);
  }
  const { version, 'valid-prefixes': prefixes } = (body ?? {}) as Record<string, unknown>;
  if (version !== 1) throw invalidFile(file, 'version must be 1');
  if (!Array.isArray(prefixes)) throw invalidFile(file, 'valid-prefixes must be a list');
  return prefixes.map((entry, i) => parseItem(entry, `${file}: valid-prefixes[${i}]`)).join(' ');
}
