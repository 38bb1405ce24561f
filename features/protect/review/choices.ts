/**
 * Finds the lines that allow or deny an entry of `weir review`. A connection has up to two "sides" with rules: the client's
 * egress and the server's ingress. A side that `weir protect` manages gets `allow`. One that has its own rules gets `extend`,
 * and only if it denies the connection, because a further allow would lift its rules on requests.
 *
 * For example, the protected `web` is denied at `cache:6379`, which has the label `weir.ingress=api:6379`. Allowing adds
 * `allow cache@shop:6379/tcp` for web, and `extend web@shop:6379/tcp` for cache as long as its label has this value.
 */
import { type api, DROP_HOST_POLICY_DENIED, parseCidr } from '../../../base/core/index.ts';
import { isWritable, type Named, namedBy } from '../../../observe/index.ts';
// past the index: see sighting.ts
import { addressText, findAllowance, isDnsName } from '../../../policy/advice/allowance.ts';
import { openedByPort, openedRequests } from '../../../policy/advice/also-opens.ts';
import { hostEntity, isContainer } from '../../../policy/advice/peers.ts';
import {
  type Direction,
  labelValues,
  splitItem,
  type TracePort,
  type TraceQuery,
} from '../../../policy/index.ts';
import { exactPeer } from '../../suggest/index.ts';
import { ALL_LOOKUPS, ANY_NAME, INTERNET, isDnsEntry, isUnchecked, NOTHING } from '../entries.ts';
import { labelsWithName, type PolicyView } from '../policy-view.ts';
import {
  containerState,
  DIRECTIONS,
  hasPlainName,
  isProtectable,
  type Line,
  type Member,
  type Scope,
} from '../protection.ts';
import { labelKey } from '../stored-rules.ts';
import {
  containerAt,
  hasOtherName,
  isToInternet,
  memberAt,
  OTHERS,
  refusedLookup,
  type Sighting,
} from './sighting.ts';

export interface Choices {
  /** It is empty if the entry cannot be allowed. `note` then says why. */
  allow: Line[];
  deny: Line[];
  note?: string;
}

type OfFlow = Sighting & { flow: api.Flow };

interface Side extends Omit<Line, 'action'> {
  labels: readonly string[];
  /** It is `off` too if other rules decide. */
  state: Scope['state'];
}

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
    const text = other ? exactPeer(other, own) : outsidePeer(view, sighting, direction, own);
    const state = containerState(view.protection, own);
    const isManaged = state !== 'off' && !view.hasOwnRules(memberAt(peer), direction);
    const entry =
      withPort(text, sighting) +
      (isManaged && isDnsName(text) && hasOtherName(sighting.flow) ? ANY_NAME : '');
    return [
      { selector: own.selector, direction, entry, labels: peer.labels, state: isManaged ? state : 'off' },
    ];
  };
  // If a DNS server refuses a query, the client may ask for that name already, and needs no more.
  return [
    ...side('egress', source, isRefusedByServer(sighting.flow) ? undefined : client, server),
    ...side('ingress', destination, server, client),
  ];
}

function withPort(peer: string, { port }: Sighting): string {
  return port === '' ? peer : `${peer}${port === 'icmp' ? '/' : ':'}${port}`;
}

function outsidePeer(
  view: PolicyView,
  { client, server, flow }: OfFlow,
  direction: Direction,
  own: Named,
): string {
  if (direction === 'ingress') return client;
  const hasNoNames = view.list(own.selector, 'egress').some(({ entry }) => entry === ALL_LOOKUPS);
  return hasNoNames && isDnsName(server) && !refusedLookup(flow) ? addressText(flow.destination.ip) : server;
}

function toQuery({ flow, server }: OfFlow): TraceQuery {
  const labelsOf = (peer: api.FlowPeer, names: string[]): string[] => {
    if (isContainer(peer)) return labelsWithName(memberAt(peer));
    const host = hostEntity(peer);
    return host === undefined ? [...names, `cidr:${parseCidr(peer.ip).text}`] : [`reserved:${host}`];
  };
  const [source, refused, { request }] = [labelsOf(flow.source, []), refusedLookup(flow), flow];
  if (refused !== undefined)
    return { source, destination: [`fqdn:${refused}`], dports: [{ port: 443, protocol: 'TCP' }] };
  const protocol = flow.protocol.replace('v4', '') as TracePort['protocol'];
  return {
    source,
    destination: labelsOf(flow.destination, isDnsName(server) ? [`fqdn:${server}`] : []),
    dports: /^\d/.test(protocol) ? [] : [{ port: flow.icmp?.type ?? flow.destination.port ?? 0, protocol }],
    ...(request?.kind === 'http' && { request: { ...request, headers: [] } }),
    ...(request?.kind === 'tls' && { request }),
  };
}

/** Returns why a side denies the connection of a sighting; undefined if it does not. */
export function denialBy(view: PolicyView, sighting: Sighting, side: Direction): string | undefined {
  if (!hasFlow(sighting) || (side === 'egress' && isRefusedByServer(sighting.flow))) return undefined;
  const { verdict, reason } = view.trace(toQuery(sighting), side);
  return verdict === 'denied' &&
    !(side === 'egress' && hasInternet(view, sighting) && refusedLookup(sighting.flow))
    ? reason
    : undefined;
}

