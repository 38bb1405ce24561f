/**
 * The agent's side of `weir floating add` and `delete`. A "range" is a named pool of such addresses. A "reservation"
 * gives one of them to a service, and stays while the service is stopped.
 *
 * A wrong range would take traffic from other machines, so every running host checks a new range against its own
 * network before the range is stored. A range or a reservation can be deleted only while no service publishes a port on
 * it.
 */
import { type api, tryAddress, UserError } from '../../base/core/index.ts';
import type { Ask } from './exchange.ts';
import type { Findings, RangeCheck } from './range-check.ts';
import {
  contains,
  invalid,
  isSameRange,
  overlaps,
  parseRange,
  type Range,
  type Span,
  spanText,
} from './range.ts';
import type { OtherHosts } from './reports.ts';
import { rangeNotFound } from './service-addresses.ts';
import { addressKey, type Change, type FloatingTable, rangeKey } from './table.ts';

/** The name of the remote call that runs `RangeCheck.inspect` on another host. */
export const RANGE_QUESTION = 'floating-range';

/** A service that publishes a port now. `on` is the name of the range or the address on which it does so. */
export interface Use {
  on: string;
  service: string;
  network: string;
  /** Whether only another host has reported it. */
  isElsewhere: boolean;
}

export interface FloatingCommandsOptions {
  node: string;
  table: FloatingTable;
  hosts: OtherHosts;
  check: Pick<RangeCheck, 'inspect'>;
  /** Sends a request to another host's agent. */
  ask: Ask;
  uses: () => Use[];
  /** Whether the network with this name is cluster-wide (`weir.span`), so that all hosts know its containers. */
  isSpanned: (network: string) => boolean;
}

export class FloatingCommands {
  readonly #options: FloatingCommandsOptions;

  constructor(options: FloatingCommandsOptions) {
    this.#options = options;
  }

