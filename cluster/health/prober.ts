/**
 * Finds out within seconds that another host of the cluster has failed or returned, and how large a packet to it can be
 * (the path MTU). It sends "probes", small request packets that the other host's kernel answers, in rounds of 400 ms.
 * Probing every host in every round would grow with the square of the cluster's size, so the hosts form a ring, sorted
 * by name. Each round probes the two nearest hosts on each side (the "neighbours"), and a few of the others in
 * rotation.
 *
 * A host that gets no reply from a neighbour, or sees a host return, sends an alert to all hosts, and each of them
 * probes all hosts once. So every host relies only on its own probes, and the failure of many hosts is found as fast as
 * that of one. The rotating probes also measure the path MTU.
 *
 * For example, with hosts a to h, host a probes b, c, g and h every 400 ms. If c misses two rounds, a sends an alert.
 * Now f probes c too, and repeats that every 200 ms. Each host marks c as unreachable after six misses of its own.
 */
import { Listeners } from '../../base/core/index.ts';
import { randomBytes } from 'node:crypto';

const ROUND_MS = 400;
/** The time between two rounds while a host has missed a probe, or its state is unknown. */
const FAST_ROUND_MS = 200;
/** Hosts on each side of the ring that every round probes. */
const NEIGHBOURS = 2;
/** The number of hosts per round whose path MTU is checked, and the number of rounds until a host is checked again. */
const MTU_CHECKS = 8;
const CHECK_ROUNDS = 5;
/** Unreachable hosts that one round probes. */
const RETRIES = 4;
/**
 * The number of missed probes after which a neighbour causes an alert, and the number of rounds until it can cause the
 * next one. The pause limits the alerts for a neighbour that only loses some packets.
 */
const ALERT_MISSES = 2;
const ALERT_ROUNDS = 25;
/**
 * The number of rounds in a row without a reply after which a host is unreachable. Rounds are counted instead of time,
 * because this process may be stalled.
 */
const MISSES = 6;
/** An MTU check ends after this many rounds in which the host replies, but to no larger probe than before. */
const ATTEMPTS = 4;
/** The most rounds that distance adds to these numbers. */
const MAX_LAG = 10;

/** Sends and receives the probes. network/datapath/overlay/probes.ts implements it. */
export interface ProbeTransport {
  /**
   * Sends a probe. `size` is that of the IP packet, 0 for the smallest one. Throws an error if this host cannot send.
   */
  send(request: { address: string; size: number; token: bigint; isAlert: boolean }): void;
  /** Reports the replies since the last call. Returns whether an alert has arrived. */
  receive(onReply: (reply: ProbeReply) => void): boolean;
}

export interface ProbeTarget {
  address: string;
  /** The size of the largest packet that containers send to this host. */
  mtu: number;
}

export class Prober {
  /** Called after a round with the hosts whose state has changed, or whose reply has a new boot number. */
  readonly onChange = new Listeners<[hosts: readonly ProbedHost[]]>();
  readonly #node: string;
  #hosts = new Map<string, ProbedHost>();
  #byAddress = new Map<string, ProbedHost[]>();
  /** The hosts that are not unreachable, in the order of the ring, starting after this host. */
  #live: ProbedHost[] = [];
  #unreachable: ProbedHost[] = [];
  #neighbours: ProbedHost[] = [];
  /** The hosts of the last round. */
  #probed = new Set<ProbedHost>();
  readonly #mtuCheckRotation = new Rotation();
  readonly #retryRotation = new Rotation();
  #round = 0;
  /** Whether the last round went to all hosts. */
  #hasProbedAll = false;
  /**
   * Whether the next round sends an alert. The first round does, so that all hosts probe this one and notice at once if
   * it has rebooted.
   */
  #mustAlert = true;

  /** `node` is the name of this host. */
  constructor(node: string) {
    this.#node = node;
  }

  get hosts(): ReadonlyMap<string, ProbedHost> {
    return this.#hosts;
  }

  /**
   * The hosts that the last round has probed. The next round adds the hosts with late replies to this set, and then
   * replaces it.
   */
  get probed(): ReadonlySet<ProbedHost> {
    return this.#probed;
  }

