/**
 * Tells the user which rule would allow a denied flow. The web page, `weir policy trace`, `weir review` and the reports
 * of sandboxes all show this advice.
 *
 * It is the narrowest rule possible, both as an item of a label and for a policy file. For example, a denied TCP
 * connection to port 5432 of the Compose service `db` yields the item `db:5432/tcp`.
 *
 * A container chooses the names and paths in its flows, so these texts are checked or escaped: none of them may be read
 * as a pattern or as another item.
 */
// past the index: see peers.ts
import {
  DROP_DNS_NAME,
  DROP_POLICY_DENIED,
  REASON_DENIED,
  REASON_ENCODED_SLASH,
  REASON_PASSED,
} from '../../base/core/drop-reasons.ts';
import type { api } from '../../base/core/index.ts';
import { allowingWords } from '../requests/operations.ts';
import { hostPattern } from '../resolve/dns-name.ts';
import type { Direction } from '../resolve/entry.ts';
import { HTTP, HTTPS, openedByPort, openedContainers, openedEntity, openedRequests } from './also-opens.ts';
import { advisedOperations, isForgeSsh, risksOperations, risksToken } from './forges.ts';
import { HIDDEN, requestPattern } from './path-pattern.ts';
import {
  crossesNetworks,
  hasPodLabels,
  hostEntity,
  isBareName,
  isContainer,
  labelValues,
  refusedLookup,
  serviceSelector,
} from './peers.ts';
import { ignoresImports } from './rule-home.ts';

/** What allows a flow. At least one of `item` and `reason` is set. */
export interface Allowance {
  /** An item of `weir.ingress` or `weir.egress`. */
  item?: string;
  /** Why no label can allow it. */
  reason?: string;
  /** The same allowance as items for a policy file. Empty if no narrow rule matches the flow. */
  ruleItems: object[];
  /** What it allows besides the flow. Each text completes "It also opens …". */
  alsoOpens: string[];
}

/**
 * The peer or the port of an allowance. It has `fields` if a policy file can express it, and `text` or `reason` for a
 * label.
 */
interface Part {
  text?: string;
  reason?: string;
  fields?: object;
  /** The DNS name, if the peer is written as one. */
  name?: string;
  /** The other peers that it stands for. */
  others?: string[];
}

/** The methods that an item of a label can name. */
export const LABEL_METHODS = `GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE QUERY
  PROPFIND PROPPATCH MKCOL COPY MOVE LOCK UNLOCK REPORT`.split(/\s+/);

/** The most names that a flow has for an address. */
export const MAX_DNS_NAMES = 10;

const OPENED_FOR_HIDDEN =
  'this port to all clients outside, because this one is hidden by Docker. For a narrower rule, publish the port on 127.0.0.1 and allow host, or run weir adopt';

/** The reason for a sandbox's SSH connection to GitHub or GitLab. Clients such as Claude Code try it, and then use HTTPS. */
export const NO_SSH =
  'no rule can limit a push over SSH, so git has to use HTTPS, as it does with a --secret for this server';

export const DOCKER_HOST = 'host.docker.internal';
const NO_DOCKER_HOST = {
  run: 'the lookup shows no port; for a server on the host, start the sandbox with --allow localhost:PORT',
  other: `the container needs --add-host ${DOCKER_HOST}:host-gateway and the entry host:PORT, or weir run --allow localhost:PORT`,
};

/** The advice for a forge before a request is known. The denial of a request that writes then names its own entry. */
const READING: Part = { text: ' GET|HEAD', fields: { rules: { http: [{ method: 'GET|HEAD' }] } } };

const DNS_NAME = /^(?=.{1,253}$)([a-z\d_][-a-z\d_]{0,62}\.)+[a-z][-a-z\d]{0,62}$/;
const PATH = /^\/[!-~]{0,199}$/;
/** Matches a path with a dot segment or a broken escape. No rule's pattern matches such a path. */
const ODD_PATH = /\/(\.|%2e){1,2}(\/|;|%2f|$)|%(?![\da-f]{2})/i;
const TOPIC = /^[-\w.]{1,249}$/;

/** Returns the entry of `weir.egress-deny` that has denied a flow. */
export function denyingEntry({ ruleLabels }: api.Flow): string | undefined {
  return labelValues(ruleLabels, 'weir:from=weir.egress-deny')[0];
}

/**
 * Whether a flow is an attempt of its source, and so can be a denial in `weir review`, `weir report` and
 * `weir allow --ask`. A reply is none. Nor is a late TCP packet: its connection has ended, so its direction is unknown.
 */
