/**
 * Decides whether this host "holds" one floating address, that is, has it on an interface and announces it to the
 * network. A floating address belongs to a service, and must stay reachable when a host fails, also while etcd is down.
 * If it is announced by ARP or by the user's program (`--announce hook`), one host should hold it at a time. With
 * `--announce route`, every host that reaches a backend holds it.
 *
 * Each host reports an "offer" to the others: the number of the address's ports for which it reaches a backend. All
 * hosts run the same election on these offers (`electRole`): the largest offer wins, and a hash of address and host
 * name breaks a tie. While another host could take over, the address has a lifetime of 30 s in the kernel, which the
 * agent keeps renewing. So it disappears from a host whose agent has stopped.
 *
 * For example, the hosts a and b both serve port 80 of 192.168.1.240, and a has the higher hash, so a holds the
 * address. If a fails, b takes it and sends gratuitous ARP. When a is back, b keeps the address until a holds it. Then
 * b stops announcing it, and removes it 5 s later.
 */
import { createHash } from 'node:crypto';
import { describeError, type Log } from '../../base/core/index.ts';
import type { InterfaceAddress, Link } from '../../base/kernel/index.ts';
import type { Announcer } from './announcer.ts';
import type { Devices } from './devices.ts';
import type { Range } from './range.ts';
import type { Offer, OfferedPort } from './reports.ts';

/**
 * The delay before a smaller offer takes effect, and before a larger one lets the host take the address. Hosts learn of
 * a backend's start or end at different moments, and waiting for all of them avoids a needless move of the address.
 */
const SETTLE_MS = 500;
/**
 * The time for which a host keeps an address after its `Role` has become `yield`: a better host holds the address too,
 * or no host has a backend.
 */
const HAND_BACK_MS = 5_000;
/**
 * The lifetime of an address in the kernel. If the agent stops, other hosts take over after 20 s (`STOPPED_SECONDS` in
 * feature.ts). The address must last longer than that, so that it is never without a holder.
 */
const VALID_SECONDS = 30;
const RENEW_MS = 5_000;
/** After this many failed announcements in a row, the host leaves the address to another host for a while. */
const FAILURES = 3;
const STEP_BACK_MS = 60_000;

export interface HoldingOptions {
  address: string;
  announce: Range['announce'];
  node: string;
  devices: Pick<Devices, 'put' | 'remove' | 'edge'>;
  /** The announcer for the range's method. It is undefined for `route`, where the routing daemon announces the address. */
  announcer: Announcer | undefined;
  log: Log;
}

/** The inputs of one step for an address. */
export interface Situation {
  now: number;
  ports: (OfferedPort & { hasBackend: boolean })[];
  /** The uplink for the address, or why this host cannot hold it. */
  uplink: Link | { obstacle: string };
  /** The kernel's entries for the address, one for each interface that has it. */
  present: readonly InterfaceAddress[];
  /** The offers of the other live hosts. */
  others: ReadonlyMap<string, Offer>;
  /** The other live hosts, also those without an offer. */
  hosts: readonly string[];
  /** Whether this host has tried to get the report of every live host. Until then, `others` may lack the holder. */
  isInformed: boolean;
}

export class Holding {
  readonly announce: Range['announce'];
  /**
   * Whether this host holds the address. It stays true if the kernel has lost the address, which the next step adds
   * again.
   */
  isTaken: boolean;
  /** Number of times that this host has taken the address. */
  takeovers = 0;
  readonly #options: HoldingOptions;
  #ports: OfferedPort[] = [];
  #obstacle: string | undefined;
  /** The number of ports with a backend, as this host reports it. */
  #served = 0;
  /** The time of the last increase of `#served`. */
  #grownAt = -Infinity;
  /** The time since which fewer ports have a backend than `#served` says, while the decrease is delayed. */
  #shrunkAt: number | undefined;
  /** The time since which the role is `yield`. */
  #yieldsSince: number | undefined;
  /** When the address was last written to the kernel, and whether with a limited lifetime. */
  #renewal = { at: -Infinity, expires: false };
  /**
   * The link, live hosts and other holders at the last step that announced the address. It is undefined while the
   * address is not announced.
   */
  #announced: { link: string; hosts: readonly string[]; holders: readonly string[] } | undefined;
  /** Why this host has given up the address after a failure, and until when it offers nothing for it. */
  #failure: { reason: string; until: number } | undefined;