  /** Replaces the hosts to probe, by name. A new host starts as unreachable if `unreachable` lists it. */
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
    this.#rebuildRing();
  }

  /**
   * Evaluates the last round and sends the next one, to all hosts if `wantsAll` is set. Returns the time until the next
   * call, in ms.
   */
  round(transport: ProbeTransport, wantsAll = false): number {
    this.#round++;
    const isAlerted = this.#evaluate(transport);
    const isAlert = this.#mustAlert;
    let isUrgent = isAlert || isAlerted;
    this.#hasProbedAll = isUrgent || wantsAll;
    const hosts = this.#choose();
    this.#probed = new Set();

    for (const host of hosts) {
      const { address, token, mtu } = host;
      if (this.#needsSmallProbe(host)) transport.send({ address, token, size: 0, isAlert });
      // `sizes` is empty unless the host's path MTU is being checked.
      for (const size of mtu.sizes()) transport.send({ address, token, size, isAlert: false });
      this.#probed.add(host);
      isUrgent ||= host.isInDoubt || mtu.isSearching;
    }
    this.#mustAlert = false;
    return isUrgent ? FAST_ROUND_MS : ROUND_MS;
  }

  /**
   * Returns whether a host gets a small probe beside the large one. For a routine check of the MTU, the large one is
   * enough: if it is lost, that counts as a miss, and the next round sends both.
   */
  #needsSmallProbe(host: ProbedHost): boolean {
    const isRoutine = host.mtu.isChecking && !host.mtu.isSearching && !host.isInDoubt;
    return !isRoutine || this.#hasProbedAll || this.#neighbours.includes(host);
  }

  /** Reads the replies and updates the states of the probed hosts. Returns whether another host has sent an alert. */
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
      this.#rebuildRing();
      this.onChange.emit([...changed]);
    }
    return isAlerted;
  }

  /** Returns whether a neighbour has missed enough probes to cause an alert now, and if so records the round. */
  #isNewSuspect(host: ProbedHost): boolean {
    const misses = host.misses - host.lag;
    if (misses < ALERT_MISSES || !this.#neighbours.includes(host)) return false;
    // The second condition covers a neighbour that really fails soon after a false alert.
    const isDue = this.#round >= host.alertedIn + ALERT_ROUNDS || misses === 2 * ALERT_MISSES;
    if (isDue) host.alertedIn = this.#round;
    return isDue;
  }

  /** Returns the hosts for this round, and starts the MTU checks that are due. */
  #choose(): Set<ProbedHost> {
    // The hosts whose state or MTU check is still undecided are probed again.
    const undecidedHosts = [...this.#probed].filter((host) => host.isInDoubt || host.mtu.isChecking);
    const freeChecks = MTU_CHECKS - undecidedHosts.filter(({ mtu }) => mtu.isChecking).length;
    const due = this.#mtuCheckRotation
      .take(this.#live, freeChecks)
      .filter(({ checkedIn }) => this.#round >= checkedIn + CHECK_ROUNDS);
    for (const host of due) {
      host.checkedIn = this.#round;
      host.mtu.start();
    }
    if (this.#hasProbedAll) return new Set(this.#hosts.values());
    return new Set([
      ...this.#neighbours,
      ...undecidedHosts,
      ...due,
      ...this.#retryRotation.take(this.#unreachable, RETRIES),
    ]);
  }

  /** Rebuilds the ring and the neighbours after hosts or their states have changed. */
  #rebuildRing(): void {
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

/** Takes the items of a list in turns. The list may change between calls. */
export class Rotation {
  #next = 0;

  /** Returns the next items, each at most once. */
  take<T>(items: readonly T[], count: number): T[] {
    const taken: T[] = [];
    while (taken.length < Math.min(count, items.length)) {
      this.#next %= items.length;
      taken.push(items[this.#next++]!);
    }
    return taken;
  }
}

export type Reachability = 'unknown' | 'reachable' | 'unreachable';

export interface ProbeReply {
  address: string;
  /** Size and token of the request. */
  size: number;
  token: bigint;
  latencyMs: number;
  /** A number that changes when the host reboots. */
  boot: number;
  /**
   * The time since the agent of the replying host last sent a probe. The kernel replies even without an agent, so a
   * large value shows that the agent is stopped.
   */
  idleSeconds: number;
}

/** What the probes show about one other host. */
export class ProbedHost {
  readonly name: string;
  readonly address: string;
  /** The number that replies must repeat, so that only a machine that gets the requests can answer them. */
  readonly token = randomBytes(8).readBigUInt64LE();
  state: Reachability;
  /** The first reply of the last round that had one. */
  reply: ProbeReply | undefined;
  mtu = new PathMtu(0);
  /** The number of rounds in a row in which it was probed and did not reply. */
  misses = 0;
  /** The round in which its path MTU was last checked, and the round in which it last caused an alert. */
  checkedIn = -Infinity;
  alertedIn = -Infinity;
  /** Size of the largest reply in this round. */
  #largest: number | undefined;

  constructor(name: string, address: string, state: Reachability) {
    this.name = name;
    this.address = address;
    this.state = state;
  }

  /**
   * Whether its state is unknown, or it has missed a probe but still counts as reachable. The next round probes it
   * again.
   */
  get isInDoubt(): boolean {
    return this.state === 'unknown' || (this.state === 'reachable' && this.misses > 0);
  }

  /**
   * The further rounds that a distant host gets before a missing reply counts. They last two round trips: one for the
   * probe that may be lost, and one for those that repeat it.
   */
  get lag(): number {
    return Math.min(Math.floor((2 * (this.reply?.latencyMs ?? 0)) / FAST_ROUND_MS), MAX_LAG);
  }

  /** Records a reply of the current round. */
  take(reply: ProbeReply): void {
    if (this.#largest === undefined || this.reply?.boot !== reply.boot) this.reply = reply;
    this.#largest = Math.max(this.#largest ?? 0, reply.size);
  }

  /** Ends a round in which it was probed, or has answered late. */
  endRound(): void {
    const largest = this.#largest;
    this.#largest = undefined;
    if (largest !== undefined) {
      this.misses = 0;
      this.state = 'reachable';
      this.mtu.endRound(largest, this.lag);
    } else if (++this.misses >= MISSES + this.lag) {
      this.state = 'unreachable';
      this.mtu.cancel();
    }
  }
}

/**
 * Finds the largest packet that reaches a host and returns. A check takes one round of probes if nothing has changed.
 */
export class PathMtu {
  /** Largest packet that this host sends to the other one. */
  readonly full: number;
  /** Result of the last check. */
  size: number | undefined;
  /** The running check: the size of its largest reply, and the number of rounds in a row that brought no larger one. */
  #check: { largest: number; failures: number; isSearching: boolean } | undefined;

  constructor(full: number) {
    this.full = full;
  }

  get isChecking(): boolean {
    return this.#check !== undefined;
  }

  /** Whether the first round of the check did not confirm the last result, so that other sizes are being tried. */
  get isSearching(): boolean {
    return this.#check?.isSearching === true;
  }

  start(): void {
    this.#check ??= { largest: 0, failures: 0, isSearching: false };
  }

  cancel(): void {
    this.#check = undefined;
  }

  /** Returns the sizes to send in this round. A search finds at least one bit of the result in each round. */
  sizes(): number[] {
    const { full, size = full } = this;
    if (this.#check === undefined) return [];
    const { largest, isSearching } = this.#check;
    // The last result still holds if `size` passes and one byte more does not. `full` detects a repaired path.
    if (!isSearching) return size === full ? [full] : [size, size + 1, full];
    const sizes = [full];
    for (let step = 1; largest + step < full; step *= 2) sizes.push(largest + step);
    return sizes;
  }

  /** Ends a round in which the host has answered. `answered` is the size of the largest reply. */
  endRound(answered: number, lag = 0): void {
    const check = this.#check;
    if (check === undefined) return;
    const isConfirmed = answered === this.full || (!check.isSearching && answered === this.size);
    check.failures = answered > check.largest ? 0 : check.failures + 1;
    check.largest = Math.max(check.largest, answered);
    check.isSearching = true;
    if (!isConfirmed && check.failures < ATTEMPTS + lag) return;
    this.size = Math.min(check.largest, this.full);
    this.cancel();
  }
}
