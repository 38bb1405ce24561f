/**
 * Computes the verdict of `weir policy trace`, with which a user asks whether policy would allow a connection, and
 * which rule decides. The connection is described by labels and ports, and no packet is sent.
 *
 * It evaluates two "sides": the egress policy of the source, and the ingress policy of the destination. For each, it
 * computes the map entries (resolve.ts) and looks up each port of the query, called a "probe" (decide.ts). request-trace.ts
 * adds the verdict on a request, and explain.ts writes the text.
 */
import { ICMP, ICMP6, SCTP, TCP, UDP } from '../../base/core/index.ts';
import { isMeshIdentity, RESERVED } from '../../base/identity/index.ts';
import { defaultDenyOrigins } from '../declared/default-deny.ts';
import { withSite } from '../resolve/compile.ts';
import type { CompiledPolicy } from '../resolve/compiled-policy.ts';
import { decide, type Decision, type Query } from '../resolve/decide.ts';
import type { Direction } from '../resolve/entry.ts';
import { frontendDenial } from '../resolve/frontends.ts';
import {
  hasPolicy,
  isOnNetwork,
  isOtherMachine,
  isOutside,
  type Peer,
  type PolicyContext,
} from '../resolve/isolation.ts';
import { LabelIndex } from '../resolve/label-index.ts';
import { resolve } from '../resolve/resolve.ts';
import { findBridgePath } from './bridge-path.ts';
import { explain, otherClusterSide, type Outcome, policyReasonFor, reasonFor } from './explain.ts';
import type {
  Path,
  Probe,
  RequestDecision,
  SideDecision,
  SideTrace,
  SideVerdict,
  TraceMatch,
  TracePort,
  TraceQuery,
  TraceResult,
} from './query.ts';
import { decideRequests, requestPorts, listRequestRules } from './request-trace.ts';
import { externalPeer, type TracePeers, resolveTracePeers, WORLD } from './trace-peers.ts';

export const PROTOCOLS = {
  TCP: [TCP],
  UDP: [UDP],
  SCTP: [SCTP],
  ICMP: [ICMP],
  ICMPv6: [ICMP6],
  ANY: [TCP, UDP, SCTP],
};

/**
 * Returns whether policy allows a connection, and why. Uses the same map entries and lookups as the datapath. Throws
 * UserError TRACE_INVALID or LABEL_INVALID for invalid labels.
 */
export function trace(compiled: CompiledPolicy, query: TraceQuery, context: PolicyContext): TraceResult {
  const policy = withSite(compiled, context.site?.() ?? compiled.site);
  const peers = resolveTracePeers(policy, query, context);
  const probes = requestPorts(query).map(toProbe);
  if (probes.length === 0) probes.push({ text: 'any port', port: 0, protocols: [0] });
  const outcomeOn = (sameNetwork: boolean, network = query.destinationNetwork): Outcome => {
    const sides = evaluate(policy, peers, { probes, query, sameNetwork, network });
    return { verdict: overallVerdict(...sides), probes, sides };
  };
  const networks = networkCases(peers, query);
  // The main verdict is for an address on a network that both share, if there is one. Each network also gets its own below.
  const result = outcomeOn(networks.some(({ isShared }) => isShared));
  const verdictOn = (side: Direction): SideVerdict =>
    result.sides.find(({ direction }) => direction === side)?.verdict ?? 'none';
  const networkVerdicts = networks.map(({ network, isShared }) => {
    const outcome = outcomeOn(isShared, network);
    return { network, verdict: outcome.verdict, reason: reasonFor(outcome) };
  });
  const requestRules = result.sides.flatMap((side) => listRequestRules(side, probes));
  const [reason, policyReason] = [reasonFor(result), policyReasonFor(result)];
  const otherCluster = otherClusterSide(result.sides);
  return {
    verdict: result.verdict,
    ingress: verdictOn('ingress'),
    egress: verdictOn('egress'),
    matched: result.sides.flatMap((side) => traceMatches(policy, side)),
    ...(requestRules.length > 0 && { requestRules }),
    reason,
    ...(policyReason !== reason && { policyReason }),
    ...(otherCluster && { otherCluster }),
    ...(networkVerdicts.length > 1 && { networks: networkVerdicts }),
    lines: explain(policy, result, { query, context: peers.context, networkVerdicts }),
  };
}

/** Returns the networks of the possible destination addresses, and whether the source is on each of them. */
function networkCases(
  { source, destination, context }: TracePeers,
  { destinationNetwork }: TraceQuery,
): { network: string; isShared: boolean }[] {
  if (isMeshIdentity(destination.id)) return [];
  const all = [...LabelIndex.of(destination.labels).networks];
  const selected = destinationNetwork === undefined ? all : [destinationNetwork];
  return selected.map((network) => ({ network, isShared: isOnNetwork(source, network, context) }));
}

