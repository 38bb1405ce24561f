/**
 * The main loop for floating addresses, the IP addresses of services that move to another host when one fails. Hosts
 * choose the holder by comparing "offers": each host reports for how many of the address's ports it reaches a backend
 * (reports.ts).
 *
 * One background task repeats a "step": `Holdings` takes or releases addresses on this host, and `Exchange` sends the
 * result to the other hosts. From the offers of all hosts, this file also builds the output of `weir floating list`,
 * and the warnings of `weir status` about addresses that clients cannot use.
 */
import {
  type api,
  type Clock,
  describeError,
  type Log,
  type Supervisor,
  type Task,
} from '../../base/core/index.ts';
import type { FloatingPorts } from '../../network/service/index.ts';
import type { Use } from './commands.ts';
import type { Devices } from './devices.ts';
import { type Ask, Exchange } from './exchange.ts';
import { Holdings, type HoldingsOptions } from './holdings.ts';
import { HookAnnouncer } from './hook-announcer.ts';
import { NeighbourAnnouncer } from './neighbour-announcer.ts';
import { byAddress } from './range.ts';
import {
  type Offer,
  type OfferedPort,
  offersFor,
  type OtherHosts,
  type Report,
  type Reports,
} from './reports.ts';
import { runHook } from './run-hook.ts';
import type { FloatingTable } from './table.ts';

const STEP_MS = 500;
/** The shorter interval between steps while an offer has just changed. */
const SETTLING_MS = 100;
const MAX_RETRY_MS = 1_000;
/** The most problems that the line of `weir status` shows. */
const SHOWN = 3;

export interface FloatingOptions extends Pick<HoldingsOptions, 'node' | 'protect' | 'boot'> {
  table: FloatingTable;
  reports: Reports;
  hosts: OtherHosts;
  devices: Devices;
  ports: Pick<FloatingPorts, 'list' | 'declared'>;
  ask: Ask;
  /** The program of the setting `floating-hook`. */
  hook: string | undefined;
  supervisor: Supervisor;
  clock: Clock;
  log: Log;
}

export class Floating {
  readonly exchange: Exchange;
  readonly #options: FloatingOptions;
  readonly #holdings: Holdings;
  readonly #hook: HookAnnouncer | undefined;
  readonly #closing = new AbortController();
  #task: Task | undefined;
  #watch: Disposable | undefined;

