/** What each host tells the others about floating addresses, and the last report of each. */
import { type Clock, Listeners } from '../../base/core/index.ts';

export interface OfferedPort {
  port: number;
  protocol: string;
  service: string;
  network: string;
}

/** What a host can do for one address. */
export interface Offer {
  ports: OfferedPort[];
  /** Number of the ports for which it reaches a backend; 0 if there is an obstacle. */
  served: number;
  /** Why it cannot hold the address although it has backends, as the end of a sentence about the host. */
  obstacle?: string;
  isHeld: boolean;
}

export interface Report {
  /** Differs between starts of the agent. */
  process: string;
  /** Increases with each change. */
  sequence: number;
  /** The report is void if the probes show another boot of its host. */
  boot?: number | undefined;
  /** By address. */
  offers: Record<string, Offer>;
}

/** The other hosts of the cluster. A single host has none. */
export interface OtherHosts {
  /** Also those that are switched off. */
  names(): string[];
  /** Whether a host answers probes, and its agent runs or has run until a moment ago. */
  isLive(name: string, boot?: number): boolean;
  /** Returns their own addresses. */
  addresses(): [host: string, address: string][];
}

/** Reports are repeated much more often. Without them, two hosts hold an address rather than none. */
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

  /** Ignores a report that a later one has overtaken. */
  receive(host: string, report: Report): void {
    const before = this.#last.get(host)?.report;
    const step = before?.process === report.process ? report.sequence - before.sequence : 1;
    if (step >= 0) this.#last.set(host, { report, at: this.#clock.now() });
    if (step > 0) this.onChange.emit();
  }

  forget(host: string): void {
    if (this.#last.delete(host)) this.onChange.emit();
  }

  /** Returns the time since a host has last reported, in ms. */
  ageOf(host: string): number {
    return this.#clock.now() - (this.#last.get(host)?.at ?? -Infinity);
  }

  /** Returns the offers of the hosts that count now, by host. */
  live(): Map<string, Report['offers']> {
    const counts = (host: string): boolean =>
      this.ageOf(host) < VALID_MS && this.#hosts.isLive(host, this.#last.get(host)?.report.boot);
    return new Map([...this.all()].filter(([host]) => counts(host)));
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