function overallVerdict(...sides: SideTrace[]): TraceResult['verdict'] {
  const verdicts = sides.map(({ verdict }) => verdict);
  if (verdicts.includes('denied')) return 'denied';
  if (verdicts.includes('audited')) return 'audited';
  return sides.some(({ decisions }) => decisions.some(isRedirected)) ? 'redirected' : 'allowed';
}

function isRedirected({ redirected, requests }: SideDecision): boolean {
  return redirected === true || (requests !== undefined && requests.asked === undefined);
}

function toProbe({ port, protocol, frontend }: TracePort): Probe {
  return { text: `${port}/${protocol}`, port, protocols: PROTOCOLS[protocol], frontend };
}

interface Evaluation {
  probes: Probe[];
  query: TraceQuery;
  sameNetwork: boolean;
  /** The network of the destination address, if it is known. */
  network: string | undefined;
}

/** Returns egress and ingress, each with the peer that it sees. */
function bothSides(
  policy: CompiledPolicy,
  peers: TracePeers,
  evaluation: Evaluation,
): [SideTrace, SideTrace] {
  const { source, destination } = peers;
  const { query, network } = evaluation;
  const published = usesPublishedPorts(source, evaluation) ? publishedKeys(query) : new Set<string>();
  const bridges = findBridgePath(peers, query, network);
  const [client, server] = bridges.isHidden
    ? [WORLD, externalPeer(policy, query.destinationAddress ?? '0.0.0.0/0')]
    : [source, destination];
  return [
    traceSide('egress', source, server, { published, bridges }),
    traceSide('ingress', destination, client, { published, bridges }),
  ];
}

function evaluate(policy: CompiledPolicy, peers: TracePeers, evaluation: Evaluation): SideTrace[] {
  const { context } = peers;
  const { probes, query, sameNetwork } = evaluation;
  const [egress, ingress] = bothSides(policy, peers, evaluation);
  const sides = [egress, ingress].filter(({ direction }) => direction === (query.side ?? direction));
  for (const side of sides) {
    side.sameNetwork = sameNetwork;
    side.path = sidePath(side, query);
    side.defaultDeny = defaultDenyOrigins(policy, side.subject, side.direction, context);
    if (hasPolicy(side.subject)) side.resolution = resolve(policy, side.subject, [side.peer], context);
  }
  for (const probe of probes) {
    const each = probe.protocols.map((protocol) => decideSides(sides, { ...probe, protocol }, query));
    // Protocol ANY is allowed if one protocol is allowed on both sides.
    const best = each.find((pair) => pair.every((decision) => decision.verdict === 'allow')) ?? each[0] ?? [];
    for (const [at, side] of sides.entries()) side.decisions.push(...best.slice(at, at + 1));
  }
  egress.deniedAsInternal = isKeptInside(egress, query);
  ingress.deniedAsInternal = isKeptInside(ingress, query);
  egress.isOutsideMesh = isOutsideMesh(egress, undefined, context);
  ingress.isOutsideMesh = isOutsideMesh(ingress, evaluation.network, context);
  egress.audited = query.sourceAudited === true;
  ingress.audited = query.destinationAudited === true;
  for (const side of sides) side.verdict = sideVerdict(side);
  return sides;
}

/** Returns the path to the peer's host. Connections to another host's own address, and to the world, are never encrypted. */
function sidePath({ direction, peer }: SideTrace, { path }: TraceQuery): Path | undefined {
  if (peer.id === RESERVED['remote-node'] && direction === 'ingress') return path ?? 'clear';
  if (isMeshIdentity(peer.id)) return 'encrypted';
  return isOtherMachine(peer.id) ? 'clear' : path;
}

function isOutsideMesh(
  { subject, peer }: SideTrace,
  network: string | undefined,
  context: PolicyContext,
): boolean {
  const networks = network === undefined ? [...LabelIndex.of(subject.labels).networks] : [network];
  return isMeshIdentity(peer.id) && !networks.some((each) => context.isMesh?.(each));
}

/** Whether a network blocks the connection before policy: by `--internal`, the gateway mode `isolated`, or its driver. */
function isKeptInside({ direction, peer: { id }, bridges }: SideTrace, query: TraceQuery): boolean {
  if (bridges.isCut === true) return direction === 'ingress';
  if (query.isIsolated === true && (id === RESERVED.host || isOtherMachine(id))) return true;
  return direction === 'egress'
    ? query.sourceInternal === true && isOtherMachine(id)
    : query.destinationInternal === true && isOutside(id);
}