  constructor(options: FloatingOptions) {
    this.#options = options;
    const { hook: program, clock, log, ports } = options;
    const { signal } = this.#closing;
    const onEnded = (): void => this.wake();
    this.#hook =
      program === undefined
        ? undefined
        : new HookAnnouncer({
            call: (action, address) => runHook(program, { action, address, signal }),
            clock,
            log,
            onEnded,
          });
    const neighbours = new NeighbourAnnouncer(clock);
    this.#holdings = new Holdings({
      ...options,
      neighbours,
      hook: this.#hook,
      frontends: () => ports.list(),
    });
    this.exchange = new Exchange({ ...options, own: () => this.#holdings.report, onEnded });
  }

  get isInUse(): boolean {
    return this.#options.table.ranges.length > 0 || !this.#holdings.isEmpty;
  }

  get ranges(): readonly api.FloatingRange[] {
    return this.#options.table.ranges;
  }

  /** Finds the addresses that this host holds already. Call it before the services are written. */
  restore(): void {
    this.#holdings.restore();
  }

  /**
   * Closes the unpublished ports of new addresses in the datapath, and schedules a step. Call it after the ports of
   * services have changed, and once when they are restored.
   */
  notePorts(): void {
    try {
      this.#holdings.protect();
    } catch (error) {
      // The next step tries again, and shows the failure in the status.
      this.#options.log.debug('cannot write the floating addresses', { reason: describeError(error) });
    }
    this.wake();
  }

  serve(): void {
    this.#holdings.assess();
    const name = 'hold floating addresses';
    this.#task = this.#options.supervisor.start({
      name,
      run: () => this.#step(),
      maxRetryMs: MAX_RETRY_MS,
      // If the task keeps failing, `weir status` reports a failure instead of a warning.
      isVital: true,
    });
  }

  /** Schedules a new decision on which host holds each address. Call it after any input of that decision has changed. */
  wake(): void {
    this.#task?.wake();
  }

  /** Stops the tasks. The addresses stay on their devices, and their lifetime is renewed once more. */
  async close(): Promise<void> {
    const task = this.#task;
    this.#task = undefined;
    await task?.stop();
    this.#watch?.[Symbol.dispose]();
    this.#closing.abort();
    if (task !== undefined) this.#holdings.renew();
  }

  list(): api.FloatingAddress[] {
    return listAddresses(this.#overview());
  }

  /** Returns what services on this host and on other live hosts publish now. */
  uses(): Use[] {
    const { ports, reports } = this.#options;
    const own = [...ports.declared(), ...ports.list().map(({ address: on, service }) => ({ on, service }))];
    const others = [...reports.live().values()].flatMap((offers) => Object.entries(offers));
    return [
      ...own.map(({ on, service }) => ({
        on,
        service: service.name,
        network: service.networks[0] ?? '',
        isElsewhere: false,
      })),
      ...others.flatMap(([on, offer]) =>
        offer.ports.map(({ service, network }) => ({ on, service, network, isElsewhere: true })),
      ),
    ];
  }

  status(): api.Component {
    const { node, table } = this.#options;
    const problems = [
      ...this.#holdings.problems(),
      ...findProblems(this.#overview()),
      ...this.exchange.problems(),
    ];
    const more = problems.length > SHOWN ? [`${problems.length - SHOWN} more`] : [];
    if (problems.length > 0)
      return { state: 'warning', message: [...problems.slice(0, SHOWN), ...more].join('; ') };
    const held = this.list().filter(({ hosts }) => hosts.length > 0);
    const here = held.filter(({ hosts }) => hosts.includes(node));
    const ranges = table.ranges.map(({ name }) => name).join(', ');
    return { state: 'ok', message: `${held.length} in use, ${here.length} on this host; ranges: ${ranges}` };
  }

  counters(): { takeovers: number; hookFailures: number } {
    return { takeovers: this.#holdings.takeovers, hookFailures: this.#hook?.failures ?? 0 };
  }

  #overview(): Overview {
    const { node, table, reports } = this.#options;
    const live = new Map([[node, this.#holdings.report.offers], ...reports.live()]);
    return { table, live, lost: new Map([...reports.all()].filter(([host]) => !live.has(host))) };
  }

  /**
   * Updates the addresses and exchanges reports. Returns the time until the next step, or undefined on a host without
   * ranges.
   */
  async #step(): Promise<number | undefined> {
    const { devices, table, hosts } = this.#options;
    try {
      const live = hosts.names().filter((host) => hosts.isLive(host));
      this.#holdings.step({ hosts: live, isInformed: this.exchange.isInformed });
    } finally {
      if (this.isInUse) this.exchange.run();
    }
    if (!table.ranges.some(({ announce }) => announce === 'route')) await devices.removeEdge();
    else devices.edge();
    if (this.isInUse) {
      this.#watch ??= devices.watch(() => this.wake());
      return this.#holdings.isSettling ? SETTLING_MS : STEP_MS;
    }
    this.#watch?.[Symbol.dispose]();
    this.#watch = undefined;
    return undefined;
  }
}

// Lists the floating addresses with their holders and services, and finds those that clients cannot use.

export interface Overview {
  table: Pick<FloatingTable, 'rangeOf' | 'reservations'>;
  /** The offers of this host and of the other live ones. */
  live: ReadonlyMap<string, Report['offers']>;
  /** The last offers of the hosts that are not live, or whose report has expired. */
  lost: ReadonlyMap<string, Report['offers']>;
}

/** Returns the floating addresses, also those that are only reserved. */
export function listAddresses({ table, live }: Overview): api.FloatingAddress[] {
  return addressesIn([...live.values()], table.reservations.keys()).flatMap((address) => {
    const range = table.rangeOf(address);
    if (range === undefined) return [];
    const offers = offersFor(address, live);
    const names = [
      table.reservations.get(address)?.service ?? [],
      offeredPorts(offers).map(({ service }) => service),
    ];
    const services = [...new Set(names.flat())].toSorted();
    return { address, range: range.name, announce: range.announce, hosts: findHolders(offers), services };
  });
}

/** Returns a sentence for each address with published ports that no host holds, or whose holder lacks one of them. */
export function findProblems({ table, live, lost }: Overview): string[] {
  return addressesIn([...live.values(), ...lost.values()]).flatMap((address) => {
    const [offers, lostOffers] = [offersFor(address, live), offersFor(address, lost)];
    const holders = findHolders(offers);
    const [port] = [...offeredPorts(offers), ...offeredPorts(lostOffers)];
    if (port === undefined || table.rangeOf(address) === undefined) return [];
    if (holders.length > 0) return holders.flatMap((host) => describeMissingPort(address, host, offers));
    const reasons = [
      ...[...offers].map(([host, offer]) => `${host} ${offerReason(offer)}`),
      ...[...lostOffers.keys()].map((host) => `${host} does not answer`),
    ];
    return `no host holds ${address} of service ${port.service}: ${reasons.join(', ')}`;
  });
}

/** Returns why a host does not hold an address, as words that follow its name. */
function offerReason({ obstacle, served }: Offer): string {
  return obstacle ?? (served === 0 ? 'reaches no healthy backend' : 'has not announced it yet');
}

/**
 * Describes a port that another host publishes on the address, but the holder does not. That happens if two services
 * share the address, and one is on a network that the holder does not have.
 */
function describeMissingPort(address: string, holder: string, offers: ReadonlyMap<string, Offer>): string[] {
  const holderPorts = offers.get(holder)?.ports ?? [];
  const isServed = ({ port, protocol, service }: OfferedPort): boolean =>
    holderPorts.some((each) => each.port === port && each.protocol === protocol && each.service === service);
  const missing = offeredPorts(offers).find((port) => !isServed(port));
  if (missing === undefined) return [];
  const { service, network, port, protocol } = missing;
  return [
    `${holder} holds ${address} without port ${port}/${protocol} of service ${service} on network ${network}: make that network cluster-wide, or give the service another address`,
  ];
}

/** Returns the addresses of these offers and the `reserved` ones, sorted and each once. */
function addressesIn(offers: readonly Report['offers'][], reserved: Iterable<string> = []): string[] {
  return [...new Set([...reserved, ...offers.flatMap((each) => Object.keys(each))])].toSorted(byAddress);
}

function offeredPorts(offers: ReadonlyMap<string, Offer>): OfferedPort[] {
  return [...offers.values()].flatMap(({ ports }) => ports);
}

function findHolders(offers: ReadonlyMap<string, Offer>): string[] {
  return [...offers].flatMap(([host, { isHeld }]) => (isHeld ? host : [])).toSorted();
}
