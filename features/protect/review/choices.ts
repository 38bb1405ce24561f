/**
 * Finds the lines that allow or deny an entry of `weir review`. A connection has up to two "sides" with rules: the client's
 * egress and the server's ingress. A side that `weir protect` manages gets `allow`. One that has its own rules gets `extend`,
 * and only if it denies the connection, because a further allow would lift its rules on requests. This file chooses
 * the sides and their peers. The entry, and what else it opens, come from policy/advice.
 *
 * For example, the protected `web` is denied at `cache:6379`, which has the label `weir.ingress=api:6379`. Allowing adds
 * `allow cache@shop:6379/tcp` for web, and `extend web@shop:6379/tcp` for cache as long as its label has this value.
 */
import { type api, DROP_HOST_POLICY_DENIED, parseCidr } from '../../../base/core/index.ts';
import { isWritable, type Named, namedBy } from '../../../observe/index.ts';
// past the index: see sighting.ts
import { addressText, isDnsName } from '../../../policy/advice/allowance.ts';
import {
  adviseConnection,
  adviseRequest,
  connectionEntry,
  type ListAdvice,
  type ListTarget,
} from '../../../policy/advice/list-entry.ts';
import { hostEntity, isContainer, refusedLookup, refusedName } from '../../../policy/advice/peers.ts';
import {
  type Direction,
  labelValues,
  splitItem,
  type TracePort,
  type TraceQuery,
} from '../../../policy/index.ts';
import { exactPeer } from '../../suggest/index.ts';
import {
  ALL_LOOKUPS,
  ANY_NAME,
  BROADCAST,
  covers,
  INTERNET,
  isDnsEntry,
  isUnchecked,
  isWide,
} from '../entries.ts';
import { labelsWithName, type PolicyView } from '../policy-view.ts';
import {
  containerState,
  DIRECTIONS,
  findScope,
  hasPlainName,
  isProtectable,
  type Line,
  type Member,
  type Scope,
} from '../protection.ts';
import { labelKey } from '../subjects.ts';
import {
  containerAt,
  hasOtherName,
  isMetadata,
  isToInternet,
  LOOKUP,
  memberAt,
  OTHERS,
  type Sighting,
  WORLD,
} from './sighting.ts';

export interface Choices {
  /** It is empty if the entry cannot be allowed. `note` then says why. */
  allow: Line[];
  deny: Line[];
  note?: string;
}

type OfFlow = Sighting & { flow: api.Flow };

interface Side extends Omit<Line, 'action'>, ListAdvice {
  target: ListTarget;
  labels: readonly string[];
  /** It is `off` too if other rules decide. */
  state: Scope['state'];
}

const ALL_PORTS = 'a refused lookup shows no port, so allowing opens all ports of this name';

const hasFlow = (sighting: Sighting): sighting is OfFlow => sighting.flow !== undefined;
const lineFor = ({ selector, direction, entry }: Side, action: Line['action']): Line => ({
  selector,
  direction,
  action,
  entry,
});

const isRefusedByServer = ({ dnsName, direction }: api.Flow): boolean =>
  dnsName !== undefined && direction === 'ingress';

function listSides(view: PolicyView, sighting: OfFlow): Side[] {
  const { source, destination } = sighting.flow;
  const [client, server] = [
    containerAt(source),
    refusedLookup(sighting.flow) ? undefined : containerAt(destination),
  ];
  const side = (direction: Direction, peer: api.FlowPeer, own?: Named, other?: Named): Side[] => {
    if (own === undefined || !isProtectable(own)) return [];
    const text = peerText(view, sighting, direction, [own, other]);
    const state = containerState(view.protection, own);
    const isManaged = state !== 'off' && !view.hasOwnRules(memberAt(peer), direction);
    const anyName = isManaged && isDnsName(text) && hasOtherName(sighting.flow) ? ANY_NAME : '';
    const skipsName = isDnsName(sighting.server) && (anyName !== '' || text !== sighting.server);
    const target = {
      peer: text,
      port: portOf(sighting),
      ...(skipsName && { uncheckedName: sighting.server }),
    };
    const { entry, alsoOpens } = adviseConnection(sighting.flow, target);
    const line = { selector: own.selector, direction, entry: entry + anyName };
    return [{ ...line, target, alsoOpens, labels: peer.labels, state: isManaged ? state : 'off' }];
  };
  // If a DNS server refuses a query, the client may ask for that name already, and needs no more.
  return [
    ...side('egress', source, isRefusedByServer(sighting.flow) ? undefined : client, server),
    ...side('ingress', destination, server, client),
  ];
}

