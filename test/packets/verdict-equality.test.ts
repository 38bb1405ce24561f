/**
 * Random policies on random endpoints. The real programs with maps as the agent writes them, `policy trace` and a
 * simple model of the rules must return the same verdicts for source and destination. This includes published ports,
 * from outside and from other containers. A trace does not cover the latter. Some responders are on another host.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import * as fc from 'fast-check';
import { sized } from '../../base/core/long.test-support.ts';
import type { Event } from '../../bpf/index.ts';
import { parsePolicy, type Rule, trace, type TracePort, type TraceResult } from '../../policy/index.ts';
import { model, type ModelContext, type ModelPeer } from '../../policy/resolve/model.test-support.ts';
import * as random from '../../policy/resolve/random-policy.test-support.ts';
import { type Cast, CASTS, type Role } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import {
  arriving,
  entering,
  forwarded,
  leaving,
  packetFrom,
  packetTo,
  translated,
  type Where,
} from './case.ts';
import { EnforcedRig, PLACES } from './enforced-rig.ts';
import { placeAway, setPath } from './other-host.ts';
import { sharedRig } from './rig.ts';
import { SEED } from './seed.ts';
import { FORWARDING, WAYS } from './way.ts';

const POLICIES = sized(15, 40, 2000);
const FLOWS = 30;
const VERDICT = 5;
const PROTOCOLS = { TCP: 6, UDP: 17, SCTP: 132, ICMP: 1, ICMPv6: 58 } as const;
/** A port of the host, and a client outside. */
const FRONTEND = 20_080;
const NEXT_HOP = '02:88:00:00:00:02';
const OVER = ['TCP', 'UDP', 'SCTP', 'ICMP'] as const;

const rig = sharedRig();
const enforced = new EnforcedRig(rig);
after(() => enforced.close());

type Direction = 'ingress' | 'egress';
type Protocol = keyof typeof PROTOCOLS;

interface Flow {
  cast: Cast;
  /** Members of the cast, or peers without a policy. */
  from: number | ModelPeer;
  to: number | ModelPeer;
  protocol: Protocol;
  /** Port of the responder. */
  port: number;
  /** Whether the flow uses the published port of the responder. */
  published: boolean;
  /** Set if the responder is a container of another host. */
  path?: 'clear' | 'encrypted' | undefined;
}

const OUTSIDE = {
  IPv4: ['10.1.2.3', '10.1.2.4', '10.1.9.9', '10.2.0.1', '192.0.2.7', '192.0.2.200', '203.0.113.1'],
  IPv6: ['fd00:1::5', 'fd00:1::6', 'fd77::1', '2001:db8:5::1'],
};
const outsideOf = ({ family }: Cast): fc.Arbitrary<ModelPeer> =>
  fc.oneof(
    fc.constant<ModelPeer>({ kind: 'reserved', name: 'host' }),
    fc.constantFrom(...OUTSIDE[family]).map((address): ModelPeer => ({ kind: 'address', address })),
  );
const place = fc.nat({ max: PLACES.length - 1 });
const endsOf = (cast: Cast): fc.Arbitrary<[number | ModelPeer, number | ModelPeer]> =>
  fc.oneof(
    { weight: 3, arbitrary: fc.tuple(place, place).filter(([a, b]) => a !== b) },
    { weight: 1, arbitrary: fc.tuple(place, outsideOf(cast)) },
    { weight: 1, arbitrary: fc.tuple(outsideOf(cast), place) },
  );
const port = fc.constantFrom(1, 53, 63, 64, 79, 80, 81, 82, 127, 128, 443, 1023, 1024, 65_535);
/** ICMP messages that open a flow: echo requests, and messages without a reply. */
const MESSAGES = { IPv4: [8, 8, 13, 80], IPv6: [128, 128, 8, 139] };
const localFlow: fc.Arbitrary<Flow> = fc.constantFrom(...CASTS).chain((cast) => {
  const { family } = cast;
  const parts = { ends: endsOf(cast), over: fc.constantFrom(...OVER), port, requested: fc.boolean() };
  const type = fc.constantFrom(...MESSAGES[family]);
  return fc.record({ ...parts, type }).map(({ ends: [from, to], over, port, requested, type }) => {
    const published = requested && canPublish({ from, to, over });
    if (over !== 'ICMP') return { cast, from, to, protocol: over, port, published };
    return { cast, from, to, protocol: family === 'IPv4' ? over : 'ICMPv6', port: type, published };
  });
});

const flow = fc
  .tuple(localFlow, fc.constantFrom(undefined, undefined, 'clear' as const, 'encrypted' as const))
  .map(([each, path]): Flow => {
    const isBetweenContainers =
      typeof each.from === 'number' && typeof each.to === 'number' && !each.published;
    return isBetweenContainers ? { ...each, path } : each;
  });

