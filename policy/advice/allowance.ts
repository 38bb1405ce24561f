/**
 * Answers "which rule would allow this flow?" with the narrowest one. A container chooses the names and paths in its
 * flows, so no text of it may become a pattern or another item.
 */
// past the index: see peers.ts
import { DROP_DNS_NAME, DROP_POLICY_DENIED } from '../../base/core/drop-reasons.ts';
import type { api } from '../../base/core/index.ts';
import type { Direction } from '../resolve/entry.ts';
import {
  crossesNetworks,
  hasPodLabels,
  hostEntity,
  isBareName,
  isContainer,
  labelValues,
  refusedName,
  serviceSelector,
} from './peers.ts';

/** What allows a flow. At least one of `item` and `reason` is set. */
export interface Allowance {
  /** An item of `weir.ingress` or `weir.egress`. */
  item?: string;
  /** Why no label can allow it. */
  reason?: string;
  /** The same as items of a rule in a file. Empty if no narrow rule matches the flow. */
  ruleItems: object[];
}

/** The peer or the port of an allowance. It has `fields` if a file can say it, and `text` or `reason` for a label. */
interface Part {
  text?: string;
  reason?: string;
  fields?: object;
}

/** The methods that an item of a label can name. */
export const LABEL_METHODS = `GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE QUERY
  PROPFIND PROPPATCH MKCOL COPY MOVE LOCK UNLOCK REPORT`.split(/\s+/);

/** The most names that a flow has for an address. */
export const MAX_DNS_NAMES = 10;

const HTTPS = 443;
const SITE = /^(?=.{1,253}$)([a-z\d_][-a-z\d_]{0,62}\.)+[a-z][-a-z\d]{0,62}$/;
const PATH = /^\/[!-~]{0,199}$/;
/** A dot segment or a broken escape, which no pattern matches. */
const ODD_PATH = /\/(\.|%2e){1,2}(\/|;|%2f|$)|%(?![\da-f]{2})/i;
const TOPIC = /^[-\w.]{1,249}$/;
/** Stands for a credential in the path of a flow. */
const HIDDEN = '[secret]';

/** Returns the entry of `weir.egress-deny` that has denied a flow. */
export function denyingEntry({ ruleLabels }: api.Flow): string | undefined {
  return labelValues(ruleLabels, 'weir:from=weir.egress-deny')[0];
}

/** Whether a flow was denied only because no rule allows it. Otherwise no further rule helps. */
export function lacksRule(flow: api.Flow): boolean {
  const { type, reason, reasonCode } = flow;
  if (denyingEntry(flow) !== undefined) return false;
  if (![DROP_POLICY_DENIED, DROP_DNS_NAME].includes(reasonCode)) return false;
  return type !== 'l7' || /^(L7$|Policy denied|the path has an encoded slash)/.test(reason);
}

/**
 * Returns what allows a flow for its client (`egress`) or its server. A refused DNS query shows no port, so it gets HTTPS.
 * `select` chooses the labels for a peer that is a container.
 */
export function findAllowance(flow: api.Flow, direction: Direction, select = serviceSelector): Allowance {
  const peer =
    direction === 'egress' ? serverPart(flow, select) : addressedPart(flow, flow.source, 'from', select);
  const names = peer.fields !== undefined && 'toFQDNs' in peer.fields ? peer.fields.toFQDNs : undefined;
  const port = portPart(flow, names !== undefined);
  const ruleItems: object[] = peer.fields && port.fields ? [{ ...peer.fields, ...port.fields }] : [];
  if (ruleItems.length > 0 && names !== undefined)
    ruleItems.push({ toPorts: [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: names } }] });
  const reason = peer.reason ?? port.reason;
  return reason === undefined ? { item: `${peer.text}${port.text}`, ruleItems } : { reason, ruleItems };
}

/** Whether a rule can name a site by this text. */
export function isSite(name: string): boolean {
  return SITE.test(name) && !name.endsWith('.weir');
}

/**
 * Returns the name that a client has asked for in a handshake or request, in lower case. A name in a label allows only the
 * requests for that host, whatever other names its address has.
 */
export function askedName({ request, destination }: api.Flow): string | undefined {
  if (request === undefined || request.kind === 'kafka') return undefined;
  const host = request.kind === 'http' && destination.dnsNames?.some(isSite) ? request.host : '';
  return (request.serverName || host).toLowerCase().replace(/\.?(:\d+)?$/, '') || undefined;
}

export function addressText(address: string): string {
  return address.includes(':') ? `[${address}]` : address;
}