/** Whether the source is a client for which the destination's published ports count. */
function usesPublishedPorts(source: Peer, { query, sameNetwork }: Evaluation): boolean {
  return (
    isOtherMachine(source.id) || (query.isRouted === true && !sameNetwork && query.sourceInternal !== true)
  );
}

function publishedKeys({ publishedPorts: given = [], isUnprotected, dports }: TraceQuery): Set<string> {
  const publishedPorts = isUnprotected === true ? dports : given;
  return new Set(
    publishedPorts.flatMap(({ port, protocol }) => PROTOCOLS[protocol].map((number) => `${number} ${port}`)),
  );
}

function traceSide(
  direction: Direction,
  subject: Peer,
  peer: Peer,
  shared: Pick<SideTrace, 'published' | 'bridges'>,
): SideTrace {
  return {
    direction,
    subject,
    peer,
    resolution: undefined,
    defaultDeny: [],
    decisions: [],
    verdict: 'none',
    sameNetwork: false,
    deniedAsInternal: false,
    isOutsideMesh: false,
    ...shared,
    audited: false,
    path: undefined,
  };
}

const NO_POLICY: Decision = { verdict: 'allow', reason: 0, rule: 0, match: 'none' };

type Destination = Pick<Query, 'port' | 'protocol' | 'frontend'>;

/** Decides on both sides in order, because the client's rules determine whether a request reaches the server in TLS. */
function decideSides(sides: readonly SideTrace[], to: Destination, query: TraceQuery): SideDecision[] {
  const decisions: SideDecision[] = [];
  for (const side of sides) decisions.push(decideProbe(side, to, query, decisions[0]));
  return decisions;
}

function decideProbe(
  { direction, peer, sameNetwork, resolution, published, path, bridges }: SideTrace,
  { port, protocol, frontend }: Destination,
  asked: TraceQuery,
  client: SideDecision | undefined,
): SideDecision {
  if (resolution === undefined) return NO_POLICY;
  const query = {
    direction,
    peer,
    sameNetwork,
    protocol,
    port,
    published: published.has(`${protocol} ${port}`),
    bridged: bridges[direction],
    hidden: direction === 'ingress' && bridges.isHidden === true,
    isCopy: asked.isCopy,
    isAuthenticated: path !== 'clear',
    frontend,
  };
  const decision = frontendDenial(resolution.entries, query) ?? decide(resolution.entries, query);
  if (decision.verdict === 'deny' || decision.redirected) return decision;
  const requests = decideRequests(resolution.requests, query, asked, client?.requests);
  return requests === undefined ? decision : withRequests(decision, requests);
}

function withRequests(decision: Decision, requests: RequestDecision): SideDecision {
  if (requests.refusal !== undefined) return { ...decision, requests, verdict: 'deny' };
  const { isAllowed = true, rule = decision.rule } = requests.asked ?? {};
  if (isAllowed && rule === 0) return { ...decision, requests };
  return { ...decision, requests, rule, verdict: isAllowed ? 'allow' : 'deny' };
}

function sideVerdict({
  deniedAsInternal,
  isOutsideMesh: isDropped,
  decisions,
  resolution,
  direction,
  audited,
}: SideTrace): SideVerdict {
  const isFinal = ({ requests }: SideDecision): boolean =>
    requests?.refusal !== undefined || requests?.asked?.isFinal === true;
  if (deniedAsInternal || isDropped || decisions.some(isFinal)) return 'denied';
  if (decisions.some((decision) => decision.verdict === 'deny')) return audited ? 'audited' : 'denied';
  if (resolution === undefined) return 'none';
  const enforced = direction === 'ingress' ? resolution.ingressEnforced : resolution.egressEnforced;
  return enforced || decisions.some(({ rule, requests }) => rule > 0 || requests !== undefined)
    ? 'allowed'
    : 'none';
}

function traceMatches(policy: CompiledPolicy, side: SideTrace): TraceMatch[] {
  const { direction, decisions } = side;
  if (side.isOutsideMesh) return [];
  const matches = new Map<number, TraceMatch>();
  for (const { rule, verdict, match, requests } of decisions) {
    if (match === 'none' || (rule === 0 && requests?.asked !== undefined)) continue;
    const labels = policy.rules[rule - 1]?.rule.labels ?? [];
    matches.set(rule, {
      direction,
      rule,
      labels,
      // A refusal comes from the proxy's limits. The matched rule itself allows the connection.
      verdict: requests?.refusal === undefined ? verdict : 'allow',
    });
  }
  return [...matches.values()];
}