/** In a trial, the connection that follows a lookup passes, and shows its port in an entry of its own. */
function portOf({ port, kind }: Sighting): string {
  if (port !== LOOKUP) return port;
  return kind === 'trial' ? '53/udp' : '';
}

function withPort(peer: string, sighting: Sighting): string {
  return connectionEntry({ peer, port: portOf(sighting) });
}

function peerText(
  view: PolicyView,
  { client, server, flow }: OfFlow,
  direction: Direction,
  [own, other]: [Named, Named | undefined],
): string {
  if (flow.broadcast) return BROADCAST;
  if (other !== undefined) return exactPeer(other, own);
  if (direction === 'ingress') return client;
  const hasNoNames = view
    .list(own.selector, 'egress')
    .some(({ entry }) => [ALL_LOOKUPS, INTERNET].includes(entry));
  const { ip } = flow.destination;
  return hasNoNames && ip !== '' && isDnsName(server) && !refusedLookup(flow) ? addressText(ip) : server;
}

function pathOf({ source, broadcast }: api.Flow): Pick<TraceQuery, 'client' | 'isCopy'> {
  return { ...(source.hidden && { client: 'hidden' }), ...(broadcast && { isCopy: true }) };
}

function toQuery({ flow, server, kind }: OfFlow): TraceQuery {
  const labelsOf = (peer: api.FlowPeer, names: string[]): string[] => {
    if (isContainer(peer)) return labelsWithName(memberAt(peer));
    const host = peer.hidden ? WORLD : hostEntity(peer);
    if (host !== undefined) return [`reserved:${host}`];
    // A trace to a name has no address.
    return peer.ip === '' ? names : [...names, `cidr:${parseCidr(peer.ip).text}`];
  };
  const [source, { request }] = [labelsOf(flow.source, []), flow];
  // A connection passes if a rule has any name of its address.
  const names = new Set(
    [server, ...(kind === 'trial' ? (flow.destination.dnsNames ?? []) : [])].filter(isDnsName),
  );
  const protocol = flow.protocol.replace('v4', '') as TracePort['protocol'];
  return {
    source,
    ...pathOf(flow),
    destination: labelsOf(
      flow.destination,
      Array.from(names, (name) => `fqdn:${name}`),
    ),
    dports: /^\d/.test(protocol) ? [] : [{ port: flow.icmp?.type ?? flow.destination.port ?? 0, protocol }],
    ...(request?.kind === 'http' && { request: { ...request, headers: [] } }),
    ...(request?.kind === 'tls' && { request }),
  };
}

/** Returns why a side denies the connection of a sighting; undefined if it does not. */
export function denialBy(view: PolicyView, sighting: Sighting, side: Direction): string | undefined {
  if (!hasFlow(sighting) || (side === 'egress' && isRefusedByServer(sighting.flow))) return undefined;
  const name = refusedLookup(sighting.flow);
  if (name !== undefined)
    return side === 'ingress' || mayLookUp(view, sighting.flow.source, name)
      ? undefined
      : `no rule allows the lookup of ${name}`;
  const { verdict, reason } = view.trace(toQuery(sighting), side);
  return verdict === 'denied' ? reason : undefined;
}

/** A list without names allows every lookup at the DNS servers that it has. */
function mayLookUp(view: PolicyView, client: api.FlowPeer, name: string): boolean {
  const list = view
    .list(containerAt(client)?.selector ?? {}, 'egress')
    .filter(({ action }) => action === 'allow');
  const hasServer =
    list.some(({ entry }) => /:53(\/udp)?$/.test(entry)) && !list.some(({ entry }) => isDnsEntry(entry));
  const member = memberAt(client);
  return (hasServer && !view.hasOwnRules(member, 'egress')) || view.mayResolve(labelsWithName(member), name);
}

