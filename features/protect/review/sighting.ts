/**
 * Names what `weir review` lists. A "sighting" stands for all flows with the same client, server and port, such as
 * `shop/web -> api.example 443/tcp`. It keeps the first of these flows, from which choices.ts derives the rules.
 */
import { createHash } from 'node:crypto';
import {
  type api,
  DROP_BLOCKED,
  DROP_BLOCKED_DOMAIN,
  DROP_HOST_POLICY_DENIED,
  DROP_POLICY_DENY,
} from '../../../base/core/index.ts';
import { type FlowKind, type Named, namedBy, privateRangeAround } from '../../../observe/index.ts';
// past the index: it does not export the advice, which the page imports directly too
import { addressText, askedName, isAttempt, isDnsName, lacksRule } from '../../../policy/advice/allowance.ts';
import { hostEntity, isContainer, refusedLookup } from '../../../policy/advice/peers.ts';
import { METADATA } from '../../../policy/index.ts';
import { BROADCAST, HIDDEN, INTERNET, isInInternet } from '../entries.ts';
import { type Member, selectorName } from '../protection.ts';

export interface Sighting extends Pick<api.ReviewEntry, 'id' | 'kind' | 'client' | 'server' | 'port'> {
  flow?: api.Flow;
  /** In place of a flow: a container of a service that its enforced project did not have. */
  newcomer?: Member;
  /** Set if it stands for all further sightings past a limit. */
  isFolded?: true;
}

export const WORLD = 'world';
export const OTHERS = '(others)';
export const NEW_SERVICE = '(new service)';
/** Stands in place of the port, which a lookup does not show. */
export const LOOKUP = 'lookup';
const DNS_PORT = 53;
const METADATA_ADDRESSES = new Set(METADATA.map((cidr) => cidr.replace(/\/.*/, '')));
const METADATA_NAME = 'metadata.google.internal';
const BLOCK_REASONS = new Set([DROP_BLOCKED, DROP_BLOCKED_DOMAIN]);
const ECHO_TYPES = new Set([8, 128]);

export const memberAt = ({ containerName = '', labels }: api.FlowPeer): Member => ({
  name: containerName,
  labels,
});

export function containerAt(peer: api.FlowPeer): Named | undefined {
  return isContainer(peer) ? namedBy(peer.containerName ?? '', peer.labels) : undefined;
}

/** Returns whether a flow can be a denial or a new connection for the review. It runs for each flow, so it is short. */
export function sightingKind(flow: FlowKind): Sighting['kind'] | undefined {
  const { verdict, type } = flow;
  if (!isAttempt(flow)) return undefined;
  if (BLOCK_REASONS.has(flow.reasonCode) || (flow.reasonCode === DROP_POLICY_DENY && isMetadata(flow)))
    return 'blocked';
  if (verdict === 'dropped' || verdict === 'denied') return 'denied';
  return type === 'policy-verdict' && verdict === 'allowed' ? 'new' : undefined;
}

/** Whether a flow is for a cloud's metadata service. Some clouds also have their DNS server at its address. */
export function isMetadata({ destination: { ip, port }, dnsName }: FlowKind): boolean {
  return dnsName === METADATA_NAME || (port !== DNS_PORT && METADATA_ADDRESSES.has(ip));
}

/** Whether a flow needs no decision, or gets it elsewhere. */
function isSettled(flow: api.Flow, kind: Sighting['kind']): boolean {
  const { source, destination } = flow;
  // A sandbox has its own report, and a container without known labels has no rules yet.
  const labels = [...source.labels, ...destination.labels];
  if (source.labels.includes('weir:only-labels=true') || labels.includes('reserved:init')) return true;
  if (kind === 'blocked') return !isContainer(source);
  if (kind === 'new') {
    const isOfOtherHost =
      isContainer(source) && source.endpointId === undefined && source.cluster === undefined;
    return isOfOtherHost || (destination.port === DNS_PORT && !isContainer(destination));
  }
  return (
    (kind === 'denied' && flow.reasonCode !== DROP_HOST_POLICY_DENIED && !lacksRule(flow)) || isStray(flow)
  );
}

function isStray(flow: api.Flow): boolean {
  const name = refusedLookup(flow);
  return name !== undefined && isStrayLookup(name, flow.searchDomain);
}

/** Whether a resolver has asked by itself: in reverse, for a stopped container, for the SRV record of a site, as apt does, or with a search domain after a full name. */
function isStrayLookup(name: string, searchDomain: string | undefined): boolean {
  if (!isDnsName(name) || /^_https?\._tcp\.|\.(in-addr|ip6)\.arpa$/.test(name)) return true;
  return searchDomain !== undefined && name.slice(0, -searchDomain.length - 1).includes('.');
}