  /** `isTaken` is true if the kernel still has the address from before a restart. */
  constructor(options: HoldingOptions, isTaken: boolean) {
    this.#options = options;
    this.announce = options.announce;
    this.isTaken = isTaken;
  }

  get offer(): Offer {
    const { address, announcer } = this.#options;
    const isHeld = this.announce === 'hook' ? announcer?.isAnnounced(address) === true : this.isTaken;
    const obstacle = this.#obstacle;
    return { ports: this.#ports, served: this.#served, ...(obstacle !== undefined && { obstacle }), isHeld };
  }

  /** Why this host has failed to take or to announce the address. */
  get problem(): string | undefined {
    const { address, announcer } = this.#options;
    return this.#failure?.reason ?? announcer?.failureOf(address)?.reason;
  }

  /** Whether a change of the offer is waiting for `SETTLE_MS` to pass, so that the next step should come sooner. */
  isSettling(now: number): boolean {
    return this.#shrunkAt !== undefined || now < this.#grownAt + SETTLE_MS;
  }

  /** Updates the offer. */
  assess({ now, ports, uplink }: Pick<Situation, 'now' | 'ports' | 'uplink'>): void {
    if (this.#failure !== undefined && (now >= this.#failure.until || ports.length === 0))
      this.#failure = undefined;
    this.#ports = ports.map(({ hasBackend: _, ...port }) => port);
    this.#obstacle = 'obstacle' in uplink ? uplink.obstacle : this.#failure && 'has failed to announce it';
    this.#settle(now, this.#obstacle === undefined ? ports.filter(({ hasBackend }) => hasBackend).length : 0);
  }

  /** Updates the number of served ports. An increase counts at once, and a decrease usually only after `SETTLE_MS`. */
  #settle(now: number, served: number): void {
    if (served > this.#served) this.#grownAt = now;
    const isDecreaseDelayed =
      served < this.#served && this.#obstacle === undefined && this.announce !== 'route';
    this.#shrunkAt = isDecreaseDelayed ? (this.#shrunkAt ?? now) : undefined;
    if (this.#shrunkAt !== undefined && now < this.#shrunkAt + SETTLE_MS) return;
    this.#shrunkAt = undefined;
    this.#served = served;
  }

  /** Updates the offer, and then the kernel and the announcements. */
  step(situation: Situation): void {
    this.assess(situation);
    const { now, uplink, others } = situation;
    const role = electRole({ ...this.#options, own: this.offer, others });
    this.#yieldsSince = role === 'yield' && this.isTaken ? (this.#yieldsSince ?? now) : undefined;
    const mustRelease = role === 'drop' || now >= (this.#yieldsSince ?? Infinity) + HAND_BACK_MS;
    const shouldHold = this.isTaken ? !mustRelease : role === 'take' && this.#mayTake(situation);
    if (!shouldHold || 'obstacle' in uplink) return this.#giveUp(situation.present);
    try {
      this.#hold(situation, this.announce === 'route' ? this.#options.devices.edge() : uplink);
    } catch (error) {
      this.#releaseAfterFailure(situation, describeError(error), RENEW_MS);
    }
  }

  /** Renews the lifetime of the address, if it has one. */
  renew(present: Situation['present']): void {
    const { address, devices } = this.#options;
    if (this.#renewal.expires)
      for (const { ifindex } of present) devices.put(address, ifindex, VALID_SECONDS);
  }

  /**
   * Whether a host that has won the election may take the address now. In a cluster, it first waits for the others'
   * reports.
   */
  #mayTake({ now, hosts, isInformed }: Situation): boolean {
    if (this.announce === 'route' || hosts.length === 0) return true;
    return isInformed && now >= this.#grownAt + SETTLE_MS;
  }

  /** Puts the address on `link` or renews it there, removes it from other devices, and announces it. */
  #hold(situation: Situation, link: Link): void {
    const { address, devices, log } = this.#options;
    const { now, present, others, isInformed } = situation;
    const isMissing = !present.some(({ ifindex }) => ifindex === link.index);
    const hasRival = [...others.values()].some(({ served }) => served > 0);
    // If no other host could take over, the address gets no lifetime, and so stays while the agent is stopped.
    const expires = hasRival || !isInformed;
    if (isMissing || this.#isRenewalDue(now, expires)) {
      devices.put(address, link.index, expires ? VALID_SECONDS : undefined);
      this.#renewal = { at: now, expires };
    }
    for (const each of present) if (each.ifindex !== link.index) devices.remove(each);
    if (!this.isTaken) this.takeovers++;
    if (isMissing) log.info('this host holds a floating address', { address, device: link.name });
    this.isTaken = true;
    if (isInformed) this.#announce(situation, link, isMissing);
    if (hasRival) this.#leaveIfFailing(situation);
  }

  /** Releases the address if its announcement keeps failing, so that another host can take it. */
  #leaveIfFailing(situation: Situation): void {
    const failure = this.#options.announcer?.failureOf(this.#options.address);
    if (failure !== undefined && failure.count >= FAILURES)
      this.#releaseAfterFailure(situation, failure.reason, STEP_BACK_MS);
  }

  #isRenewalDue(now: number, expires: boolean): boolean {
    const { at, expires: before } = this.#renewal;
    return at === -Infinity || expires !== before || (expires && now >= at + RENEW_MS);
  }

  /**
   * Announces the address, and repeats that whenever neighbours may have learned another host for it: a host has
   * returned, or has stopped holding the address.
   */
  #announce({ others, hosts }: Situation, link: Link, isNew: boolean): void {
    const { address, announcer } = this.#options;
    const before = this.#announced;
    const holders = [...others].flatMap(([host, { isHeld }]) => (isHeld ? host : []));
    if (this.#yieldsSince !== undefined && holders.length > 0) {
      this.#announced = undefined;
      return announcer?.pause(address);
    }
    this.#announced = { link: `${link.index} ${link.mac}`, hosts, holders };
    const isSame =
      before?.link === this.#announced.link &&
      hosts.every((host) => before.hosts.includes(host)) &&
      before.holders.every((host) => holders.includes(host));
    if (isNew || !isSame) announcer?.start(address, link);
  }

  /** Releases the address after a failure, and leaves it to other hosts for `ms`. */
  #releaseAfterFailure({ now, present }: Situation, reason: string, ms: number): void {
    const { address, log } = this.#options;
    log.warn('cannot hold a floating address', { address, reason });
    this.#failure = { reason, until: now + ms };
    this.#giveUp(present);
  }

  /** Removes the address from all devices, and ends its announcement. */
  #giveUp(present: Situation['present']): void {
    const { address, devices, announcer, log } = this.#options;
    for (const each of present) devices.remove(each);
    if (!this.isTaken) return;
    this.isTaken = false;
    this.#announced = undefined;
    announcer?.stop(address);
    log.info('this host has given up a floating address', { address });
  }
}