  /**
   * Adds a range, or changes the hosts of one that is the same otherwise. Rejects with UserError FLOATING_INVALID or
   * FLOATING_EXISTS, and if the shared store is not reachable.
   */
  async add(name: string, spec: api.FloatingRangeSpec): Promise<api.FloatingRangeChange> {
    const { table } = this.#options;
    const range = parseRange(name, spec);
    await table.compare();
    const before = this.#requireNoOther(range);
    if (before?.hosts.join() === range.hosts.join()) return { range, change: 'none' };
    await this.#requireUsable(range, before === undefined);
    // The check runs again inside the change, because another host may have added a range meanwhile.
    await table.change(() => (this.#requireNoOther(range), [{ key: rangeKey(name), value: range }]));
    return { range, change: before === undefined ? 'added' : 'changed' };
  }

  /** Deletes a range with its reservations. Rejects with UserError FLOATING_NOT_FOUND or FLOATING_IN_USE. */
  async delete(name: string): Promise<Range> {
    const { table } = this.#options;
    const find = (): Range => {
      const range = table.range(name);
      if (range === undefined) throw rangeNotFound(name, table.ranges);
      return range;
    };
    await table.compare();
    const range = find();
    await table.change(() => {
      this.#requireUnused(find(), `range ${name}`, name);
      const reserved = [...table.reservations.keys()].filter((address) => contains(range, address));
      return [...reserved.map((address) => ({ key: addressKey(address) })), { key: rangeKey(name) }];
    });
    return range;
  }

  /** Frees the address of a service that does not run. Rejects with UserError FLOATING_NOT_FOUND or FLOATING_IN_USE. */
  async release(text: string): Promise<api.FloatingRelease> {
    const { table } = this.#options;
    const address = tryAddress(text) ?? text.slice(0, 80);
    await table.compare();
    const reservation = table.reservations.get(address);
    if (reservation === undefined)
      throw new UserError('FLOATING_NOT_FOUND', `no service has the floating address ${address}`, {
        hint: '`weir floating list` shows the addresses',
      });
    await table.change(() => {
      this.#requireUnused({ first: address, last: address }, address);
      return [{ key: addressKey(address) }];
    });
    return { address, ...reservation };
  }

  /** Returns the networks on which a service with this name has an address. */
  networksOf(service: string): string[] {
    const reservations = [...this.#options.table.reservations.values()];
    return [...new Set(reservations.flatMap((each) => (each.service === service ? each.network : [])))];
  }

  /** Frees the addresses of a deleted service, unless they are still in use. Returns them. */
  async releaseService(service: string, network: string): Promise<string[]> {
    const { table, uses, isSpanned } = this.#options;
    const isOfService = (each: Pick<Use, 'service' | 'network'>): boolean =>
      each.service === service && each.network === network;
    // Other hosts report a service of a cluster-wide network until they have learned of its deletion.
    const isUsed = (address: string): boolean =>
      uses().some(
        (use) => use.on === address && !(use.isElsewhere && isOfService(use) && isSpanned(network)),
      );
    const unused = (): string[] =>
      [...table.reservations].flatMap(([address, each]) =>
        isOfService(each) && !isUsed(address) ? address : [],
      );
    const addresses = unused();
    if (addresses.length > 0)
      await table.change(() => unused().map((address): Change => ({ key: addressKey(address) })));
    return addresses;
  }

  /**
   * Returns the range with the same name, if there is one. Throws if the existing range has other addresses or another
   * `--announce` method, or if any other range overlaps.
   * @error FLOATING_EXISTS The new range of floating addresses overlaps another range, or a range with its name exists
   * with other addresses or another `--announce`. Choose another name or other addresses, or run `weir floating delete`
   * first. `weir cluster join` fails with this code if a range of this host conflicts in this way with one of the
   * cluster, or if the two have reserved one address for different services.
   */
  #requireNoOther(range: Range): Range | undefined {
    const { table } = this.#options;
    const before = table.range(range.name);
    if (before !== undefined && !isSameRange(before, range))
      throw new UserError(
        'FLOATING_EXISTS',
        `range ${range.name} exists as ${spanText(before)} with --announce ${before.announce}`,
        {
          hint: `use another name, or run \`weir floating delete ${range.name}\` first`,
        },
      );
    const other = table.ranges.find((each) => each !== before && overlaps(each, range));
    if (other !== undefined)
      throw new UserError(
        'FLOATING_EXISTS',
        `${spanText(range)} overlaps range ${other.name}, ${spanText(other)}`,
        {
          hint: 'choose other addresses',
        },
      );
    return before;
  }

  /**
   * @error FLOATING_IN_USE `weir floating delete` cannot remove the range or address, because a service still publishes
   * a port on it. Stop the containers whose label `weir.publish` names it, or run
   * `weir service update NAME --publish none`.
   */
  #requireUnused(span: Span, what: string, name?: string): void {
    const uses = this.#options
      .uses()
      .filter(({ on }) => on === name || (tryAddress(on) && contains(span, on)));
    const services = [...new Set(uses.map(({ service }) => service))];
    if (services.length === 0) return;
    const who = services.length === 1 ? `service ${services[0]} uses` : `services ${services.join(', ')} use`;
    throw new UserError('FLOATING_IN_USE', `${who} ${what}`, {
      hint: 'stop the containers with the label weir.publish, or use `weir service update --publish none`',
    });
  }

  /**
   * Rejects with FLOATING_INVALID if a range names an unknown host or contains a host's address, or if no host can
   * announce it. For a new ARP range, one host also probes whether a machine has one of the addresses.
   */
  async #requireUsable(range: Range, isNew: boolean): Promise<void> {
    const { node, hosts } = this.#options;
    const all = [node, ...hosts.names()];
    const unknown = range.hosts.find((host) => !all.includes(host));
    if (unknown !== undefined)
      throw invalid(`--hosts: there is no host ${JSON.stringify(unknown)}`, `known: ${all.join(', ')}`);
    const hostAddress = hosts.addresses().find(([, address]) => contains(range, address));
    if (hostAddress !== undefined)
      throw invalid(
        `${spanText(range)} contains ${hostAddress[1]}, an address of host ${hostAddress[0]}`,
        'choose addresses that no machine has',
      );
    const live = all.filter((host) => host === node || hosts.isLive(host));
    const able = await Promise.all(live.map((host) => this.#canAnnounce(host, range, { probe: false })));
    const first = live.find(
      (host, at) => able[at] && (range.hosts.length === 0 || range.hosts.includes(host)),
    );
    if (first === undefined) throw unreachable(range);
    if (isNew && range.announce === 'arp') await this.#canAnnounce(first, range, { probe: true });
  }

  /**
   * Returns whether a host can announce a range. Rejects if the host finds a conflict with its own network. With
   * `probe`, the host also tests by ARP or NDP whether a machine has one of the addresses. A host that does not answer
   * counts as unable, and checks each address later, before it takes it.
   */
  async #canAnnounce(host: string, range: Range, { probe }: { probe: boolean }): Promise<boolean> {
    const { node, check, ask } = this.#options;
    const noAnswer: Findings = { canAnnounce: false };
    const findings =
      host === node
        ? await check.inspect({ range, probe })
        : ((await ask(host, RANGE_QUESTION, { range, probe }).catch(() => noAnswer)) as Findings);
    if (findings.refusal !== undefined) throw invalid(findings.refusal.message, findings.refusal.hint);
    return findings.canAnnounce;
  }
}

/** Returns the error for a range that no host can announce to the network, with the remedy for its method. */
function unreachable(range: Range): UserError {
  const none = range.hosts.length === 0 ? 'no host' : 'no host of --hosts';
  if (range.announce === 'hook')
    return invalid(
      `${none} has the setting floating-hook`,
      'set it to a program that moves an address, and restart the agent; the managed plugin cannot run one',
    );
  if (range.announce === 'route')
    return invalid(`${none} answers and has a connected uplink`, 'see `weir status`');
  return invalid(
    `${none} has an uplink in the subnet of ${spanText(range)}`,
    'choose addresses of the LAN, or use --announce route or hook',
  );
}
