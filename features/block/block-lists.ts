/** The commands on block lists. */
import { type api, UserError } from '../../base/core/index.ts';
import { lockoutError, sessionConnections, type SshConnection } from '../../base/kernel/index.ts';
import { bootSeconds, expiryField, untilAfter } from './boot-time.ts';
import { Entries } from './entries.ts';
import { type Exemptions, type Needed, publicPart } from './exemptions.ts';
import type { List } from './list-files.ts';
import { ListStore, type ListStoreOptions } from './list-store.ts';
import { type Blocking, findBlockers, findMatches } from './matches.ts';
import { invalidList, parseEntry } from './parse/entry.ts';
import { type ListSource, parseList } from './parse/list.ts';
import { type Prefix, prefixText, tryAddressPrefix } from './prefix.ts';
import { type Contact, parseScope, prevents } from './scope.ts';
import { dropsAll, type Scope, scopeText } from './scope-text.ts';
import { blockStatus } from './status.ts';
import { EXEMPT, NO_LIST } from './stored-lists.ts';

/** The list of CrowdSec's bans. Only the bouncer changes it. */
export const CROWDSEC_LIST = 'crowdsec';
const NAME = /^[a-z\d][\w.-]{0,62}$/i;
const MAX_WARNINGS = 20;
/** @limit block lists | exemptions of a host | The change is refused. */
const MAX_EXEMPTIONS = 4_096;

interface ChangeOptions extends Partial<
  Record<'set' | 'inbound' | 'publicOnly' | 'allowEmpty', boolean | undefined>
> {
  ports?: string | undefined;
  /** How long the entries last. Default: until they are deleted. */
  seconds?: number | undefined;
  /** Also cuts an open SSH session. */
  force?: boolean | undefined;
  rollbackSeconds?: number | undefined;
}

interface BlockListsOptions extends ListStoreOptions {
  /** Returns the connections that a change must not cut. Default: those of the sessions on this host. */
  sessions?: () => SshConnection[];
}

type Edit = (former: List, exemptions: Exemptions) => { next: List; warnings: string[] };

/** Changes throw UserError HOST_LOCKOUT if they would cut an SSH session, unless they are forced. */
export class BlockLists {
  readonly store: ListStore;
  readonly #options: BlockListsOptions;

  constructor(options: BlockListsOptions) {
    this.store = new ListStore(options);
    this.#options = options;
  }

  /** Puts the stored lists into force. Without CrowdSec, nothing would end its bans, so they are deleted. */
  async restore({ hasCrowdsec }: { hasCrowdsec: boolean }): Promise<void> {
    await this.store.restore(hasCrowdsec ? [] : [CROWDSEC_LIST]);
  }

  /** Adds entries to a list. An entry that it has keeps the later time. */
  async add(list: string, texts: readonly string[], options: ChangeOptions = {}): Promise<api.BlockChange> {
    this.#requireReadable(list);
    const [prefixes, asked] = [texts.flatMap(parseEntry), parseScope(options)];
    const added = Entries.of(prefixes, untilAfter(options.seconds));
    return this.#change(list, options, (former, exemptions) => {
      const next = { entries: former.entries.union(added), scope: chooseScope(list, former, asked) };
      if (next.scope.set === true) return { next, warnings: [] };
      for (const prefix of prefixes) requireBlockable(prefix, exemptions);
      return { next, warnings: [...exemptions.warnings(added), ...this.#insideWarnings(prefixes)] };
    });
  }

