/**
 * Defines the reports that hosts send each other about floating addresses, and keeps the last report of each host. One
 * host "holds" a floating address on an interface, and another host must take it over when the holder fails. Every host
 * runs the same election on these reports (holding.ts), so no coordinator is needed. Only recent reports of running
 * hosts count, so a failed host drops out of the election. exchange.ts sends the reports.
 */
import { type Clock, Listeners } from '../../base/core/index.ts';

export interface OfferedPort {
  port: number;
  protocol: string;
  service: string;
  network: string;
}

/**
 * A host's candidacy for one address: the ports that it publishes there, how many of them it can serve, and whether it
 * holds the address.
 */
export interface Offer {
  ports: OfferedPort[];
  /** Number of the ports for which it reaches a backend; 0 if there is an obstacle. */
  served: number;
  /**
   * The reason why it cannot hold the address although it has backends. It is shown after the host's name, as in "b is
   * not among --hosts".
   */
  obstacle?: string;
  /** Whether it holds the address now. */
  isHeld: boolean;
}

export interface Report {
  /** A random ID that differs between starts of the agent. */
  process: string;
  /** A counter that increases with each change of the report. */
  sequence: number;
  /**
   * A number that changes when the host reboots. If its replies to probes have another one, the host has rebooted since
   * this report, which is then invalid.
   */
  boot?: number | undefined;
  /** The offers by address. */
  offers: Record<string, Offer>;
}

/** The other hosts of the cluster. A single host has none. */
export interface OtherHosts {
  /** Returns the names of the hosts, including those that are switched off. */
  names(): string[];
  /** Whether a host answers probes, and its agent runs or has run until a moment ago. */
  isLive(name: string, boot?: number): boolean;
  /** Returns the hosts' own addresses, which are not floating ones. */
  addresses(): [host: string, address: string][];
}

/**
 * The time after which a report expires. Reports are repeated every 10 s. If those of the holder stop arriving, this
 * host takes the address too, because two holders are better than none.
 */
const VALID_MS = 35_000;

export class Reports {
  /** Called after a host has reported something new. */
  readonly onChange = new Listeners();
  readonly #hosts: OtherHosts;
  readonly #clock: Clock;
  readonly #last = new Map<string, { report: Report; at: number }>();

  constructor(hosts: OtherHosts, clock: Clock) {
    this.#hosts = hosts;
    this.#clock = clock;
  }

  /** Stores a host's report, unless a newer one has arrived before it. */
  receive(host: string, report: Report): void {
    const before = this.#last.get(host)?.report;
    // Sequence numbers start again with each agent process, so the report of another process always counts as newer.
    const advance = before?.process === report.process ? report.sequence - before.sequence : 1;
    if (advance >= 0) this.#last.set(host, { report, at: this.#clock.now() });
    if (advance > 0) this.onChange.emit();
  }

  /** Returns the time since a host has last reported, in ms. */
  ageOf(host: string): number {
    return this.#clock.now() - (this.#last.get(host)?.at ?? -Infinity);
  }

  /** Returns the offers of the live hosts whose reports have not expired, by host. */
  live(): Map<string, Report['offers']> {
    const isCurrent = (host: string): boolean =>
      this.ageOf(host) < VALID_MS && this.#hosts.isLive(host, this.#last.get(host)?.report.boot);
    return new Map([...this.all()].filter(([host]) => isCurrent(host)));
  }

  /** Returns the last offers of all hosts that still belong to the cluster. */
  all(): Map<string, Report['offers']> {
    return new Map(
      this.#hosts.names().flatMap((host) => {
        const last = this.#last.get(host);
        return last === undefined ? [] : [[host, last.report.offers] as const];
      }),
    );
  }
}

/** Returns the offers for one address, by host. */
export function offersFor(address: string, hosts: ReadonlyMap<string, Report['offers']>): Map<string, Offer> {
  const offers = new Map<string, Offer>();
  for (const [host, { [address]: offer }] of hosts) if (offer !== undefined) offers.set(host, offer);
  return offers;
}
