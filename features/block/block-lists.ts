/** The commands on block lists. */
import { type api, describeError, UserError } from '../../base/core/index.ts';
import { lockoutError, sshConnections } from '../../base/kernel/index.ts';
import { bootSeconds, expiryField, untilAfter } from './boot-time.ts';
import type { Dropper } from './dropper/dropper.ts';
import { Entries } from './entries.ts';
import type { Exemptions } from './exemptions.ts';
import { ListStore, type ListStoreOptions } from './list-store.ts';
import { invalidList, parseEntry } from './parse/entry.ts';
import { type ListSource, parseList } from './parse/list.ts';
import { enclosing, type Prefix, prefixText, tryAddressPrefix } from './prefix.ts';

/** The list of CrowdSec's bans. Only the bouncer changes it. */
export const CROWDSEC_LIST = 'crowdsec';
const NAME = /^[a-z\d][\w.-]{0,62}$/i;
const MAX_WARNINGS = 20;

interface ChangeOptions {
  /** How long the entries last. Default: until they are deleted. */
  seconds?: number | undefined;
  /** Also blocks the client of an open SSH connection. */
  force?: boolean | undefined;
}

export class BlockLists {
  readonly store: ListStore;
  readonly #dropper: Dropper;

  constructor(options: ListStoreOptions) {
    this.store = new ListStore(options);
    this.#dropper = options.dropper;
  }

  /** Puts the stored lists into force. Without CrowdSec, nothing would end its bans, so they are deleted. */
  async restore({ hasCrowdsec }: { hasCrowdsec: boolean }): Promise<void> {
    await this.store.restore(hasCrowdsec ? [] : [CROWDSEC_LIST]);
  }

  /** Adds entries to a list. An entry that the list has already keeps the later time. Throws UserError HOST_LOCKOUT. */
  async add(list: string, texts: readonly string[], options: ChangeOptions = {}): Promise<api.BlockChange> {
    this.#requireReadable(list);
    const prefixes = texts.flatMap(parseEntry);
    const added = Entries.of(prefixes, untilAfter(options.seconds));
    return this.#change(list, (former, exemptions) => {
      for (const prefix of prefixes) requireBlockable(prefix, exemptions);
      if (options.force !== true) this.#keepSsh(added, exemptions);
      return { next: former.union(added), warnings: exemptions.warnings(added) };
    });
  }

  /** Deletes exactly these entries, or all. Idempotent. Warns about those that are still blocked. */
  async delete(list: string, texts: readonly string[] | 'all'): Promise<api.BlockChange> {
    if (texts === 'all') return this.#change(list, () => ({ next: Entries.NONE, warnings: [] }));
    this.#requireReadable(list);
    const prefixes = texts.flatMap(parseEntry);
    const change = await this.#change(list, (former) => ({
      next: former.without(Entries.of(prefixes)),
      warnings: [],
    }));
    const [lists, { exemptions }] = [this.store.lists(), this.#dropper.survey()];
    const warnings = prefixes.flatMap((prefix) => {
      const [other] = findBlockers(prefix, lists, exemptions);
      return other ? `${prefixText(prefix)} is still blocked by ${other.entry} of list ${other.list}` : [];
    });
    return { ...change, warnings: shortened(warnings) };
  }

  /** Replaces a list. Skips entries that cover a connected subnet. Throws UserError BLOCK_LIST_INVALID or HOST_LOCKOUT. */
  async import(
    list: string,
    source: ListSource,
    options: ChangeOptions & { allowEmpty?: boolean } = {},
  ): Promise<api.BlockChange> {
    requireName(list);
    const entries = await parseList(source, untilAfter(options.seconds));
    if (entries.size === 0 && options.allowEmpty !== true)
      throw invalidList(
        `${source.name} has no entries`,
        'check the download; --allow-empty empties the list',
      );
    return this.#change(list, (_, exemptions) => {
      const next = entries.without(exemptions.covering);
      if (options.force !== true) this.#keepSsh(next, exemptions);
      const skipped = [...entries.without(next)].map(
        ([prefix]) => `skipped ${prefixText(prefix)}: it ${exemptions.ofEntry(prefix)}`,
      );
      return { next, warnings: [...skipped, ...exemptions.warnings(next)] };
    });
  }

  lists(): api.BlockList[] {
    return [...this.store.lists()].map(([name, { size, addresses }]) => ({
      name,
      entries: size,
      addresses,
      prefixes: size - addresses,
    }));
  }

  /**
   * Throws UserError BLOCK_LIST_NOT_FOUND.
   * @error BLOCK_LIST_NOT_FOUND This host has no list of that name. A list exists only while it has entries.
   */
  entries(list: string): api.BlockEntry[] {
    const [entries, now] = [this.store.lists().get(list), bootSeconds()];
    if (entries === undefined)
      throw new UserError('BLOCK_LIST_NOT_FOUND', `no block list "${list}" on this host`, {
        hint: 'weir block list shows them',
      });
    return Array.from(entries, ([prefix, until]) => ({
      list,
      entry: prefixText(prefix),
      ...expiryField(until, now),
    }));
  }

  /** Returns the entries that contain an address, and whether its packets are dropped. Throws UserError BAD_ADDRESS. */
  check(text: string): api.BlockCheck {
    const prefix = tryAddressPrefix(text);
    if (prefix === undefined) throw new UserError('BAD_ADDRESS', `"${text}" is not an IP address`);
    const [address, lists] = [prefixText(prefix), this.store.lists()];
    const found = findMatches(prefix, lists);
    const entries = found.map(({ match }) => match);
    if (found[0] === undefined) return { address, blocked: false, entries };
    const { exemptions } = this.#dropper.survey();
    if (findBlockers(prefix, lists, exemptions).length > 0) return { address, blocked: true, entries };
    const own = exemptions.ofSource(prefix);
    const exemption = own
      ? `${address} ${own}`
      : `${found[0].match.entry} ${exemptions.ofEntry(found[0].outer)}`;
    return { address, blocked: false, entries, exemption };
  }

  /** Returns undefined if the host does not use block lists. */
  status(): api.Component | undefined {
    return blockStatus(this.store, this.#dropper);
  }

  async #change(
    list: string,
    change: (former: Entries, exemptions: Exemptions) => { next: Entries; warnings: string[] },
  ): Promise<api.BlockChange> {
    requireName(list);
    let result: Omit<api.BlockChange, 'list' | 'entries'> = { added: 0, removed: 0, warnings: [] };
    const { size } = await this.store.update(list, (former, exemptions) => {
      const { next, warnings } = change(former, exemptions);
      result = {
        added: next.without(former).size,
        removed: former.without(next).size,
        warnings: shortened(warnings),
      };
      return next;
    });
    return { list, entries: size, ...result };
  }

  #requireReadable(list: string): void {
    const reason = this.store.unreadable.get(list);
    if (reason !== undefined)
      throw invalidList(reason, `import it again, or run weir block delete --all --list ${list}`);
  }

  /** Throws if entries would block the client of an SSH connection. One that is blocked already has nothing to lose. */
  #keepSsh(entries: Entries, exemptions: Exemptions): void {
    const lists = new Map([['', entries]]);
    for (const connection of sshConnections()) {
      const prefix = tryAddressPrefix(connection.client);
      const [cause] = prefix ? findBlockers(prefix, lists, exemptions) : [];
      if (cause !== undefined && !this.check(connection.client).blocked)
        throw lockoutError(`blocking ${cause.entry}`, [connection], 'add --force if that is not yours');
    }
  }
}