/** The host's own connections to published ports are translated in the socket, so there is no packet to test. */
function canPublish({ from, to, over }: Pick<Flow, 'from' | 'to'> & { over: string }): boolean {
  const isByPacket = typeof from === 'number' || from.kind === 'address';
  return isByPacket && typeof to === 'number' && (over === 'TCP' || over === 'UDP');
}

/** Networks of an endpoint, or none while its container is unknown. */
const inhabitant = random.subject.filter((peer) => peer.kind !== 'endpoint' || peer.networks.length > 0);
const scene = fc.record({
  texts: random.rulesWithAuthentication,
  inhabitants: fc.array(inhabitant, { minLength: PLACES.length, maxLength: PLACES.length }),
  context: random.context,
  flows: fc.array(flow, { minLength: FLOWS, maxLength: FLOWS }),
});

let sourcePort = 1024;

/** Returns a packet that opens a new connection. */
function opening(base: Packet, { protocol, port, published }: Flow): Packet {
  sourcePort = sourcePort === 60_999 ? 1024 : sourcePort + 1;
  const ports = { sourcePort, destinationPort: published ? FRONTEND : port };
  if (protocol === 'TCP') return base.tcp({ ...ports, flags: 'S' });
  if (protocol === 'UDP') return base.udp(ports);
  if (protocol === 'SCTP') return base.sctp(ports);
  return base.icmp({ type: port, id: sourcePort });
}

function addressOf(peer: ModelPeer, cast: Cast): string {
  return peer.kind === 'address' ? peer.address : cast.host.ip;
}

const ipOf = ({ ip4, ip6 }: Role, { family }: Cast): string => (family === 'IPv4' ? ip4 : ip6);

/** Returns the program that handles the first packet, and that packet. */
function packetOf(flow: Flow): { where: Where; packet: Packet } {
  const { cast, from, to } = flow;
  const roleOf = (at: number): Role => PLACES[at]!;
  const { uplink } = cast;
  if (typeof from === 'number') {
    const inside = typeof to === 'number' ? ipOf(roleOf(to), cast) : addressOf(to, cast);
    const destination = flow.published ? uplink.ip : inside;
    return { where: leaving(roleOf(from)), packet: opening(packetFrom(roleOf(from), destination), flow) };
  }
  if (flow.published && rig.way === 'direct') {
    const frame = new Packet().ethernet({ source: NEXT_HOP, destination: uplink.mac });
    const packet = opening(frame.ip({ source: addressOf(from, cast), destination: uplink.ip }), flow);
    return { where: arriving, packet };
  }
  const receiver = roleOf(to as number);
  const packet = opening(packetTo(receiver, addressOf(from, cast)), { ...flow, published: false });
  if (flow.published) return { where: translated(receiver), packet };
  return { where: from.kind === 'address' ? forwarded(receiver) : entering(receiver), packet };
}

interface Verdict {
  reason: number;
  rule: number;
}

/** Returns the datapath's verdicts by direction. */
function datapath(flow: Flow): Partial<Record<Direction, Verdict>> {
  // repeated messages without a reply are the same flow
  for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
  publish(flow);
  const { where, packet } = packetOf(flow);
  const moveBack = moveAway(flow);
  const { events } = rig.send(where.program, where.device, packet.bytes(), where);
  moveBack();
  const said = events.filter(({ type }) => type === VERDICT);
  const pairs = said.map(({ direction, reason, rule }: Event) => {
    return [direction === 1 ? 'ingress' : 'egress', { reason, rule }] as const;
  });
  return Object.fromEntries(pairs);
}

/** Moves the responder to another host if the flow has a path. Returns a function that reverses this. */
function moveAway({ cast, to, path }: Flow): () => void {
  if (path === undefined) return () => {};
  const address = ipOf(PLACES[to as number]!, cast);
  const endpoint = rig.maps.endpoint.get(address)!;
  setPath(rig, path);
  rig.maps.endpoint.delete(address);
  placeAway(rig, address, endpoint);
  return () => {
    rig.maps.ipcache.delete({ prefixLength: 128, address });
    rig.maps.endpoint.set(address, endpoint);
  };
}

/** Publishes a port of the host for the responder. */
function publish({ cast, to, protocol, port, published }: Flow): void {
  if (!published) return;
  const frontend = { address: cast.uplink.ip, port: FRONTEND, protocol: PROTOCOLS[protocol] };
  rig.maps.service.set(frontend, {
    address: ipOf(PLACES[to as number]!, cast),
    port,
    flags: 0,
    id: 1,
    slots: 0,
    affinity: 0,
  });
}