  /** Deletes exactly these entries, or all. Idempotent. Warns about those that are still blocked. */
  async delete(
    list: string,
    texts: readonly string[] | 'all',
    options: ChangeOptions = {},
  ): Promise<api.BlockChange> {
    if (texts === 'all')
      return this.#change(list, options, ({ scope }) => ({ next: { ...NO_LIST, scope }, warnings: [] }));
    this.#requireReadable(list);
    const prefixes = texts.flatMap(parseEntry);
    const change = await this.#change(list, options, ({ entries, scope }) => ({
      next: { entries: entries.without(Entries.of(prefixes)), scope },
      warnings: [],
    }));
    const blocking = this.#present();
    const warnings = prefixes.flatMap((prefix) => {
      const other = findBlockers(prefix, blocking)[0]?.entry;
      return other ? `${prefixText(prefix)} is still blocked by ${other.entry} of list ${other.list}` : [];
    });
    return { ...change, warnings: shortened(warnings) };
  }

  /** Replaces a list and its scope. Skips entries that cover a connected subnet. Throws UserError BLOCK_LIST_INVALID. */
  async import(list: string, source: ListSource, options: ChangeOptions = {}): Promise<api.BlockChange> {
    requireName(list);
    const scope = parseScope(options);
    const read = await parseList(source, untilAfter(options.seconds));
    if (read.size === 0 && options.allowEmpty !== true)
      throw invalidList(
        `${source.name} has no entries`,
        'check the download; --allow-empty empties the list',
      );
    const entries = options.publicOnly === true ? publicPart(read) : read;
    const leftOut =
      entries === read
        ? []
        : [`left out the private and reserved ranges in ${read.countWithout(entries)} of the entries`];
    return this.#change(list, options, (_, exemptions) => {
      if (scope.set === true) return { next: { entries, scope }, warnings: leftOut };
      const next = entries.without(exemptions.covering);
      const skipped = [...entries.without(next)].map(
        ([prefix]) => `skipped ${prefixText(prefix)}: it ${exemptions.ofEntry(prefix)}`,
      );
      return {
        next: { entries: next, scope },
        warnings: [...leftOut, ...skipped, ...exemptions.warnings(next)],
      };
    });
  }

  lists(): api.BlockList[] {
    return [...this.store.lists()].map(
      ([
        name,
        {
          entries: { size, addresses },
          scope,
        },
      ]) => ({
        name,
        entries: size,
        addresses,
        prefixes: size - addresses,
        ...scope,
      }),
    );
  }

  /**
   * Throws UserError BLOCK_LIST_NOT_FOUND.
   * @error BLOCK_LIST_NOT_FOUND This host has no list of that name. A list exists only while it has entries.
   */
  entries(list: string): api.BlockEntry[] {
    const [found, now] = [this.store.lists().get(list), bootSeconds()];
    if (found === undefined)
      throw new UserError('BLOCK_LIST_NOT_FOUND', `no block list "${list}" on this host`, {
        hint: 'weir block list shows them',
      });
    return Array.from(found.entries, ([prefix, until]) => ({
      list,
      entry: prefixText(prefix),
      ...expiryField(until, now),
    }));
  }

  /** Returns the addresses and prefixes that no list blocks. */
  exemptions(): string[] {
    return Array.from(this.#options.stored.get(EXEMPT).entries, ([prefix]) => prefixText(prefix));
  }

  /** Adds exemptions, or deletes exactly these. Idempotent. Resolves to all. */
  async exempt(
    how: 'add' | 'delete',
    texts: readonly string[],
    { force }: ChangeOptions = {},
  ): Promise<string[]> {
    const given = Entries.of(texts.flatMap(parseEntry));
    await this.store.update(EXEMPT, ({ entries: former, scope }) => {
      const entries = how === 'add' ? former.union(given) : former.without(given);
      if (entries.size > MAX_EXEMPTIONS)
        throw new UserError('BLOCK_LIST_FULL', `a host has at most ${MAX_EXEMPTIONS} exemptions`, {
          hint: 'join some',
        });
      const { exemptions } = this.store.survey({ exempt: Array.from(entries, ([prefix]) => prefix) });
      if (how === 'delete' && force !== true) this.#keepSessions({ exemptions });
      return { entries, scope };
    });
    return this.exemptions();
  }

  /** Returns the entries that contain an address, and whether its packets are dropped. Throws UserError BAD_ADDRESS. */
  check(text: string): api.BlockCheck {
    const prefix = tryAddressPrefix(text);
    if (prefix === undefined) throw new UserError('BAD_ADDRESS', `"${text}" is not an IP address`);
    const [address, lists] = [prefixText(prefix), this.store.lists()];
    const found = findMatches(prefix, lists);
    const listed = { address, blocked: false, entries: found.map(({ entry }) => entry) };
    if (found.length === 0) return listed;
    const outer = found.find(({ scope }) => scope.set !== true)?.outer;
    if (outer === undefined) return { ...listed, exemption: 'a set blocks nobody' };
    const { exemptions, devices } = this.store.survey();
    const scopes = findBlockers(prefix, { lists, exemptions }).map(({ scope }) => scope);
    if (scopes.length === 0) return { ...listed, exemption: exemptions.explain(outer, prefix) ?? '' };
    const inside = this.#options.dropper.explainInside(address, devices);
    if (inside !== undefined) return { ...listed, exemption: `${address} ${inside}` };
    const only = [...new Set(scopes.map(scopeText))].join(', and ');
    return { ...listed, blocked: true, ...(!scopes.some(dropsAll) && { only }) };
  }

  /** Returns the entries that prevent a connection with an address. */
  blockers(address: string, contact: Contact): api.BlockEntry[] {
    return this.check(address).blocked ? this.#preventing(address, contact, this.#present()) : [];
  }

  /** Throws UserError HOST_LOCKOUT if the lists would cut an SSH session once they spare these networks, and no others. */
  checkNetworks(networks: Needed): void {
    if (this.store.lists().size > 0)
      this.#keepSessions({ exemptions: this.store.survey({ networks }).exemptions });
  }

  /** Returns undefined if the host does not use block lists. */
  status(): api.Component | undefined {
    return blockStatus({ ...this.#options, store: this.store });
  }

  async #change(list: string, options: ChangeOptions, edit: Edit): Promise<api.BlockChange> {
    requireName(list);
    let result: Omit<api.BlockChange, 'list' | 'entries'> = { added: 0, removed: 0, warnings: [] };
    const change = (former: List, exemptions: Exemptions): List => {
      const { next, warnings } = edit(former, exemptions);
      requireSameKind(list, former, next);
      const [added, removed] = [
        next.entries.countWithout(former.entries),
        former.entries.countWithout(next.entries),
      ];
      if (next.scope.set === true) {
        if (options.seconds !== undefined)
          throw invalidList('the entries of a set do not expire', 'remove --for');
        this.#options.stored.onSetCheck.emit(list, next.entries, options.force === true);
      } else if (options.force !== true && next.entries.size > 0)
        this.#keepSessions({ lists: new Map([[list, next]]), exemptions });
      result = { added, removed, warnings: shortened(warnings) };
      return next;
    };
    const { entries } = await this.store.update(list, change, options.rollbackSeconds);
    return { list, entries: entries.size, ...result };
  }

  #present(): Blocking {
    return { lists: this.store.lists(), exemptions: this.store.survey().exemptions };
  }

  #preventing(address: string, contact: Contact, blocking: Blocking): api.BlockEntry[] {
    const prefix = tryAddressPrefix(address);
    return (prefix ? findBlockers(prefix, blocking) : [])
      .filter(({ scope }) => prevents(scope, contact, this.#options.dropper.frontends))
      .map(({ entry }) => entry);
  }

  /** Returns a line for each single address whose packets no list checks. */
  #insideWarnings(prefixes: readonly Prefix[]): string[] {
    const { devices } = this.store.survey();
    return prefixes.map(prefixText).flatMap((text) => {
      const inside = !text.includes('/') && this.#options.dropper.explainInside(text, devices);
      return inside ? `${text} ${inside}, so it is not blocked` : [];
    });
  }

  #requireReadable(list: string): void {
    const reason = this.#options.stored.unreadable.get(list);
    if (reason !== undefined)
      throw invalidList(reason, `import it again, or run weir block delete --all --list ${list}`);
  }

  /** Throws if a change would cut a connection of an SSH session. One that is blocked already has nothing to lose. */
  #keepSessions(change: Pick<Blocking, 'exemptions'> & Partial<Blocking>): void {
    const after = { lists: this.store.lists(), ...change };
    for (const connection of (this.#options.sessions ?? sessionConnections)()) {
      const { client, port, protocol, isOutgoing } = connection;
      const contact = isOutgoing === true ? 'outgoing' : { protocol, port };
      const [cause] = this.#preventing(client, contact, after);
      if (cause === undefined || this.#preventing(client, contact, this.#present()).length > 0) continue;
      if (this.#options.dropper.explainInside(client, this.store.survey().devices) === undefined)
        throw lockoutError(`blocking ${cause.entry}`, [connection], 'add --force if that is not yours');
    }
  }
}

/** Returns the scope of a list after `add`. The options must be the list's: a ban must not do less than the command asks for. */
function chooseScope(list: string, former: List, asked: Scope): Scope {
  if (former.entries.size === 0 || scopeText(asked) === scopeText(former.scope)) return asked;
  if (former.scope.set === true && dropsAll(asked)) return former.scope;
  throw invalidList(
    `list ${list} blocks ${scopeText(former.scope)}`,
    'give its options, or choose another one with --list',
  );
}

/** A forgotten --set must not block a whole country. */
function requireSameKind(list: string, former: List, next: List): void {
  if (former.entries.size === 0 || former.scope.set === next.scope.set) return;
  const [kind, option] =
    former.scope.set === true ? ['a set', 'add --set'] : ['a block list', 'choose another name'];
  throw invalidList(`${list} is ${kind}`, `${option}, or run weir block delete --all --list ${list} first`);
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

function shortened(warnings: string[]): string[] {
  const more = warnings.length - MAX_WARNINGS;
  return more > 0 ? [...warnings.slice(0, MAX_WARNINGS), `and ${more} more`] : warnings;
}
