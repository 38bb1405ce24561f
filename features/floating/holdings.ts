/**
 * Manages all floating addresses on this host. This host "serves" an address if a service publishes a port there, and
 * "holds" it while the address is on one of its interfaces.
 *
 * In each step of the main loop, this file collects the inputs for each address, lets its `Holding` (holding.ts) take
 * or release it, and builds the report for the other hosts. That report has one "offer" for each address: this host's
 * candidacy to hold it. An address on an interface would expose all ports of the host, so the datapath must "protect"
 * it first, by closing its unpublished ports.
 */
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Clock, Log } from '../../base/core/index.ts';
import type { Link } from '../../base/kernel/index.ts';
import type { FloatingFrontend } from '../../network/service/index.ts';
import type { Announcer } from './announcer.ts';
import { type AddressView, type Devices, type Subnet, uplinkFor } from './devices.ts';
import { Holding, type Situation } from './holding.ts';
import type { HookAnnouncer } from './hook-announcer.ts';
import { offersFor, type Report, type Reports } from './reports.ts';
import type { FloatingTable } from './table.ts';

export interface HoldingsOptions {
  node: string;
  table: Pick<FloatingTable, 'rangeOf'>;
  reports: Pick<Reports, 'live'>;
  devices: Pick<Devices, 'view' | 'uplinks' | 'put' | 'remove' | 'edge'>;
  /** The announcer for ARP and NDP. */
  neighbours: Announcer;
  /** The announcer that runs the user's program. It is undefined without the setting `floating-hook`. */
  hook: HookAnnouncer | undefined;
  /** Returns the ports that services publish on floating addresses. */
  frontends: () => readonly FloatingFrontend[];
  /** Sets the addresses on which the datapath accepts only ping and the published ports. */
  protect: (addresses: readonly string[]) => void;
  /** Returns a number that changes when this host reboots. */
  boot: () => number | undefined;
  clock: Clock;
  log: Log;
}

interface Host {
  addresses: AddressView;
  uplinks: readonly Link[];
  subnets: readonly Subnet[];
}

export class Holdings {
  readonly #options: HoldingsOptions;
  readonly #byAddress = new Map<string, Holding>();
  #report: Report = { process: randomUUID(), sequence: 0, offers: {} };
  /** The addresses that were last passed to `protect`. */
  #protected: string[] | undefined;
  /** The takeovers of addresses that are no longer in `#byAddress`, so that the metric never decreases. */
  #formerTakeovers = 0;

  constructor(options: HoldingsOptions) {
    this.#options = options;
  }

  /** The offers of this host, as of the last step. */
  get report(): Report {
    return this.#report;
  }

  get isEmpty(): boolean {
    return this.#byAddress.size === 0;
  }

  /** Number of times that this host has taken an address. */
  get takeovers(): number {
    return [...this.#byAddress.values()].reduce(
      (sum, { takeovers }) => sum + takeovers,
      this.#formerTakeovers,
    );
  }

