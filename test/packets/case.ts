/** Test cases of one packet each, with all expected results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DropReason, dropReason, ObservationPoint, StackTag, TraceLevel } from '../../bpf/index.ts';
import type { Event, Metric, ProgramName } from '../../bpf/index.ts';
import { isKernelAtLeast, testRun } from '../../base/kernel/index.ts';
import { CASTS, type Role } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import { needsLinux } from '../support/needs.ts';
import { is6, Packet } from '../support/packet.ts';
import type { Metadata, TunnelKey } from './metadata.ts';
import { KernelTooOld, sharedRig } from './rig.ts';
import type { Rig, Sent } from './rig.ts';
import { unreachable } from './unreachable.ts';
import { titleOn, WAYS } from './way.ts';
import type { Way } from './way.ts';

/**
 * `redirect` and `stack` are counted as forwarded. `reply` (the datapath answers the packet), `untouched` (left to the
 * host) and `discarded` (dropped without an event) are not counted.
 */
type Verdict = 'redirect' | 'stack' | 'reply' | 'untouched' | 'discarded' | keyof typeof DropReason;

export interface Where {
  program: ProgramName;
  device: string;
  /** Device on which the host received the packet, if it forwards it. */
  from?: string;
  mark?: number;
  priority?: number;
  /** For a GSO frame, the size of its segments. */
  segmentSize?: number;
  metadata?: Metadata;
}

export interface Case {
  /** Behaviour and condition. */
  name: string;
  where: Where;
  /** The only way on which the case runs. Default: both, unless its packet is between two containers. */
  way?: Way;
  /** Prepares the maps and earlier packets. */
  given?: (rig: Rig) => void;
  packet: Packet | Buffer;
  verdict: Verdict;
  /** Whether a dropped packet is answered with an ICMP error. Default: if the destination is unreachable. */
  hasReply?: boolean;
  /** Whether the program shortens the frame. */
  isTrimmed?: boolean;
  /** Length of the frame when it is counted, if the program removes headers before. */
  counted?: number;
  /** Required kernel version, and the reason. */
  since?: [string, string];
  /** The expected frame, or a function that returns it. Default: unchanged. */
  becomes?: Packet | Buffer | ((rig: Rig) => Packet);
  /** All expected events, as `describeEvent` returns them. */
  events?: string[];
  /** Fields of the last event. */
  event?: Partial<Event>;
  /** The host and the identity with which the packet is left to the VXLAN device. */
  tunnel?: TunnelKey;
  /** Checks the maps afterwards. */
  check?: (rig: Rig, sent: Sent) => void;
}

/** `next`: continues with the next program on the device. */
const ACTION = { ok: 0, shot: 2, redirect: 7, next: 0xffff_ffff } as const;
/** Programs that leave packets to other programs on the device. */
const PASSING_ON = new Set(['from_uplink', 'from_tunnel', 'from_loopback', 'to_uplink', 'to_loopback']);
const DIRECTION = {
  from_container: 2,
  from_bridged: 2,
  to_bridged: 1,
  to_container: 1,
  from_uplink: 1,
  from_tunnel: 1,
  from_loopback: 1,
  to_uplink: 2,
  to_loopback: 2,
  to_host_device: 2,
  from_overlay: 1,
  to_overlay: 2,
  from_wireguard: 1,
  from_proxy: 1,
  from_checksum: 2,
  from_l7: 2,
  to_l7: 1,
  to_connector: 1,
  reclaim: 2,
} as const;
const MATCH = ['none', 'L3-Only', 'L3-L4', 'L4-Only', 'all', 'L3-Proto', 'Proto-Only'] as const;
const EVENT = { drop: 1, trace: 4, verdict: 5 } as const;

export const leaving = (role: Role): Where => ({ program: 'from_container', device: role.name });
export const entering = (role: Role): Where => ({ program: 'to_container', device: role.name });
export const forwarded = (role: Role): Where => ({
  ...entering(role),
  from: 'uplink',
  priority: StackTag.STACK_WANTED,
});
/** Forwarded, and accepted only by weir's own rule in the host's firewall. */
export const unwanted = (role: Role): Where => ({ ...forwarded(role), priority: StackTag.STACK_UNWANTED });
/** Forwarded after netfilter has translated a published port. */
export const translated = (role: Role): Where => ({ ...unwanted(role), priority: StackTag.STACK_PUBLISHED });
export const arriving: Where = { program: 'from_uplink', device: 'uplink' };

/** Returns a packet from a container to an address, with the Ethernet header that the container sends. */
export function packetFrom(role: Role, destination: string): Packet {
  const framed = new Packet().ethernet({ source: role.mac, destination: role.gatewayMac });
  return framed.ip({ source: is6(destination) ? role.ip6 : role.ip4, destination });
}