function hasInternet(view: PolicyView, sighting: OfFlow): boolean {
  const list = view.list(containerAt(sighting.flow.source)?.selector ?? {}, 'egress');
  const entries = [INTERNET, withPort(INTERNET, sighting)];
  return (
    isToInternet(sighting.flow) &&
    list.some(({ action, entry }) => action === 'allow' && entries.includes(entry))
  );
}

/** Whether a container is of a service that learns because its enforced project did not have it. */
export function isNewcomer(view: PolicyView, member: Member): boolean {
  const named = namedBy(member.name, member.labels);
  if (!isProtectable(named) || findScope(view.protection.scopes, named.selector)?.isNew !== true)
    return false;
  return DIRECTIONS.some((direction) => !view.hasOwnRules(member, direction));
}

function isListed(view: PolicyView, { selector, direction, entry }: Side): boolean {
  return view
    .list(selector, direction)
    .some(
      (line) =>
        line.entry === entry ||
        (line.action === 'allow' &&
          line.until === undefined &&
          isWide(line.entry) &&
          covers(line.entry, entry)),
    );
}

/** Returns the sides of a sighting whose rules `weir protect` keeps. */
export function protectedSides(view: PolicyView, sighting: OfFlow): Direction[] {
  return listSides(view, sighting).flatMap(({ state, direction }) => (state === 'off' ? [] : direction));
}

/** Returns the line with which the user has denied a sighting: in its own entry, or in one that includes it. */
export function findDenial(view: PolicyView, sighting: OfFlow): Line | undefined {
  const own = view.protection.lines.find(
    ({ action, decision }) => decision === sighting.id && (action === 'deny' || action === 'ignore'),
  );
  const including = listSides(view, sighting).flatMap(({ selector, direction, entry, state }) =>
    view
      .list(selector, direction)
      .filter(
        (line) =>
          state !== 'off' && line.action === 'deny' && (line.entry === entry || covers(line.entry, entry)),
      ),
  );
  return own ?? including[0];
}

/** Whether a sighting still waits for a decision under these rules. */
export function isUndecided(view: PolicyView, sighting: Sighting): boolean {
  if (view.dismissed.has(sighting.id)) return false;
  if (!hasFlow(sighting)) return isNewcomer(view, sighting.newcomer!);
  const { kind, flow } = sighting;
  if (kind === 'blocked') return true;
  if (kind !== 'new')
    return (
      flow.reasonCode === DROP_HOST_POLICY_DENIED ||
      flow.direction === 'unknown' ||
      denialBy(view, sighting, flow.direction) !== undefined
    );
  return (
    !hasInternet(view, sighting) &&
    listSides(view, sighting).some((side) => side.state === 'learning' && !isListed(view, side))
  );
}

/** Returns why no line can describe a sighting; undefined if one can. */
function findObstacle({ flow, kind, server, port }: OfFlow): string | undefined {
  if (kind === 'blocked')
    return isMetadata(flow)
      ? 'a deny rule closes the metadata service, see `weir help isolation#cloud-metadata`; denying only hides this entry'
      : 'no rule overrides a block list; `weir block check SERVER` names it, and denying only hides this entry';
  if (server === OTHERS)
    return 'past the limit of open entries, the others are folded into this one; decide some to see more';
  if (flow.reasonCode === DROP_HOST_POLICY_DENIED)
    return 'the host firewall denies it; `weir firewall set` opens a port';
  if (port.includes(' ')) return 'only a label or a policy file can allow this protocol';
  const containers = [flow.source, flow.destination].flatMap((peer) => containerAt(peer) ?? []);
  return containers.every((each) => hasPlainName(each) && isWritable(each))
    ? undefined
    : 'no rule can name this container';
}

