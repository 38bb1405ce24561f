/**
 * Decides which hosts are reachable, with a bounded number of probes.
 *
 * Hosts form a ring by their names. Each round probes the nearest ones, and a few of the others in turns. A host that
 * misses a neighbour, or sees a host return, alerts all hosts, and each of them probes all hosts once. So a host only
 * believes its own probes, and failures of many hosts are found as fast as that of one.
 */
import { Listeners } from '../../base/core/index.ts';
import { PathMtu } from './path-mtu.ts';
import { ProbedHost, type ProbeReply } from './probed-host.ts';
import { Rotation } from './rotation.ts';

const ROUND_MS = 400;
/** While a host is in doubt. */
const FAST_ROUND_MS = 200;
/** On each side. */
const NEIGHBOURS = 2;
/** Hosts per round whose path MTU is checked, and the rounds until a host is due again. */
const CHECKS = 8;
const CHECK_ROUNDS = 5;
/** Unreachable hosts per round. */
const RETRIES = 4;
/** Misses of a neighbour that cause an alert, and the rounds until a neighbour that only loses packets causes the next. */
const ALERT_MISSES = 2;
const ALERT_ROUNDS = 25;

export interface ProbeTransport {
  /** `size` is that of the IP packet, 0 for the smallest one. Throws an error if this host cannot send. */
  send(request: { address: string; size: number; token: bigint; isAlert: boolean }): void;
  /** Reports the replies since the last call. Returns whether an alert has arrived. */
  receive(onReply: (reply: ProbeReply) => void): boolean;
}

export interface ProbeTarget {
  address: string;
  /** Largest packet that containers send to it. */
  mtu: number;
}

export class Prober {
  /** Called after a round with the hosts whose state or boot has changed. */
  readonly onChange = new Listeners<[hosts: readonly ProbedHost[]]>();
  readonly #node: string;
  #hosts = new Map<string, ProbedHost>();
  #byAddress = new Map<string, ProbedHost[]>();
  /** In the order of the ring, from this host on. */
  #live: ProbedHost[] = [];
  #unreachable: ProbedHost[] = [];
  #neighbours: ProbedHost[] = [];
  /** Those of the last round. */
  #probed = new Set<ProbedHost>();
  readonly #checks = new Rotation();
  readonly #retries = new Rotation();
  #round = 0;
  #hasProbedAll = false;
  /** The first round is an alert, because this host may have rebooted. */
  #mustAlert = true;

  /** `node` is the name of this host. */
  constructor(node: string) {
    this.#node = node;
  }

  get hosts(): ReadonlyMap<string, ProbedHost> {
    return this.#hosts;
  }

  /** Replaces the hosts to probe, by name. New ones among `unreachable` start in that state. */
  set(targets: ReadonlyMap<string, ProbeTarget>, unreachable: readonly string[] = []): void {
    const before = this.#hosts;
    this.#hosts = new Map();
    this.#byAddress = new Map();
    for (const [name, { address, mtu }] of targets) {
      const known = before.get(name);
      const state = unreachable.includes(name) ? 'unreachable' : 'unknown';
      const host = known?.address === address ? known : new ProbedHost(name, address, state);
      if (host.mtu.full !== mtu) host.mtu = new PathMtu(mtu);
      this.#hosts.set(name, host);
      this.#byAddress.set(address, [...(this.#byAddress.get(address) ?? []), host]);
    }
    const kept = [...this.#probed].filter((host) => this.#hosts.get(host.name) === host);
    this.#probed = new Set(kept);
    this.#arrange();
  }

  /** Evaluates the last round and sends the next one. Returns the time until the next call, in ms. */
  round(transport: ProbeTransport): number {
    this.#round++;
    const isAlerted = this.#evaluate(transport);
    const isAlert = this.#mustAlert;
    this.#hasProbedAll = isAlert || isAlerted;
    const hosts = this.#choose();
    this.#probed = new Set();
    let isUrgent = this.#hasProbedAll;
    for (const host of hosts) {
      const { address, token, mtu } = host;
      if (this.#needsSmallProbe(host)) transport.send({ address, token, size: 0, isAlert });
      for (const size of mtu.sizes()) transport.send({ address, token, size, isAlert: false });
      this.#probed.add(host);
      isUrgent ||= host.isInDoubt || mtu.isSearching;
    }
    this.#mustAlert = false;
    return isUrgent ? FAST_ROUND_MS : ROUND_MS;
  }

  /** For a routine check of the MTU, the large probe is enough. If it is lost, the host is in doubt in the next round. */
  #needsSmallProbe(host: ProbedHost): boolean {
    const isRoutine = host.mtu.isChecking && !host.mtu.isSearching && !host.isInDoubt;
    return !isRoutine || this.#hasProbedAll || this.#neighbours.includes(host);
  }

  /** Returns whether another host has sent an alert. */
  #evaluate(transport: ProbeTransport): boolean {
    const changed = new Set<ProbedHost>();
    const isAlerted = transport.receive((reply) => {
      const host = this.#byAddress.get(reply.address)?.find(({ token }) => token === reply.token);
      if (host === undefined) return;
      if (host.reply?.boot !== reply.boot) changed.add(host);
      host.take(reply);
      this.#probed.add(host);
    });
    for (const host of this.#probed) {
      const before = host.state;
      host.endRound();
      if (host.state !== before) changed.add(host);
      const hasReturned = before === 'unreachable' && host.state === 'reachable';
      if (hasReturned) host.alertedIn = -Infinity;
      if ((hasReturned && !this.#hasProbedAll) || this.#isNewSuspect(host)) this.#mustAlert = true;
    }
    if (changed.size > 0) {
      this.#arrange();
      this.onChange.emit([...changed]);
    }
    return isAlerted;
  }

  #isNewSuspect(host: ProbedHost): boolean {
    if (host.misses < ALERT_MISSES || !this.#neighbours.includes(host)) return false;
    // the second condition: it may be lost soon after an alert without cause
    const isDue = this.#round >= host.alertedIn + ALERT_ROUNDS || host.misses === 2 * ALERT_MISSES;
    if (isDue) host.alertedIn = this.#round;
    return isDue;
  }

  #choose(): Set<ProbedHost> {
    const open = [...this.#probed].filter((host) => host.isInDoubt || host.mtu.isChecking);
    const free = CHECKS - open.filter(({ mtu }) => mtu.isChecking).length;
    const due = this.#checks
      .take(this.#live, free)
      .filter(({ checkedIn }) => this.#round >= checkedIn + CHECK_ROUNDS);
    for (const host of due) {
      host.checkedIn = this.#round;
      host.mtu.start();
    }
    if (this.#hasProbedAll) return new Set(this.#hosts.values());
    return new Set([...this.#neighbours, ...open, ...due, ...this.#retries.take(this.#unreachable, RETRIES)]);
  }

  #arrange(): void {
    const sorted = [...this.#hosts.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
    const ring = [
      ...sorted.filter(({ name }) => name > this.#node),
      ...sorted.filter(({ name }) => name <= this.#node),
    ];
    this.#live = ring.filter(({ state }) => state !== 'unreachable');
    this.#unreachable = ring.filter(({ state }) => state === 'unreachable');
    this.#neighbours = [...this.#live.slice(0, NEIGHBOURS), ...this.#live.slice(-NEIGHBOURS)];
  }
}
