/** Describes the least that allows a flow, as an item of a label and as items of a rule. */
import type { api } from '../../base/core/index.ts';
import { hostEntity, isContainer, isPod, refusedName, selectorOf, siteOf, valuesOf } from './party.ts';

export type Direction = 'ingress' | 'egress';

export interface Allowance {
  /** Undefined if a label cannot say it. */
  item: string | undefined;
  items: object[];
}

/** A part of an item in both forms. */
interface Part {
  text: string | undefined;
  fields: object;
}

/** Containers choose names and paths, so nothing that a label would read as a pattern or as another item may pass. */
const SITE = /^([-a-z0-9_]{1,63}\.)+[a-z][-a-z0-9]{0,62}$/;
const SIMPLE_NAME = /^(?!(\d+|world|host|remote-node|cluster|all|none)$)[a-z0-9][-\w]*$/;
const METHOD = /^(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)$/;
const PATH = /^\/[!-~]{0,400}$/;
/** No pattern matches a path with a dot segment or a broken escape. */
const ODD_PATH = /\/(\.|%2e){1,2}(\/|;|%2f|$)|%(?![\da-f]{2})/i;
const TOPIC = /^[-\w.]{1,249}$/;
const HTTPS = 443;

const networksOf = ({ labels }: api.FlowPeer): string[] => valuesOf(labels, 'weir:network');

/** Whether both ends are containers, and share no network. */
export function crossesNetworks({ source, destination }: api.Flow): boolean {
  const [from, to] = [networksOf(source), networksOf(destination)];
  return from.length > 0 && to.length > 0 && !from.some((each) => to.includes(each));
}

function containerPart(flow: api.Flow, peer: api.FlowPeer, prefix: string): Part | undefined {
  const selector = selectorOf(peer);
  if (selector === undefined) return undefined;
  const [[key, name]] = Object.entries(selector) as [[string, string]];
  if (peer.cluster !== undefined) {
    const network = crossesNetworks(flow) ? { 'weir:network': networksOf(peer)[0] } : {};
    const matchLabels = { ...selector, ...network, 'weir:cluster': peer.cluster };
    const isSimple = SIMPLE_NAME.test(name) && !isPod(peer) && !crossesNetworks(flow);
    return {
      text: isSimple ? `${name}@${peer.cluster}` : undefined,
      fields: { [`${prefix}Endpoints`]: [{ matchLabels }] },
    };
  }
  if (crossesNetworks(flow)) {
    const matchLabels = { ...selector, 'weir:network': networksOf(peer)[0] };
    return { text: undefined, fields: { [`${prefix}Endpoints`]: [{ matchLabels }] } };
  }
  if (isPod(peer)) {
    const text = Object.entries(selector)
      .map((label) => label.join('='))
      .join('+');
    return { text, fields: { [`${prefix}Endpoints`]: [{ matchLabels: selector }] } };
  }
  const text = SIMPLE_NAME.test(name) ? name : `${key}=${name}`;
  return {
    text: /^[-\w.]+$/.test(name) ? text : undefined,
    fields: { [`${prefix}Endpoints`]: [{ matchLabels: selector }] },
  };
}

const isSite = (name: string | undefined): name is string =>
  name !== undefined && SITE.test(name) && !name.endsWith('.weir');

/** A name in a label allows only the requests for that host, whatever other names its address has. */
function hostOf({ request, destination }: api.Flow): string | undefined {
  if (request?.kind !== 'http' || request.serverName !== undefined || !destination.dnsNames?.length)
    return undefined;
  return request.host.toLowerCase().replace(/\.?(:\d+)?$/, '') || undefined;
}

function peerPart(flow: api.Flow, direction: Direction): Part | undefined {
  const [peer, prefix] = direction === 'egress' ? [flow.destination, 'to'] : [flow.source, 'from'];
  const site = direction === 'egress' ? (hostOf(flow) ?? siteOf(flow)) : undefined;
  const named = isSite(site) ? { text: site, fields: { toFQDNs: [{ matchName: site }] } } : undefined;
  if (refusedName(flow) !== undefined) return named;
  const entity = hostEntity(peer);
  if (entity !== undefined) return { text: entity, fields: { [`${prefix}Entities`]: [entity] } };
  if (isContainer(peer)) return containerPart(flow, peer, prefix);
  const text = peer.ip.includes(':') ? `[${peer.ip}]` : peer.ip;
  return named ?? { text, fields: { [`${prefix}CIDR`]: [peer.ip] } };
}

function httpPart({ method, path: target }: api.FlowHttp): Part | undefined {
  const [bare = ''] = target.split('?');
  if (!METHOD.test(method) || !PATH.test(bare) || ODD_PATH.test(bare)) return undefined;
  const path = bare.replace(/[\\^$.*+?()[\]{}|,]/g, '\\$&') + (bare === target ? '' : String.raw`(\?.*)?`);
  return { text: ` ${method} ${path}`, fields: { rules: { http: [{ method, path }] } } };
}

function kafkaPart({ apiKey, topics }: api.FlowKafka): Part | undefined {
  if (!topics.every((topic) => TOPIC.test(topic)) || !/^[a-z]+$/.test(apiKey)) return undefined;
  const role = { produce: 'produce', fetch: 'consume' }[apiKey];
  const kind = role === undefined ? { apiKey } : { role };
  const kafka = topics.length === 0 ? [kind] : topics.map((topic) => ({ ...kind, topic }));
  return { text: role && ` ${role} ${topics.join('|')}`.trimEnd(), fields: { rules: { kafka } } };
}

function requestPart({ request, destination }: api.Flow): Part | undefined {
  if (request === undefined) return { text: '', fields: {} };
  if (request.kind === 'http') return httpPart(request);
  if (request.kind === 'kafka') return kafkaPart(request);
  if (!isSite(request.serverName)) return undefined;
  return { text: isContainer(destination) ? undefined : '', fields: { serverNames: [request.serverName] } };
}

function portPart(flow: api.Flow): Part | undefined {
  if (flow.icmp !== undefined) {
    const family = flow.protocol === 'ICMPv6' ? 'IPv6' : 'IPv4';
    return { text: undefined, fields: { icmps: [{ fields: [{ family, type: flow.icmp.type }] }] } };
  }
  const [port, protocol] =
    refusedName(flow) === undefined ? [flow.destination.port, flow.protocol] : [HTTPS, 'TCP'];
  const request = requestPart(flow);
  if (!port || request === undefined) return undefined;
  const suffix = protocol === 'TCP' ? '' : `/${protocol.toLowerCase()}`;
  return {
    text: request.text === undefined ? undefined : `:${port}${suffix}${request.text}`,
    fields: { toPorts: [{ ports: [{ port: String(port), protocol }], ...request.fields }] },
  };
}

/** Returns undefined if no narrow rule matches the flow. For a refused DNS query, it allows HTTPS to the name. */
export function allowanceOf(flow: api.Flow, direction: Direction): Allowance | undefined {
  const [peer, port] = [peerPart(flow, direction), portPart(flow)];
  if (peer === undefined || port === undefined) return undefined;
  const items: object[] = [{ ...peer.fields, ...port.fields }];
  if ('toFQDNs' in peer.fields)
    items.push({
      toPorts: [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: peer.fields.toFQDNs } }],
    });
  return {
    item: peer.text === undefined || port.text === undefined ? undefined : peer.text + port.text,
    items,
  };
}