function hasInternet(view: PolicyView, sighting: OfFlow): boolean {
  const list = view.list(containerAt(sighting.flow.source)?.selector ?? {}, 'egress');
  const entries = [INTERNET, withPort(INTERNET, sighting)];
  return (
    isToInternet(sighting.flow) &&
    list.some(({ action, entry }) => action === 'allow' && entries.includes(entry))
  );
}

/** Returns the lines that record a new service of an enforced project; none if the container is not of one. */
export function newcomerLines(view: PolicyView, member: Member): Line[] {
  const named = namedBy(member.name, member.labels);
  const { selector } = named;
  if (containerState(view.protection, named) !== 'enforced') return [];
  if (DIRECTIONS.some((direction) => view.list(selector, direction).length > 0)) return [];
  return DIRECTIONS.filter((direction) => !view.hasOwnRules(member, direction)).map((direction) => ({
    selector,
    direction,
    action: 'allow',
    entry: NOTHING,
  }));
}

/** Whether a sighting still waits for a decision under these rules. */
export function isUndecided(view: PolicyView, sighting: Sighting): boolean {
  if (view.dismissed.has(sighting.id)) return false;
  if (!hasFlow(sighting)) return newcomerLines(view, sighting.newcomer!).length > 0;
  const { kind, flow } = sighting;
  if (kind === 'denied')
    return (
      flow.reasonCode === DROP_HOST_POLICY_DENIED ||
      flow.direction === 'unknown' ||
      denialBy(view, sighting, flow.direction) !== undefined
    );
  const isListed = ({ selector, direction, entry }: Side): boolean =>
    view.list(selector, direction).some((line) => line.entry === entry);
  return (
    !hasInternet(view, sighting) &&
    listSides(view, sighting).some((side) => side.state === 'learning' && !isListed(side))
  );
}

/** Returns why no line can describe a sighting; undefined if one can. */
function findObstacle({ flow, server, port }: OfFlow): string | undefined {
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
    const lines = newcomerLines(view, sighting.newcomer!);
    return {
      allow: lines,
      deny: lines,
      note: `all its connections are denied; to let it learn, run \`weir protect ${sighting.client.split('/')[0]} --for 1h\``,
    };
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
  const isAllowed = ({ selector, direction, entry: text }: Side): boolean =>
    view.list(selector, direction).some((line) => line.entry === text);
  const open = managed.filter((side) => !isAllowed(side));
  // A denied request says nothing about the other requests on its port.
  const deny =
    open.length === 0 || (sighting.flow.request && denying.length > 0)
      ? ignore
      : open.flatMap((side) => denialLines(side, sighting));
  const { allow, note = widthNote(sighting, allow) } = allowLines(open, denying, sighting.flow);
  return { allow, deny, ...(note && { note }) };
}

/** Says what these lines allow, where client, server and port do not. Containers are named exactly, unlike in a label's advice. */
function widthNote({ flow, server }: OfFlow, lines: readonly Line[]): string {
  if (isRefusedByServer(flow)) return '';
  if (lines.some(({ entry }) => isUnchecked(entry)))
    return `it sends another server name or none, so allowing also opens the other sites at the addresses of ${server}`;
  const request = lines.map(({ entry }) => splitItem(entry).request).find(Boolean);
  const { request: _request, ...connection } = flow;
  const name = lines.some(({ entry }) => isDnsEntry(entry)) ? server : undefined;
  const advised = request === undefined ? connection : flow;
  const others = refusedLookup(flow)
    ? findAllowance(flow, 'egress').alsoOpens
    : [...openedByPort(advised, name), ...openedRequests(advised, name !== undefined)];
  const parts = [
    request && `adds only ${request}`,
    others.length > 0 && `also opens ${others.join(', and ')}`,
  ].filter(Boolean);
  return parts.length === 0 ? '' : `allowing ${parts.join(', and ')}`;
}

function foldedChoices(side: Side | undefined, ignore: Line[]): Choices {
  const note =
    'it has too many open entries, so its further public servers are folded into this one; denying only hides it';
  if (side === undefined) return { allow: [], deny: ignore, note };
  return {
    allow: [side, { ...side, entry: ALL_LOOKUPS }].map((each) => lineFor(each, 'allow')),
    deny: [lineFor(side, 'ignore')],
    note,
  };
}

/** A ping has no name in it, so it is denied by its address. */
function denialLines(side: Side, sighting: OfFlow): Line[] {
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
  for (const side of denying) {
    const advice = flow.request && findAllowance(flow, side.direction);
    if (advice !== undefined && (advice.item === undefined || advice.ruleItems.length === 0))
      return {
        allow: [],
        note: advice.reason ?? `only its label can allow that: add ${advice.item} to weir.${side.direction}`,
      };
    const [label] = labelValues(side.labels, labelKey(side.direction));
    const selector = { ...side.selector, ...(label !== undefined && { [labelKey(side.direction)]: label }) };
    const entry = `${side.entry} ${splitItem(advice?.item ?? '').request}`.trim();
    allow.push(lineFor({ ...side, selector, entry }, 'extend'));
  }
  return allow.length > 0
    ? { allow }
    : { allow, note: 'no further rule would help; `weir observe --verdict DROPPED` has the reason' };
}