function serverPart(flow: api.Flow, select: typeof serviceSelector): Part {
  const { destination } = flow;
  const refused = refusedName(flow);
  if (refused !== undefined) {
    if (/\.(in-addr|ip6)\.arpa$/.test(refused))
      return { reason: 'a reverse lookup, which few programs need' };
    return sitePart(refused, 'not the name of a site, or of a container on its network');
  }
  // rules on names apply only to outside addresses
  if (isKnownContainer(destination) || hostEntity(destination))
    return addressedPart(flow, destination, 'to', select);
  const asked = askedName(flow);
  if (asked !== undefined && asked !== addressText(destination.ip)) return askedPart(asked, destination);

  const resolved = asked === undefined ? destination.dnsNames?.find(isSite) : undefined;
  return resolved === undefined ? addressedPart(flow, destination, 'to', select) : sitePart(resolved, '');
}

/** A rule on a name applies only at the addresses of that name, so it does not help a client that asks another server. */
function askedPart(name: string, { dnsNames = [] }: api.FlowPeer): Part {
  const areAllKnown = dnsNames.length > 0 && dnsNames.length < MAX_DNS_NAMES;
  if (isSite(name) && areAllKnown && !dnsNames.includes(name))
    return { reason: 'the host has not resolved to the address at which the client asks for it' };
  return sitePart(name, 'the host is not the name of a site');
}

function sitePart(name: string, reason: string): Part {
  return isSite(name) ? { text: name, fields: { toFQDNs: [{ matchName: name }] } } : { reason };
}

function isKnownContainer(peer: api.FlowPeer): boolean {
  return peer.containerName !== undefined || isContainer(peer);
}

/** Returns the part for a peer without a DNS name: a host, a container or an address. */
function addressedPart(
  flow: api.Flow,
  peer: api.FlowPeer,
  prefix: string,
  select: typeof serviceSelector,
): Part {
  const entity = hostEntity(peer);
  if (entity !== undefined) return { text: entity, fields: { [`${prefix}Entities`]: [entity] } };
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
  return text === undefined ? { reason: 'a label cannot name this container', fields } : { text, fields };
}

/**
 * `network` is set for a container that shares none with the subject. After its prefix, a name needs its key. A bare name
 * selects the same containers as in Docker's DNS: the one with this name, and those of such a service.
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

function portPart(flow: api.Flow, isNamed: boolean): Part {
  const reason = 'only a rule for all ports allows it';
  if (flow.icmp !== undefined) return { reason, fields: icmpFields(flow.protocol, flow.icmp.type) };
  const [port, protocol] =
    refusedName(flow) === undefined ? [flow.destination.port, flow.protocol] : [HTTPS, 'TCP'];
  if (!port) return { reason };
  const isHttps = isNamed && port === HTTPS && protocol !== 'SCTP';
  if (isHttps && protocol === 'UDP')
    return { reason: 'QUIC would bypass the SNI check; clients fall back to TCP' };
  const { text, fields, reason: obstacle } = requestPart(flow, isNamed);
  const ofFile = fields && {
    fields: { toPorts: [{ ports: [{ port: String(port), protocol }], ...fields }] },
  };
  if (obstacle !== undefined) return { reason: obstacle, ...ofFile };
  // a port alone is also UDP, except with a request, and 443 of a DNS name
  const suffix = isHttps || text ? '' : `/${protocol.toLowerCase()}`;
  return { text: `:${port}${suffix}${text}`, ...ofFile };
}

function icmpFields(protocol: string, type: number): object {
  return { icmps: [{ fields: [{ family: protocol === 'ICMPv6' ? 'IPv6' : 'IPv4', type }] }] };
}

function requestPart({ request }: api.Flow, isNamed: boolean): Part {
  if (request === undefined) return { text: '', fields: {} };
  if (request.kind === 'http') return httpPart(request);
  if (request.kind === 'kafka') return kafkaPart(request);
  const name = request.serverName.toLowerCase();
  if (!isSite(name)) return { reason: 'the handshake has no SNI that a rule could allow' };
  const fields = { serverNames: [name] };
  return isNamed ? { text: '', fields } : { reason: 'only a policy file can allow this SNI', fields };
}

function httpPart({ method, path: target }: api.FlowHttp): Part {
  if (method === 'CONNECT' || !LABEL_METHODS.includes(method))
    return { reason: 'a rule cannot name this method' };
  const bare = target.replace(/\?.*/s, '');
  if (!PATH.test(bare) || ODD_PATH.test(bare) || target.includes('#'))
    return { reason: 'the path is too long or unusual for an exact rule' };
  const path = bare.split(HIDDEN).map(escapePath).join('[^/?]+');
  // a label allows any query, and a file only one that its pattern matches
  const withQuery = bare === target ? path : String.raw`${path}(\?.*)?`;
  return { text: ` ${method} ${path}`, fields: { rules: { http: [{ method, path: withQuery }] } } };
}

/** Signs with a meaning in patterns, labels, Compose files or shells become `\xHH`. */
function escapePath(text: string): string {
  return text.replace(/[^-\w/~%@:=&]/g, (sign) =>
    '.+'.includes(sign) ? `\\${sign}` : `\\x${sign.charCodeAt(0).toString(16)}`,
  );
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