export function findChoices(view: PolicyView, sighting: Sighting): Choices {
  const entry = `${sighting.client} -> ${withPort(sighting.server, sighting)}`.replaceAll(/[#\p{C}]/gu, '?');
  const ignore: Line[] = [{ selector: {}, direction: 'ingress', action: 'ignore', entry }];
  if (!hasFlow(sighting)) {
    const note = `it learns, and its project accepts it, so there is nothing to allow; denying only hides this entry, and \`weir protect ${sighting.client} --enforce\` or \`weir cut\` restricts it`;
    return { allow: [], deny: ignore, note };
  }
  const obstacle = findObstacle(sighting);
  if (obstacle !== undefined) return { allow: [], deny: ignore, note: obstacle };
  const sides = listSides(view, sighting);
  const managed = sides.filter(({ state }) => state !== 'off');
  if (sighting.isFolded) return foldedChoices(managed[0], ignore);
  const denying = sides.filter(
    ({ state, direction }) =>
      state === 'off' &&
      sighting.kind === 'denied' &&
      (direction === sighting.flow.direction || denialBy(view, sighting, direction)),
  );
  const open = managed.filter((side) => !isListed(view, side));
  // A denied request says nothing about the other requests on its port.
  const deny =
    open.length === 0 || (sighting.flow.request && denying.length > 0)
      ? ignore
      : open.flatMap((side) => denialLines(side, sighting));
  const { allow, note } = allowLines(open, denying, sighting.flow);
  return { allow, deny, ...(note && { note }) };
}

/** Describes what these entries allow, as far as client, server and port do not show it. */
function widthNote(advised: readonly ListAdvice[]): string {
  const request = advised
    .filter(({ entry }) => !isUnchecked(entry))
    .map(({ entry }) => splitItem(entry).request)
    .find(Boolean);
  const others = [...new Set(advised.flatMap(({ alsoOpens }) => alsoOpens))];
  const cause = advised.some(({ entry }) => isUnchecked(entry))
    ? 'it sends another server name or none, so '
    : '';
  const parts = [
    request && `adds only ${request}`,
    others.length > 0 && `also opens ${others.join(', and ')}`,
  ].filter(Boolean);
  return parts.length === 0 ? '' : `${cause}allowing ${parts.join(', and ')}`;
}

function foldedChoices(side: Side | undefined, ignore: Line[]): Choices {
  const note =
    'it has too many open entries, so its further public servers are folded into this one; denying only hides it';
  if (side === undefined) return { allow: [], deny: ignore, note };
  return {
    allow: [lineFor(side, 'allow')],
    deny: [lineFor(side, 'ignore')],
    note,
  };
}

/** A ping has no name in it, so it is denied by its address. */
function denialLines(side: Side, sighting: OfFlow): Line[] {
  // The entry of a broadcast is about one end, and the other one may get those of further containers.
  if (sighting.flow.broadcast && side.direction !== sighting.flow.direction) return [];
  if (isUnchecked(side.entry)) return [lineFor(side, 'ignore')];
  if (sighting.port !== 'icmp' || !isDnsEntry(side.entry)) return [lineFor(side, 'deny')];
  return [lineFor({ ...side, entry: withPort(addressText(sighting.flow.destination.ip), sighting) }, 'deny')];
}

function allowLines(
  managed: readonly Side[],
  denying: readonly Side[],
  flow: api.Flow,
): Omit<Choices, 'deny'> {
  const allow = managed.map((side) => lineFor(side, 'allow'));
  const advised: ListAdvice[] = [...managed];
  for (const side of denying) {
    const advice = adviseRequest(flow, side.direction, side.target);
    if ('reason' in advice) return { allow: [], note: advice.reason };
    const [label] = labelValues(side.labels, labelKey(side.direction));
    const selector = { ...side.selector, ...(label !== undefined && { [labelKey(side.direction)]: label }) };
    allow.push(lineFor({ ...side, selector, entry: advice.entry }, 'extend'));
    advised.push(advice);
  }
  const opensAll = refusedLookup(flow) !== undefined && allow.some(({ entry }) => !entry.includes(':'));
  return allow.length > 0
    ? { allow, note: opensAll ? ALL_PORTS : refusedName(flow) ? '' : widthNote(advised) }
    : { allow, note: 'no further rule would help; `weir observe --verdict DROPPED` has the reason' };
}
