/**
 * Proves that a connection is denied by its drop event or its refusal. A timeout alone proves nothing, because an allowed
 * connection has one too on a slow machine.
 */
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { api } from '../../base/core/index.ts';
import { BpfMap, KernelError, RingBuffer } from '../../base/kernel/index.ts';
import {
  CtFlag,
  decodeCtEntry,
  decodeCtKey,
  decodeEvent,
  decodeMetric,
  DropReason,
  EventType,
  metricSize,
  PolicyDirection,
} from '../../bpf/index.ts';
import { agentSocketOf } from './api.ts';
import { LabHost } from './host.ts';
import { until } from './run.ts';
import { Client, dial, type Place, placeOf } from './sockets.ts';

/** A reset or an ICMP error may come before the event. */
const EVENT_MS = 10_000;
const POLL_MS = 50;
const [TCP, SYN, ACK] = [6, 0x02, 0x10];

/** A dropped packet. */
export interface Drop {
  /** As in flows: TCP, UDP, ICMPv6. Without an agent, only TCP has its name. */
  protocol: string;
  source: { ip: string; port?: number };
  destination: { ip: string; port?: number };
  /** Whether it is the first packet of a TCP connection. */
  isSyn: boolean;
}

/** The name of a container, or a machine. */
type From = string | Place;

/** Calls `onDrop` until the signal aborts, also after a restart of the agent. Resolves when the monitor runs, or the host has no agent. */
export async function watchDrops(
  host: LabHost,
  signal: AbortSignal,
  onDrop: (drop: Drop) => void,
): Promise<void> {
  if (signal.aborted) return;
  const again = (): void =>
    void setTimeout(() => void watchDrops(host, signal, onDrop), 10 * POLL_MS).unref();
  const outgoing = request({
    socketPath: agentSocketOf(host),
    path: '/v1/monitor?type=drop',
    signal,
    agent: false,
  });
  outgoing.on('error', () => {}).end();
  const [answer] = (await once(outgoing, 'response').catch(() => [])) as IncomingMessage[];
  if (answer === undefined) return again();
  createInterface(answer.on('close', again))
    .on('error', () => {})
    .on('line', (line) => {
      const flow = (line.endsWith('}') ? JSON.parse(line) : {}) as api.Flow | { source?: undefined };
      if (flow.source !== undefined) onDrop({ ...flow, isSyn: flow.tcpFlags?.join() === 'SYN' });
    });
}

function openMap(host: LabHost, name: string): BpfMap {
  const path = `/proc/${host.machine.pid}/root/sys/fs/bpf/weir/maps/${name}`;
  return BpfMap.openPinned(path) ?? assert.fail(`${path} does not exist`);
}

/** Like `watchDrops`, for a host whose agent is killed or stopped. It takes the events from the datapath, so use one at a time. */
export function watchDropsWithoutAgent(
  host: LabHost,
  signal: AbortSignal,
  onDrop: (drop: Drop) => void,
): void {
  const map = openMap(host, 'weir_events');
  const ring = new RingBuffer(map);
  map.close();
  const onRecord = (record: Buffer): void => {
    const event = decodeEvent(record);
    if (event.type !== EventType.EVENT_DROP) return;
    onDrop({
      protocol: event.protocol === TCP ? 'TCP' : String(event.protocol),
      source: { ip: event.source, port: event.sourcePort },
      destination: { ip: event.destination, port: event.destinationPort },
      isSyn: event.protocol === TCP && (event.tcpFlags & (SYN | ACK)) === SYN,
    });
  };
  const timer = setInterval(() => ring.consume(onRecord), POLL_MS);
  signal.addEventListener('abort', () => {
    clearInterval(timer);
    ring.close();
  });
}

/**
 * Returns the unanswered SYNs that the datapath has sent to the device of the proxies, if that does not exist. It ends with
 * the agent and the last proxy, and the kernel drops such packets without an event.
 */
export function lostWithProxies(host: LabHost): Drop[] {
  if (readFileSync(`/proc/${host.machine.pid}/net/dev`, 'utf8').includes('weirl7:')) return [];
  const map = openMap(host, 'weir_ct');
  const connections = [...map.entries()].map(
    ({ key, value }) => [decodeCtKey(key), decodeCtEntry(value)] as const,
  );
  map.close();
  return connections.flatMap(([key, { flags, egressSet, ingressSet }]) => {
    if (egressSet + ingressSet === 0 || (flags & CtFlag.CT_REPLIED) !== 0) return [];
    const [low, high] = [
      { ip: key.low, port: key.lowPort },
      { ip: key.high, port: key.highPort },
    ];
    const [source, destination] = (flags & CtFlag.CT_INITIATOR_HIGH) === 0 ? [low, high] : [high, low];
    return { protocol: 'TCP', source, destination, isSyn: true };
  });
}