function requireName(list: string): void {
  if (list === CROWDSEC_LIST)
    throw invalidList(`the list ${list} has the decisions of CrowdSec`, 'change them with cscli decisions');
  if (!NAME.test(list))
    throw invalidList(
      `"${list.slice(0, 70)}" is not the name of a list`,
      'use at most 63 letters and digits, with - . _ between them',
    );
}

function requireBlockable(prefix: Prefix, exemptions: Exemptions): void {
  const reason = exemptions.ofEntry(prefix);
  if (reason === undefined) return;
  throw new UserError('HOST_LOCKOUT', `${prefixText(prefix)} ${reason}, which is never blocked`, {
    hint: 'block other addresses, or close ports with weir firewall set',
  });
}

/** Returns the entries that contain a prefix, the most specific first. */
function findMatches(
  prefix: Prefix,
  lists: Map<string, Entries>,
): { outer: Prefix; match: api.BlockEntry }[] {
  return enclosing(prefix).flatMap((outer) =>
    [...lists].flatMap(([list, entries]) => {
      const until = entries.until(outer);
      return until === 0 ? [] : { outer, match: { list, entry: prefixText(outer), ...expiryField(until) } };
    }),
  );
}

/** Returns those of the entries that make the programs drop its packets. */
function findBlockers(prefix: Prefix, lists: Map<string, Entries>, exemptions: Exemptions): api.BlockEntry[] {
  if (exemptions.ofSource(prefix) !== undefined) return [];
  return findMatches(prefix, lists).flatMap(({ outer, match }) =>
    exemptions.covering.until(outer) > 0 ? [] : match,
  );
}

function shortened(warnings: string[]): string[] {
  const more = warnings.length - MAX_WARNINGS;
  return more > 0 ? [...warnings.slice(0, MAX_WARNINGS), `and ${more} more`] : warnings;
}

/** Returns the line of block lists in `weir status`, or undefined if the host does not use them. */
export function blockStatus(store: ListStore, dropper: Dropper): api.Component | undefined {
  const lists = [...store.lists()];
  const failures = [
    ...[...store.unreadable].map(([name, reason]) => `${reason}; import or delete the list ${name}`),
    ...(store.failure === undefined ? [] : [`not in force: ${describeError(store.failure)}`]),
  ];
  if (failures.length > 0) return { state: 'failure', message: failures.join('; ') };
  const { xdp, devices } = dropper;
  if (lists.length === 0 && xdp === undefined) return undefined;
  const faults = dropper.faults();
  if (faults.length > 0) return { state: 'failure', message: faults.join('; ') };
  if (store.unsaved !== undefined)
    return { state: 'warning', message: `the next boot would use former exemptions: ${store.unsaved}` };
  const sum = lists.reduce((total, [, { size }]) => total + size, 0);
  const sizes = `${counted(sum, 'entry', 'entries')} in ${counted(lists.length, 'list', 'lists')}`;
  const native = (xdp ?? []).filter(({ refusal }) => refusal === undefined).map(({ device }) => device);
  const refusals = (xdp ?? []).flatMap(({ device, refusal }) =>
    refusal ? `tc instead of XDP on ${device}: ${refusal}` : [],
  );
  return {
    state: native.length === 0 && refusals.length > 0 ? 'warning' : 'ok',
    message: [sizes, ...(native.length > 0 ? [`XDP on ${native.join(', ')}`] : []), ...refusals].join('; '),
    details: {
      devices: devices.join(', '),
      ...Object.fromEntries(lists.map(([name, { size }]) => [`list ${name}`, size])),
    },
  };
}

function counted(count: number, one: string, many: string): string {
  return `${count} ${count === 1 ? one : many}`;
}