export function isAttempt({ ctState, tcpFlags = [] }: Pick<api.Flow, 'ctState' | 'tcpFlags'>): boolean {
  if (ctState === 'new') return !tcpFlags.includes('ACK') && !tcpFlags.includes('RST');
  return ctState !== 'reply' && ctState !== 'related';
}

/** Whether a flow was denied only because no rule allows it. Otherwise no further rule helps. */
export function lacksRule(flow: api.Flow): boolean {
  const { type, reason, reasonCode } = flow;
  if (denyingEntry(flow) !== undefined) return false;
  if (![DROP_POLICY_DENIED, DROP_DNS_NAME].includes(reasonCode)) return false;
  if (type !== 'l7' || reason === REASON_PASSED) return true;
  return reason.startsWith(REASON_DENIED) || reason.startsWith(REASON_ENCODED_SLASH);
}

/**
 * Returns what allows a flow for its client (`egress`) or its server. A refused DNS query shows no port, so it gets HTTPS.
 * `select` chooses the labels for a peer that is a container.
 */
export function findAllowance(flow: api.Flow, direction: Direction, select = serviceSelector): Allowance {
  const peer =
    direction === 'egress' ? serverPart(flow, select) : addressedPart(flow, flow.source, 'from', select);
  const { name, others = [] } = peer;
  const attempt = intendedFlow(flow);
  if (isUnwantedSsh(attempt, name)) return { reason: NO_SSH, ruleItems: [], alsoOpens: [] };
  const port = portPart(attempt, name);
  const ruleItems: object[] = peer.fields && port.fields ? [{ ...peer.fields, ...port.fields }] : [];
  if (ruleItems.length > 0 && name !== undefined)
    // A label allows the DNS queries for its names by itself, but a policy file needs an item for them.
    ruleItems.push({
      toPorts: [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchName: name }] } }],
    });
  const alsoOpens = [
    ...others,
    ...openedByAdvisedPort(attempt, name),
    ...openedRequests(attempt, name !== undefined),
  ];
  const reason = peer.reason ?? port.reason;
  if (reason === undefined) return { item: `${peer.text}${port.text}`, ruleItems, alsoOpens };
  return { reason, ruleItems, alsoOpens: ruleItems.length > 0 ? alsoOpens : [] };
}

function openedByAdvisedPort(flow: api.Flow, name: string | undefined): string[] {
  return risksToken(name, flow) ? [] : openedByPort(flow, name);
}

/** Whether a sandbox was denied SSH to GitHub or GitLab. One that the user has allowed gets its entry, for `--learn`. */
function isUnwantedSsh({ verdict, source, destination }: api.Flow, name = ''): boolean {
  return verdict !== 'allowed' && ignoresImports(source.labels) && isForgeSsh(name, destination.port);
}

/** Returns the connection that most likely was to follow a refused lookup. Any other flow is returned as it is. */
export function intendedFlow(flow: api.Flow): api.Flow {
  if (refusedLookup(flow) === undefined) return flow;
  return { ...flow, protocol: 'TCP', destination: { ...flow.destination, port: HTTPS } };
}

/** Whether a text is a DNS name that a rule can contain. */
export function isDnsName(name: string): boolean {
  return DNS_NAME.test(name) && !name.endsWith('.weir');
}

/**
 * Returns the SNI or HTTP host that a client has sent, in lower case. It takes precedence over the address's other
 * names, because a name in a label allows only the requests for that host.
 */
export function askedName({ request, destination }: api.Flow): string | undefined {
  if (request === undefined || request.kind === 'kafka') return undefined;
  const host = request.kind === 'http' && destination.dnsNames?.some(isDnsName) ? request.host : '';
  return (request.serverName || host).toLowerCase().replace(/\.?(:\d+)?$/, '') || undefined;
}

export function addressText(address: string): string {
  return address.includes(':') ? `[${address}]` : address;
}

/**
 * Returns the part for the server of a flow. It prefers a refused DNS name, then a container or host, then the name that
 * the client has sent, then a name that has resolved to the address, and last the address.
 */
function serverPart(flow: api.Flow, select: typeof serviceSelector): Part {
  const { destination } = flow;
  const refused = refusedLookup(flow);
  if (refused !== undefined) {
    if (/\.(in-addr|ip6)\.arpa$/.test(refused))
      return { reason: 'a reverse lookup, which few programs need' };
    if (refused === DOCKER_HOST)
      return { reason: NO_DOCKER_HOST[ignoresImports(flow.source.labels) ? 'run' : 'other'] };
    return dnsNamePart(refused, 'not the name of a site, or of a container on its network');
  }
  // Rules on DNS names apply only to external addresses.
  if (isKnownContainer(destination) || hostEntity(destination))
    return addressedPart(flow, destination, 'to', select);
  const asked = askedName(flow);
  if (asked !== undefined && asked !== addressText(destination.ip)) return askedPart(asked, destination);

  const resolved = asked === undefined ? destination.dnsNames?.find(isDnsName) : undefined;
  return resolved === undefined ? addressedPart(flow, destination, 'to', select) : dnsNamePart(resolved, '');
}