/** Returns the number of packets that block lists have dropped, which have no events. Needs no agent. */
export function countBlocked(host: LabHost): number {
  const map = openMap(host, 'weir_metrics');
  const keys = [PolicyDirection.DIRECTION_INGRESS, PolicyDirection.DIRECTION_EGRESS].map((direction) =>
    Uint32Array.of(DropReason.DROP_BLOCKED * 4 + direction),
  );
  const copies = Buffer.concat(keys.map((key) => Buffer.from(map.lookup(Buffer.from(key.buffer))!)));
  map.close();
  let packets = 0;
  for (let at = 0; at < copies.length; at += metricSize)
    packets += Number(decodeMetric(copies.subarray(at)).packets);
  return packets;
}

/** Runs `work` while the drops of all hosts of the lab are watched. */
async function whileWatching<T>(onDrop: (drop: Drop) => void, work: () => Promise<T>): Promise<T> {
  const done = new AbortController();
  try {
    await Promise.all([...LabHost.running].map((each) => watchDrops(each, done.signal, onDrop)));
    return await work();
  } finally {
    done.abort();
  }
}

async function locate(host: LabHost, from: From): Promise<Place> {
  return typeof from === 'string' ? placeOf(host, from) : from;
}

/** Requests a page. Returns "dropped", or what `Client.get` does. The drop may be on any host of the lab. */
function tryPage(host: LabHost, from: From, address: string, port: number): Promise<string> {
  const dropped = new EventEmitter();
  return whileWatching(
    ({ protocol, source }) => dropped.emit(`${protocol} ${source.port}`),
    async () => {
      using client = new Client(await locate(host, from), address, port);
      return await new Promise<string>((resolve) => {
        dropped.once(`TCP ${client.socket.localPort}`, () => resolve('dropped'));
        void client.get('/').then((result) => {
          if (/^\d/.test(result)) resolve(result);
          else setTimeout(resolve, EVENT_MS, result).unref();
        });
      });
    },
  );
}

/** Returns whether weir drops a connection to this address and port. */
export async function isDropped(host: LabHost, from: From, address: string, port = 80): Promise<boolean> {
  return (await tryPage(host, from, address, port)) === 'dropped';
}

/** The same, but the status 403 counts too. */
export async function isDenied(host: LabHost, from: From, address: string, port = 80): Promise<boolean> {
  return /^(dropped|403)/.test(await tryPage(host, from, address, port));
}

/** Returns whether a container's query for a name gets an error, instead of an address or no answer. */
export async function isNameRefused(host: LabHost, from: string, name: string): Promise<boolean> {
  const { stdout } = await host.attemptIn(from, 'nslookup', '-type=a', '-timeout=30', name);
  return /REFUSED|NXDOMAIN|SERVFAIL/.test(stdout) && !/^Name:/m.test(stdout);
}

/**
 * For other clients than those of `isDropped`. Repeats `isAnswered` until it is true, or until weir has dropped a packet of
 * this protocol to this address. Returns which of both has happened.
 */
export function passesOrDrops(
  protocol: string,
  address: string,
  isAnswered: () => Promise<boolean>,
): Promise<'passes' | 'dropped'> {
  let hasDrop = false;
  return whileWatching(
    (drop) => (hasDrop ||= drop.protocol === protocol && drop.destination.ip === address),
    () =>
      until(`an answer of ${address}, or a drop event`, async () =>
        (await isAnswered()) ? 'passes' : hasDrop && 'dropped',
      ),
  );
}

/** Returns whether the kernel of a client has repeated the SYN from a port, and still has no answer. */
function repeatsSyn({ pid }: Place, port: number): boolean {
  const hex = port.toString(16).toUpperCase().padStart(4, '0');
  const line = new RegExp(`^ *\\d+: \\w+:${hex} \\S+ 02 \\S+ \\S+ (?!0{8})`, 'm');
  return ['tcp', 'tcp6'].some((table) => line.test(readFileSync(`/proc/${pid}/net/${table}`, 'utf8')));
}

function dialIfRouted(place: Place, address: string, port: number): Socket | undefined {
  try {
    return dial(place, address, port);
  } catch (error) {
    if (error instanceof KernelError && error.errno === 'ENETUNREACH') return undefined;
    throw error;
  }
}

/**
 * Returns whether a handshake is refused, or the client's kernel has to repeat its SYN. For what has no event: netfilter's
 * drops, or a closed port. A listening server's kernel answers a SYN at once, however busy the processes are.
 */
export async function cannotConnect(host: LabHost, from: From, address: string, port = 80): Promise<boolean> {
  const place = await locate(host, from);
  const socket = dialIfRouted(place, address, port);
  if (socket === undefined) return true;
  let failure: string | undefined;
  socket.on('error', (error: NodeJS.ErrnoException) => (failure = error.code)).resume();
  const { localPort = 0 } = socket;
  const hasOutcome = (): boolean => failure !== undefined || socket.closed || socket.remotePort !== undefined;
  try {
    await until('the handshake has an outcome', async () => hasOutcome() || repeatsSyn(place, localPort));
    return !hasOutcome() || /^E(CONNREFUSED|HOSTUNREACH|NETUNREACH)$/.test(failure ?? '');
  } finally {
    socket.destroy();
  }
}