  get isSettling(): boolean {
    return [...this.#byAddress.values()].some((holding) => holding.isSettling(this.#options.clock.now()));
  }

  problems(): string[] {
    return [...this.#byAddress].flatMap(([address, { problem }]) =>
      problem === undefined ? [] : `cannot announce ${address}: ${problem}`,
    );
  }

  /** Keeps the addresses that the kernel has from before a restart, unless their range is gone. */
  restore(): void {
    const { devices, table } = this.#options;
    for (const each of devices.view().floating)
      if (table.rangeOf(each.address) === undefined) devices.remove(each);
      else this.#add(each.address, true);
  }

  /**
   * Writes the current floating addresses to the datapath, which closes their unpublished ports. An address stays
   * protected while the kernel has it.
   */
  protect(): void {
    const taken = [...this.#byAddress].flatMap(([address, { isTaken }]) => (isTaken ? address : []));
    const addresses = [
      ...new Set([...this.#options.frontends().map(({ address }) => address), ...taken]),
    ].toSorted();
    if (isDeepStrictEqual(addresses, this.#protected)) return;
    this.#options.protect(addresses);
    this.#protected = addresses;
  }

  /** Updates what this host offers for each address (reports.ts), without taking or releasing any. */
  assess(): void {
    for (const [holding, situation] of this.#situations({ hosts: [], isInformed: false }))
      holding.assess(situation);
    this.#updateReport();
  }

  /**
   * Takes, renews and releases addresses. If `protect` fails, it takes no new address, because that would expose all
   * ports of the host. It still handles the other addresses, and throws afterwards.
   */
  step(cluster: Pick<Situation, 'hosts' | 'isInformed'>): void {
    const { neighbours, hook } = this.#options;
    let protectError: Error | undefined;
    try {
      this.protect();
    } catch (error) {
      protectError = new Error('the datapath does not take the floating addresses', { cause: error });
    }
    for (const [holding, situation] of this.#situations(cluster)) holding.step(situation);
    for (const announcer of [neighbours, hook]) announcer?.run();
    this.#removeUnused();
    this.#updateReport();
    if (protectError !== undefined) throw protectError;
    this.protect();
  }

  /** Renews the lifetime of all held addresses, so that they outlast a restart of the agent. */
  renew(): void {
    for (const each of this.#options.devices.view().floating)
      this.#byAddress.get(each.address)?.renew([each]);
  }

  /** Returns each address's `Holding` with its inputs for this step. Creates one for each newly published address. */
  #situations(cluster: Pick<Situation, 'hosts' | 'isInformed'>): [Holding, Situation][] {
    const { devices, reports, clock } = this.#options;
    const frontends = this.#options.frontends();
    for (const { address } of frontends) if (!this.#byAddress.has(address)) this.#add(address, false);
    if (this.isEmpty) return [];
    const [addresses, others, now] = [devices.view(), reports.live(), clock.now()];
    const host = { addresses, uplinks: devices.uplinks(), subnets: addresses.subnets() };
    return [...this.#byAddress].map(([address, holding]) => {
      const ports = frontends
        .filter((frontend) => frontend.address === address)
        .map(({ port, protocol, service, hasBackend }) => {
          return { port, protocol, service: service.name, network: service.networks[0] ?? '', hasBackend };
        });
      const present = addresses.floating.filter((each) => each.address === address);
      const uplink = this.#findUplink(address, holding, host);
      return [holding, { ...cluster, now, ports, uplink, present, others: offersFor(address, others) }];
    });
  }

  /** Returns the uplink for an address, or why this host cannot hold it. */
  #findUplink(address: string, { announce }: Holding, host: Host): Situation['uplink'] {
    const { table, node, hook } = this.#options;
    const range = table.rangeOf(address);
    if (range?.announce !== announce) return { obstacle: 'has no such range' };
    if (range.hosts.length > 0 && !range.hosts.includes(node)) return { obstacle: 'is not among --hosts' };
    if (announce === 'hook' && hook === undefined) return { obstacle: 'lacks the setting floating-hook' };
    if (host.addresses.ordinary.some((each) => each.address === address))
      return { obstacle: 'has it as an ordinary address' };
    if (this.#protected?.includes(address) !== true) return { obstacle: 'cannot write it to the datapath' };
    const where = announce === 'arp' ? ' in its subnet' : '';
    return uplinkFor(address, announce, host) ?? { obstacle: `has no connected uplink${where}` };
  }

  /** Starts to track an address. `isTaken` is true if the kernel still has it from before a restart. */
  #add(address: string, isTaken: boolean): void {
    const { table, node, devices, neighbours, hook, log } = this.#options;
    const announce = table.rangeOf(address)?.announce;
    if (announce === undefined) return;
    const announcer = { arp: neighbours, hook, route: undefined }[announce];
    this.#byAddress.set(address, new Holding({ address, announce, node, devices, announcer, log }, isTaken));
  }

  /**
   * Forgets the addresses that this host neither serves nor holds. That includes one whose range was replaced by a
   * range with another method.
   */
  #removeUnused(): void {
    const { hook, table } = this.#options;
    for (const [address, { offer, isTaken, takeovers, announce }] of this.#byAddress) {
      const isNeeded = offer.ports.length > 0 && table.rangeOf(address)?.announce === announce;
      if (isNeeded || isTaken || hook?.isBusy(address) === true) continue;
      this.#formerTakeovers += takeovers;
      this.#byAddress.delete(address);
    }
  }

  /** Rebuilds the report. Its sequence number increases only if something has changed. */
  #updateReport(): void {
    const offers = Object.fromEntries([...this.#byAddress].map(([address, { offer }]) => [address, offer]));
    const report = { ...this.#report, boot: this.#options.boot(), offers };
    if (!isDeepStrictEqual(report, this.#report)) this.#report = { ...report, sequence: report.sequence + 1 };
  }
}