function withId(sighting: Omit<Sighting, 'id'>, detail = ''): Sighting {
  const key = [sighting.client, sighting.server, sighting.port, detail].join('\n');
  return { ...sighting, id: createHash('sha256').update(key).digest('hex').slice(0, 10) };
}

export function toSighting(flow: api.Flow, kind: Sighting['kind']): Sighting | undefined {
  return isSettled(flow, kind) ? undefined : nameSighting(flow, kind);
}

/** Returns the sighting of a flow, also if the review would not list it. */
export function nameSighting(flow: api.Flow, kind: Sighting['kind']): Sighting {
  const inside = insideName(flow.source);
  if (inside === undefined && flow.reasonCode === DROP_HOST_POLICY_DENIED)
    return withId({ kind, flow, client: WORLD, server: 'host', port: '' });
  const client = inside ?? outsideClient(flow);
  if (kind === 'blocked') return withId({ kind, flow, client, ...blockedEnds(flow) }, kind);
  if (flow.broadcast) return withId({ kind, flow, ...broadcastEnds(flow, client), port: portText(flow) });
  const name = refusedLookup(flow);
  if (name !== undefined) return withId({ kind, flow, client, server: name, port: LOOKUP });
  const server = insideName(flow.destination) ?? outsideName(flow);
  const detail = hasOtherName(flow) && isDnsName(server) ? 'other name' : '';
  return withId({ kind, flow, client, server, port: portText(flow) }, detail);
}

function blockedEnds(flow: api.Flow): Pick<Sighting, 'server' | 'port'> {
  if (flow.dnsName === undefined) return { server: addressText(flow.destination.ip), port: portText(flow) };
  return { server: isDnsName(flow.dnsName) ? flow.dnsName : OTHERS, port: LOOKUP };
}

/** A sender has one entry for all its neighbours, and a receiver one for all senders. */
function broadcastEnds(flow: api.Flow, client: string): Pick<Sighting, 'client' | 'server'> {
  return flow.direction === 'egress'
    ? { client, server: BROADCAST }
    : { client: BROADCAST, server: insideName(flow.destination) ?? OTHERS };
}

/**
 * A client of the LAN gets its own entry, so that allowing it does not open the port to the world. No rule on an
 * address admits a client that Docker hides, and only `world` has rules on its requests.
 */
function outsideClient({ source: { ip, hidden }, request }: api.Flow): string {
  if (hidden) return request === undefined ? HIDDEN : WORLD;
  return privateRangeAround(ip)?.replace(/^(.*:.*)\//, '[$1]/') ?? WORLD;
}

/** Returns the name of a container or a host. A container whose name could mean something else is marked. */
function insideName(peer: api.FlowPeer): string | undefined {
  const named = containerAt(peer);
  if (named === undefined) return hostEntity(peer);
  const name = named.subject === '' ? peer.ip : selectorName(named.selector);
  if (named.cluster !== undefined) return `${name}@${named.cluster}`;
  return /^(world|host|remote-node|internet|hidden|broadcast|[^/]*\.[^/]*)$/.test(name) ? `/${name}` : name;
}

/** Whether a client sends a name that it has not resolved to the server's address, or none, as nginx does by default. */
export function hasOtherName(flow: api.Flow): boolean {
  const { request, destination } = flow;
  if (request === undefined || request.kind === 'kafka' || insideName(destination) !== undefined)
    return false;
  return !(destination.dnsNames ?? []).includes(askedName(flow) ?? '');
}

function outsideName(flow: api.Flow): string {
  const { dnsNames = [], ip } = flow.destination;
  return [hasOtherName(flow) ? '' : (askedName(flow) ?? ''), ...dnsNames].find(isDnsName) ?? addressText(ip);
}

function portText({ protocol, icmp, destination: { port } }: api.Flow): string {
  if (icmp !== undefined) return ECHO_TYPES.has(icmp.type) ? 'icmp' : `icmp type ${icmp.type}`;
  return port ? `${port}/${protocol.toLowerCase()}` : `protocol ${protocol}`;
}

export function isToInternet(flow: api.Flow): boolean {
  return (
    refusedLookup(flow) !== undefined ||
    (insideName(flow.destination) === undefined && isInInternet(flow.destination.ip))
  );
}

export function newcomerSighting(newcomer: Member): Sighting {
  const client = selectorName(namedBy(newcomer.name, newcomer.labels).selector);
  return withId({ kind: 'new', newcomer, client, server: NEW_SERVICE, port: '' });
}

/** Returns the sighting for all further ones of this client, or of all clients. */
export function fold(sighting: Sighting, clients: 'this' | 'all'): Sighting {
  const isPublic = clients === 'this' && sighting.flow !== undefined && isToInternet(sighting.flow);
  const ends = { client: clients === 'all' ? OTHERS : sighting.client, server: isPublic ? INTERNET : OTHERS };
  return withId({ ...sighting, ...ends, port: '', isFolded: true }, sighting.kind);
}