/**
 * What a host does with an address:
 * - `take`: it holds the address.
 * - `keep`: it keeps the address if it has it, because a better host is ready but does not hold it yet.
 * - `yield`: it releases the address after a delay.
 * - `drop`: it releases the address at once.
 */
export type Role = 'take' | 'keep' | 'yield' | 'drop';

export interface Candidates {
  address: string;
  announce: Range['announce'];
  node: string;
  own: Pick<Offer, 'served' | 'obstacle'>;
  /** The offers of the other live hosts. */
  others: ReadonlyMap<string, Pick<Offer, 'served' | 'isHeld'>>;
}

/** Decides whether this host holds an address. Hosts with the same reports agree without a vote. */
export function electRole({ address, announce, node, own, others }: Candidates): Role {
  if (announce === 'route') return own.served > 0 ? 'take' : 'drop';
  const ready = [...others].filter(([, { served }]) => served > 0);
  // If no host has a backend, the address is kept for a moment, because a new backend may be about to start.
  if (own.served === 0) return own.obstacle === undefined && ready.length === 0 ? 'yield' : 'drop';
  const better = ready.filter(([host, { served }]) =>
    served === own.served ? electionRank(address, host) > electionRank(address, node) : served > own.served,
  );
  if (better.length === 0) return 'take';
  return better.some(([, { isHeld }]) => isHeld) ? 'yield' : 'keep';
}

/**
 * Returns the rank of a host for an address, by rendezvous hashing: a host that comes or goes moves only its own
 * addresses. All versions must compute it alike.
 */
function electionRank(address: string, host: string): string {
  return createHash('sha256').update(`${address} ${host}`).digest('hex');
}
