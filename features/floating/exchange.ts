/**
 * Sends this host's report on floating addresses to every other host, and receives theirs. A report lists those that a
 * host could serve or has now (reports.ts), and each host decides from all reports which addresses it takes.
 *
 * The reports go directly from agent to agent, so that an address can move even while etcd is down. They are sent after
 * each change, and every ten seconds. A host is "live" if it answers probes and its agent runs.
 */
import { type Clock, describeError } from '../../base/core/index.ts';
import type { OtherHosts, Report, Reports } from './reports.ts';

/** Sends a question to another host's agent, and resolves to the answer. */
export type Ask = (host: string, question: string, body: unknown, timeoutMs?: number) => Promise<unknown>;

export const REPORT_QUESTION = 'floating-report';
const REPEAT_MS = 10_000;
const RETRY_MS = 500;
/** Shorter than the default for questions, because no newer report goes to a host while one is on its way. */
const TIMEOUT_MS = 2_000;

export interface ExchangeOptions {
  node: string;
  hosts: OtherHosts;
  reports: Reports;
  ask: Ask;
  clock: Clock;
  /** Returns the present report of this host. */
  own: () => Report;
  /** Called when an exchange has ended. */
  onEnded: () => void;
}

/** The state of the exchange with one other host. */
interface Contact {
  /** The sequence number of the last report that the host has received from this one; -1 before the first. */
  sequence: number;
  /** When the last attempt has ended; undefined before the first one. */
  endedAt?: number;
  isRunning: boolean;
  failure?: string | undefined;
}

export class Exchange {
  readonly #options: ExchangeOptions;
  readonly #contacts = new Map<string, Contact>();

  constructor(options: ExchangeOptions) {
    this.#options = options;
  }

  /**
   * Whether an exchange with each live host has been tried. Before that, this host cannot know which host holds an
   * address.
   */
  get isInformed(): boolean {
    return this.#live().every((host) => this.#contacts.get(host)?.endedAt !== undefined);
  }

  /** Returns a message for `weir status` about each live host from which this one cannot get a valid report. */
  problems(): string[] {
    const reported = this.#options.reports.live();
    return this.#live().flatMap((host) => {
      const failure = this.#contacts.get(host)?.failure;
      if (failure === undefined || reported.has(host)) return [];
      return `the agent of ${host} does not answer on TCP port 2482, so both hosts may hold an address: ${failure}`;
    });
  }

  /** Starts the exchanges that are due. An exchange with a host that has returned is due at once. */
  run(): void {
    const live = this.#live();
    for (const host of this.#contacts.keys()) if (!live.includes(host)) this.#contacts.delete(host);
    for (const host of live) {
      const contact = this.#contacts.get(host) ?? { sequence: -1, isRunning: false };
      this.#contacts.set(host, contact);
      if (this.#isDue(host, contact)) void this.#exchange(host, contact);
    }
  }

  /** Takes the report that another host has sent, and returns that of this host. */
  answer({ host, report }: { host: string; report: Report }): Report {
    this.#options.reports.receive(host, report);
    return this.#options.own();
  }

  #live(): string[] {
    const { hosts } = this.#options;
    return hosts.names().filter((host) => hosts.isLive(host));
  }

  /**
   * Whether to contact a host now: soon after a failure, if this host's report has changed, or as the regular repeat.
   */
  #isDue(host: string, { sequence, endedAt = -Infinity, isRunning, failure }: Contact): boolean {
    const { clock, own, reports } = this.#options;
    const waited = clock.now() - endedAt;
    if (isRunning) return false;
    if (failure !== undefined) return waited >= RETRY_MS;
    return sequence !== own().sequence || Math.min(waited, reports.ageOf(host)) >= REPEAT_MS;
  }

  async #exchange(host: string, contact: Contact): Promise<void> {
    const { node, ask, own, reports, clock, onEnded } = this.#options;
    const report = own();
    contact.isRunning = true;
    try {
      const answer = await ask(host, REPORT_QUESTION, { host: node, report }, TIMEOUT_MS);
      reports.receive(host, answer as Report);
      contact.sequence = report.sequence;
      contact.failure = undefined;
    } catch (error) {
      contact.failure = describeError(error);
    }
    contact.isRunning = false;
    contact.endedAt = clock.now();
    onEnded();
  }
}