/**
 * Returns the part for an SNI or host. A rule on a name applies only at that name's addresses, so it cannot help a
 * client that sends the name to another server.
 */
function askedPart(name: string, { dnsNames = [] }: api.FlowPeer): Part {
  // A flow with MAX_DNS_NAMES names may have had more, so a missing name proves nothing then.
  const areAllKnown = dnsNames.length > 0 && dnsNames.length < MAX_DNS_NAMES;
  if (isDnsName(name) && areAllKnown && !dnsNames.includes(name))
    return { reason: 'the host has not resolved to the address at which the client asks for it' };
  return dnsNamePart(name, 'the host is not the name of a site');
}

/** Returns the part for a DNS name, or only `reason` if a rule cannot contain that name. */
function dnsNamePart(name: string, reason: string): Part {
  return isDnsName(name) ? { name, text: name, fields: { toFQDNs: [{ matchName: name }] } } : { reason };
}

function isKnownContainer(peer: api.FlowPeer): boolean {
  return peer.containerName !== undefined || isContainer(peer);
}

/**
 * Returns the part for a peer without a DNS name: a host, a container or an address. `prefix` is `from` or `to`, the start
 * of the field's name in a policy file.
 */
function addressedPart(
  flow: api.Flow,
  peer: api.FlowPeer,
  prefix: string,
  select: typeof serviceSelector,
): Part {
  // The address of a hidden client is not its own, and no rule on addresses allows it. `hidden` takes no requests.
  if (peer.hidden && flow.request !== undefined)
    return { text: 'world', fields: { [`${prefix}Entities`]: ['world'] }, others: [OPENED_FOR_HIDDEN] };
  const entity = flow.broadcast ? 'broadcast' : peer.hidden ? 'hidden' : hostEntity(peer);
  if (entity !== undefined)
    return { text: entity, fields: { [`${prefix}Entities`]: [entity] }, others: openedEntity(entity) };
  if (isKnownContainer(peer)) return containerPart(flow, peer, prefix, select);
  return { text: addressText(peer.ip), fields: { [`${prefix}CIDR`]: [peer.ip] } };
}

function containerPart(
  flow: api.Flow,
  peer: api.FlowPeer,
  prefix: string,
  select: typeof serviceSelector,
): Part {
  const selector = select(peer);
  if (selector === undefined) return { reason: 'the container is not known' };
  const [network] = crossesNetworks(flow) ? labelValues(peer.labels, 'weir:network') : [];
  const matchLabels = {
    ...selector,
    ...(network !== undefined && { 'weir:network': network }),
    ...(peer.cluster !== undefined && { 'weir:cluster': peer.cluster }),
  };
  const fields = { [`${prefix}Endpoints`]: [{ matchLabels }] };
  const text = containerText(peer, selector, network);
  const part = { fields, others: openedContainers(selector, text) };
  return text === undefined ? { reason: 'a label cannot name this container', ...part } : { text, ...part };
}

/**
 * Returns the peer of an item that selects a container. `network` is set if the container shares none with the other end of
 * the flow; after the `weir:network=` prefix, a name must be written as `key=value`. A bare name selects the same
 * containers as in Docker's DNS: the container with this name, and the containers of a service with this name.
 */
function containerText(
  peer: api.FlowPeer,
  selector: Record<string, string>,
  network?: string,
): string | undefined {
  const labels = Object.entries(selector);
  const [[key, name]] = labels as [[string, string]];
  const prefix = network === undefined ? '' : `weir:network=${network}+`;
  const isBare = isBareName(name) && !hasPodLabels(peer);
  if (peer.cluster !== undefined) return isBare ? `${prefix}${name}@${peer.cluster}` : undefined;
  if (hasPodLabels(peer)) return prefix + labels.map((label) => label.join('=')).join('+');
  if (isBare && prefix === '') return name;
  return /^[-\w./]+$/.test(name) ? `${prefix}${key}=${name}` : undefined;
}