/** Returns a packet from an address to a container, with the Ethernet header of the host's stack. */
export function packetTo(role: Role, source: string): Packet {
  const framed = new Packet().ethernet({ source: role.gatewayMac, destination: role.mac });
  return framed.ip({ source, destination: is6(source) ? role.ip6 : role.ip4 });
}

/** Returns the packet after local delivery: with the TTL decremented, and MACs of the receiver and its gateway. */
export function delivered(packet: Packet, to: Role, ttl = 63): Packet {
  return packet.ethernet({ source: to.gatewayMac, destination: to.mac }).ip({ ttl });
}

/**
 * Returns an event as text, such as "drop 133 egress", "verdict ingress deny 181 rule 2 L3-L4" or "trace TO_ENDPOINT
 * egress".
 */
export function describeEvent(event: Event): string {
  const direction = event.direction === 1 ? 'ingress' : 'egress';
  if (event.type === EVENT.drop) return `drop ${event.reason} ${direction}`;
  if (event.type === EVENT.verdict) {
    const verdict = event.reason === 0 ? 'allow' : `${event.audit === 1 ? 'audit' : 'deny'} ${event.reason}`;
    return `verdict ${direction} ${verdict} rule ${event.rule} ${MATCH[event.match]}`;
  }
  const point = Object.entries(ObservationPoint).find(([, value]) => value === event.reason)?.[0];
  return `trace ${point?.replace('TRACE_', '')} ${direction}`;
}

function actionOf(item: Case): number {
  const { verdict, where, hasReply = unreachable(item) !== undefined } = item;
  if (hasReply) return ACTION.redirect;
  if (verdict === 'redirect' || verdict === 'reply') return ACTION.redirect;
  if (verdict === 'untouched' && PASSING_ON.has(where.program)) return ACTION.next;
  return verdict === 'stack' || verdict === 'untouched' ? ACTION.ok : ACTION.shot;
}

/** Returns the metric that must count the packet, if any. */
function countedAs(verdict: Verdict): number | undefined {
  if (verdict === 'reply' || verdict === 'untouched' || verdict === 'discarded') return undefined;
  return verdict === 'redirect' || verdict === 'stack' ? 0 : DropReason[verdict];
}

function bytesOf(packet: Packet | Buffer): Buffer {
  return packet instanceof Packet ? packet.bytes() : packet;
}

function outcomeOf(item: Case, rig: Rig): Buffer {
  const { packet, becomes = unreachable(item) ?? packet } = item;
  return bytesOf(typeof becomes === 'function' ? becomes(rig) : becomes);
}

function checkFrame(actual: Buffer, expected: Buffer): void {
  if (actual.equals(expected)) return;
  assert.deepEqual(readFrame(actual), readFrame(expected));
  assert.equal(actual.toString('hex'), expected.toString('hex'));
}

/** Whether a drop is logged. Multicast is only logged at trace level maximum, and the host's resets are only counted. */
function isLogged({ verdict }: Case, rig: Rig): boolean {
  if (verdict === 'DROP_STRAY_RESET') return false;
  return verdict !== 'DROP_MULTICAST' || rig.maps.config.get(0)?.traceLevel === TraceLevel.TRACE_MAX;
}

function checkVerdict(item: Case, sent: Sent, rig: Rig): void {
  const drops = sent.events.filter((event) => event.type === EVENT.drop);
  const reasons = drops.map((event) => dropReason(event.reason));
  const isDrop = item.verdict in DropReason && isLogged(item, rig);
  assert.deepEqual(reasons, isDrop ? [dropReason(DropReason[item.verdict as keyof typeof DropReason])] : []);
  assert.equal(sent.action, actionOf(item), `the program returned ${sent.action}`);
}

/** Returns the counters of a reason by direction. */
function countersOf(rig: Rig, reason: number | undefined): Metric[] {
  return [0, 1, 2].map((direction) => rig.metric(reason ?? 0, direction));
}

interface Counted {
  before: Metric[];
  after: Metric[];
  /** Direction in which the packet must be counted, if any. */
  direction: number | undefined;
  bytes: number;
}

function checkCounters({ before, after, direction, bytes }: Counted): void {
  for (const [at, now] of after.entries()) {
    const [packets, length] = at === direction ? [1n, BigInt(bytes)] : [0n, 0n];
    assert.equal(now.packets - before[at]!.packets, packets, 'packets counted');
    assert.equal(now.bytes - before[at]!.bytes, length, 'bytes counted');
  }
}

/**
 * Whether the kernel can check the checksum that a network card computed over the whole packet. It cannot if the
 * program changes the length with bpf_skb_change_tail, as for ICMP errors.
 */