interface World {
  rules: Rule[];
  inhabitants: ModelPeer[];
  context: ModelContext;
}

const seen = { allowed: 0, denied: 0, byRule: 0, traced: 0, published: 0, unauthenticated: 0 };

/** The destination address is on the last network of its container. */
function networkOf(peer: ModelPeer): string | undefined {
  return peer.kind === 'endpoint' ? peer.networks.at(-1) : undefined;
}

/** Returns the trace of the flow, or undefined for a published port between containers, which traces do not cover. */
function traceOf(
  { published, protocol, port, path }: Flow,
  source: ModelPeer,
  destination: ModelPeer,
): TraceResult | undefined {
  if (published && source.kind !== 'address') return undefined;
  const dports: TracePort[] = [{ port, protocol }];
  const sides = { source: enforced.labelsOf(source), destination: enforced.labelsOf(destination) };
  const network = networkOf(destination);
  const query = {
    ...sides,
    dports,
    publishedPorts: published ? dports : [],
    ...(path && { path, side: 'egress' as const }),
  };
  const requested = network === undefined ? query : { ...query, destinationNetwork: network };
  return trace(enforced.compiled, requested, enforced.context);
}

/** Compares datapath, trace and model for one flow, for each direction that the datapath evaluated. */
function compare(flow: Flow, { rules, inhabitants, context }: World): void {
  const peerOf = (end: number | ModelPeer): ModelPeer => (typeof end === 'number' ? inhabitants[end]! : end);
  const [source, destination] = [peerOf(flow.from), peerOf(flow.to)];
  const traced = traceOf(flow, source, destination);
  const verdicts = datapath(flow);
  const shown = { ...flow, cast: flow.cast.family, way: rig.way };
  const about = JSON.stringify({ flow: shown, source, destination, verdicts, traced });
  const network = networkOf(destination);
  const how = { protocol: PROTOCOLS[flow.protocol], port: flow.port, published: flow.published };
  const packet = { ...how, isInClear: flow.path === 'clear', ...(network !== undefined && { network }) };
  let [isOver, isDenied] = [false, false];
  for (const direction of ['egress', 'ingress'] as const) {
    const [subject, peer] = direction === 'egress' ? [source, destination] : [destination, source];
    const hasPolicy: boolean = typeof (direction === 'egress' ? flow.from : flow.to) === 'number' && !isOver;
    const verdict = verdicts[direction];
    assert.equal(verdict !== undefined, hasPolicy, `${direction} is evaluated: ${about}`);
    if (verdict === undefined) continue;
    const expected = model(rules, { direction, subject, peer, ...packet }, context);
    assert.equal(verdict.reason, expected.reason, `${direction}, model: ${about}`);
    if (verdict.reason !== 133) assert.ok(expected.because.includes(verdict.rule), `${direction}: ${about}`);
    if (traced !== undefined) assertTraced(traced, direction, verdict, about);
    isDenied = verdict.reason !== 0;
    isOver = isDenied || flow.path !== undefined;
    count(verdict, flow);
  }
  if (traced !== undefined) assert.equal(traced.verdict, isDenied ? 'denied' : 'allowed', about);
}

function assertTraced(
  traced: TraceResult,
  direction: Direction,
  { reason, rule }: Verdict,
  about: string,
): void {
  assert.equal(traced[direction] === 'denied', reason !== 0, `${direction}, trace: ${about}`);
  const match = traced.matched.find((each) => each.direction === direction);
  assert.equal(match?.rule, reason === 133 ? undefined : rule, `${direction}, rule of the trace: ${about}`);
  seen.traced++;
}

function count({ reason, rule }: Verdict, { published }: Flow): void {
  seen[reason === 0 ? 'allowed' : 'denied']++;
  if (published && reason === 0) seen.published++;
  if (reason === 189) seen.unauthenticated++;
  if (rule > 0) seen.byRule++;
}

test(
  `${POLICIES} random policies: datapath, trace and model agree on every flow of both families, on both ways`,
  FORWARDING,
  async (context) => {
    await fc.assert(
      fc.property(scene, ({ texts, inhabitants, context, flows }) => {
        const rules = parsePolicy(JSON.stringify(texts), 'random');
        enforced.become(rules, inhabitants, context);
        for (const way of WAYS) {
          rig.setWay(way);
          for (const flow of flows) compare(flow, { rules, inhabitants, context });
        }
      }),
      { numRuns: POLICIES, seed: SEED },
    );
    context.diagnostic(`verdicts: ${JSON.stringify(seen)}`);
    assert.ok(
      Math.min(seen.allowed, seen.denied, seen.byRule, seen.published) > WAYS.length * POLICIES &&
        seen.unauthenticated > 0,
      `one-sided: ${JSON.stringify(seen)}`,
    );
  },
);