/** Returns the part for the port and the request of a flow. `name` is set if the peer is written as a DNS name. */
function portPart(flow: api.Flow, name: string | undefined): Part {
  const reason = 'only a rule for all ports allows it';
  if (flow.icmp !== undefined) return { reason, fields: icmpFields(flow.protocol, flow.icmp.type) };
  const [port, protocol] = [flow.destination.port, flow.protocol];
  if (!port) return { reason };
  const isHttps = name !== undefined && port === HTTPS && protocol !== 'SCTP';
  if (isHttps && protocol === 'UDP')
    return { reason: 'QUIC would bypass the SNI check; clients fall back to TCP' };
  const { text, fields, reason: obstacle } = requestPart(flow, name);
  const ofFile = fields && {
    fields: { toPorts: [{ ports: [{ port: String(port), protocol }], ...fields }] },
  };
  if (obstacle !== undefined) return { reason: obstacle, ...ofFile };
  // A port without a protocol would allow UDP too, except with a request or on port 443 of a DNS name.
  const suffix = isHttps || text ? '' : `/${protocol.toLowerCase()}`;
  return { text: `:${port}${suffix}${text}`, ...ofFile };
}

function icmpFields(protocol: string, type: number): object {
  return { icmps: [{ fields: [{ family: protocol === 'ICMPv6' ? 'IPv6' : 'IPv4', type }] }] };
}

/** Returns the fields that keep other sites at the addresses of a name closed, as a label does by itself. */
function nameCheck({ protocol, destination: { port } }: api.Flow, name: string | undefined): object {
  if (name === undefined || protocol !== 'TCP') return {};
  if (port === HTTPS) return { serverNames: [name], otherProtocols: true };
  return port === HTTP ? { rules: { http: [{ host: hostPattern(name) }] } } : {};
}

function requestPart(flow: api.Flow, site: string | undefined): Part {
  const { request, destination } = flow;
  if (risksToken(site, flow)) return READING;
  if (request === undefined) return { text: '', fields: nameCheck(flow, site) };
  if (risksOperations(flow))
    return { reason: 'its operations are not known, and an entry without them would allow all' };
  // Inside TLS, the proxy compares the host with the server name anyway.
  if (request.kind === 'http') return httpPart(request, destination.port === HTTPS ? undefined : site);
  if (request.kind === 'kafka') return kafkaPart(request);
  const name = request.serverName.toLowerCase();
  if (!isDnsName(name)) return { reason: 'the handshake has no SNI that a rule could allow' };
  const fields = { serverNames: [name] };
  return site ? { text: '', fields } : { reason: 'only a policy file can allow this SNI', fields };
}

/**
 * Returns the part for an HTTP request. Operations get no `fields`, because only a label can list them, and a rule
 * without them would allow every push, mutation or tool.
 */
function httpPart(request: api.FlowHttp, host: string | undefined): Part {
  const { bodyKind: kind, bodyProblem } = request;
  const line = requestLinePart(request, host);
  if (bodyProblem !== undefined)
    return { reason: `${bodyProblem}; only an entry without operations would allow it` };
  if (kind === undefined || line.text === undefined) return line;
  const words = allowingWords({ kind, operations: advisedOperations(request) });
  // Without a method, an item for MCP also allows the stream and the end of the session.
  const start = kind === 'mcp' ? line.text.replace(' POST ', ' ') : line.text;
  if (words !== undefined) return { text: `${start} ${words.replaceAll(HIDDEN, '*')}` };
  if (kind !== 'git') return { reason: 'the body has no field that a rule could name' };
  return { reason: `git names no branch before a large push: allow${line.text} push BRANCH for this site` };
}

function requestLinePart(request: api.FlowHttp, host: string | undefined): Part {
  const { method, path: target } = request;
  if (method === 'CONNECT' || !LABEL_METHODS.includes(method))
    return { reason: 'a rule cannot name this method' };
  const bare = target.replace(/\?.*/s, '');
  if (!PATH.test(bare) || ODD_PATH.test(bare) || target.includes('#'))
    return { reason: 'the path is too long or unusual for an exact rule' };
  const path = requestPattern(request).pattern;
  // A label allows any query, but a policy file allows only the queries that its pattern matches.
  const withQuery = bare === target ? path : String.raw`${path}(\?.*)?`;
  const rule = { method, path: withQuery, ...(host !== undefined && { host: hostPattern(host) }) };
  return { text: ` ${method} ${path}`, fields: { rules: { http: [rule] } } };
}

function kafkaPart({ apiKey, topics }: api.FlowKafka): Part {
  const reason = 'no label allows this Kafka request';
  if (!topics.every((topic) => TOPIC.test(topic)) || !/^[a-z]+$/.test(apiKey)) return { reason };
  const role = new Map([
    ['produce', 'produce'],
    ['fetch', 'consume'],
  ]).get(apiKey);
  const kind = role === undefined ? { apiKey } : { role };
  const kafka = topics.length === 0 ? [kind] : topics.map((topic) => ({ ...kind, topic }));
  const fields = { rules: { kafka } };
  return role === undefined ? { reason, fields } : { text: ` ${role} ${topics.join('|')}`.trimEnd(), fields };
}