function hasCheckableSum({ verdict, isTrimmed = false }: Case): boolean {
  return isKernelAtLeast('6.11') && (verdict === 'redirect' || verdict === 'stack') && !isTrimmed;
}

/** Returns the fields of `actual` that `expected` has. */
export function fieldsOf<T extends object>(actual: T | undefined, expected: Partial<T>): Partial<T> {
  return Object.fromEntries(Object.entries(actual ?? {}).filter(([name]) => name in expected)) as Partial<T>;
}

function runCase(rig: Rig, item: Case, way: Way): void {
  rig.reset(way);
  item.given?.(rig);
  const { program, device } = item.where;
  const frame = bytesOf(item.packet);
  const reason = countedAs(item.verdict);
  const before = countersOf(rig, reason);
  const how = {
    ...(item.tunnel && { metadata: {} }),
    ...item.where,
    checksumComplete: hasCheckableSum(item),
  };
  const sent = rig.send(program, device, frame, how);
  checkVerdict(item, sent, rig);
  checkFrame(sent.bytes, outcomeOf(item, rig));
  // a drop is counted in the direction of the policy that denied it, which is in the event
  const side = sent.events.find((event) => event.type === EVENT.drop)?.direction ?? DIRECTION[program];
  const direction = reason === undefined ? undefined : side;
  checkCounters({ before, after: countersOf(rig, reason), direction, bytes: item.counted ?? frame.length });
  if (item.events !== undefined) assert.deepEqual(sent.events.map(describeEvent), item.events);
  if (item.event !== undefined) assert.deepEqual(fieldsOf(sent.events.at(-1), item.event), item.event);
  if (item.tunnel !== undefined) assert.deepEqual(sent.tunnel, item.tunnel);
  item.check?.(rig, sent);
}

const CONTAINERS = new Set<unknown>(
  CASTS.flatMap(({ web, db, client, stranger, webBack }) =>
    [web, db, client, stranger, webBack].map(({ ip }) => ip),
  ),
);

/** The ways differ only for packets to or from something else than a container of this host. */
function waysOf({ way, packet }: Case, only: Way | undefined): readonly Way[] {
  if (way !== undefined) return way === (only ?? way) ? [way] : [];
  if (only !== undefined) return [only];
  const ip = packet instanceof Packet ? packet.addresses : undefined;
  return CONTAINERS.has(ip?.source) && CONTAINERS.has(ip?.destination) ? ['stack'] : WAYS;
}

/** Runs each case as a test on each of its ways, or only on `only`. Skips a case whose packets the kernel cannot make. */
export function runCases(cases: Case[], family?: string, only?: Way): void {
  const rig = sharedRig();
  for (const item of cases) {
    const title = family === undefined ? item.name : `${family}: ${item.name}`;
    for (const way of waysOf(item, only))
      test(titleOn(way, title), item.since ? needsLinux(...item.since) : {}, (context) => {
        try {
          runCase(rig, item, way);
        } catch (error) {
          if (!(error instanceof KernelTooOld)) throw error;
          context.skip(error.message);
        }
      });
  }
}

/** Sends a packet that must be forwarded, to prepare a case. */
export function pass(rig: Rig, where: Where, packet: Packet): void {
  const { action } = rig.send(where.program, where.device, packet.bytes(), where);
  assert.ok(
    action === ACTION.ok || action === ACTION.redirect,
    'a packet that prepares the case was not forwarded',
  );
}

/** A change of the maps, or a packet that must be forwarded. */
export type Step = ((rig: Rig) => unknown) | readonly [Where, Packet];

/** Returns a function that prepares a case with these steps. */
export function inOrder(...steps: Step[]): (rig: Rig) => void {
  return (rig) => {
    for (const step of steps) {
      if (typeof step === 'function') step(rig);
      else pass(rig, ...step);
    }
  };
}

/** Returns a case. An outcome that is a frame means that the packet is redirected as that frame. */
export function caseOf(
  name: string,
  [where, packet]: readonly [Where, Packet | Buffer],
  outcome: Verdict | Packet | Buffer,
  more: Partial<Case> = {},
): Case {
  const result =
    typeof outcome === 'string' ? { verdict: outcome } : { verdict: 'redirect' as const, becomes: outcome };
  return { name, where, packet, ...result, ...more };
}

/** Runs a program on a frame, and leaves its events in the ring. That is faster than `send`. */
export function runOn(rig: Rig, where: Where, data: Buffer): ReturnType<typeof testRun> {
  const { program, device, from, mark = 0, priority = 0 } = where;
  const ingressIfindex = from === undefined ? 0 : rig.ifindex(from);
  const context = { ifindex: rig.ifindex(device), ingressIfindex, mark, priority };
  return testRun(rig.programFd(program), { data, context });
}
