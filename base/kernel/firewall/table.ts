/** A table of nf_tables that belongs to this program. */
import { KernelError } from '../failure.ts';
import { decodeAttributes, nested, readText, text, u32be } from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { HOOKS } from './chain.ts';
import type { Chain } from './chain.ts';
import { isUnsupported } from './dump.ts';
import type { Rule } from './expressions.ts';
import { appendRule, CHAIN_NAME, commit, flushChain } from './nftables-write.ts';
import type { Step, TableName } from './nftables-write.ts';
import { FAMILY_NUMBER, NETFILTER } from './nftables.ts';
import { addBounds, changeElements, createSet, deleteSet, readElements, setNames } from './sets.ts';
import type { Elements, NftSet } from './sets.ts';

export interface NftChain {
  name: string;
  /** Missing if only jumps lead to the chain. */
  base?: { hook: (typeof HOOKS)[number]; type: 'filter' | 'nat' | 'route'; priority: number };
  rules: readonly Rule[];
}

export interface TableContent {
  sets: readonly NftSet[];
  chains: readonly NftChain[];
}

const GET = { table: (10 << 8) | 1, generation: (10 << 8) | 16 } as const;
const [TABLE_NAME, TABLE_HANDLE, GENERATION] = [1, 4, 1];
const [TABLE_FLAGS, OWNER] = [2, 2];
const CHAIN = { hook: 4, type: 7 } as const;
const HOOK = { number: 1, priority: 2 } as const;
const NOTHING: Elements = new Map();
const MESSAGES_PER_PART = 20;

function createChain({ name, base }: NftChain): Step {
  if (base === undefined) return ['newChain', FLAG.create, text(CHAIN_NAME, name)];
  const hook = nested(
    CHAIN.hook,
    u32be(HOOK.number, HOOKS.indexOf(base.hook)),
    u32be(HOOK.priority, base.priority),
  );
  return ['newChain', FLAG.create, text(CHAIN_NAME, name), hook, text(CHAIN.type, base.type)];
}

function encodeChain({ rules }: NftChain): Buffer {
  return Buffer.concat(rules.flat(2));
}

/** Each change takes effect in one transaction, with only what differs. Methods throw KernelError. */
export class NftTable {
  /** The number of transactions so far. */
  commits = 0;
  readonly #name: TableName;
  /** It stays open, because closing waits until the kernel has freed what a transaction has replaced. */
  #socket: NetlinkSocket | undefined;
  /** Differs if the table was deleted and loaded again, as from a saved rule set. */
  #handle: string | undefined;
  /** What the kernel has. A chain whose rules are not known has no value. */
  #chains = new Map<string, NftChain | undefined>();
  #sets = new Map<string, Elements>();

  constructor(name: TableName, socket?: NetlinkSocket) {
    this.#name = name;
    this.#socket = socket;
  }

  /** Creates the table with its socket as the owner. Returns false if the kernel has no such flag. */
  claim(): boolean {
    try {
      commit(this.#open(), this.#name, [['newTable', FLAG.create, u32be(TABLE_FLAGS, OWNER)]]);
      return true;
    } catch (error) {
      if (isUnsupported(error)) return false;
      throw error;
    }
  }

  /** Returns a number that each transaction of any program increments. */
  generation(): number {
    return this.#get(GET.generation)?.get(GENERATION)?.readUInt32BE() ?? 0;
  }

  /** Writes what has changed since the last call. */
  update(content: TableContent): void {
    for (const set of content.sets) if (set.bounds !== undefined) this.#fill(set);
    const steps = this.#steps(content);
    if (steps.length > 0) {
      commit(this.#open(), this.#name, [['newTable', FLAG.create], ...steps]);
      this.commits++;
      this.#handle ??= this.#readHandle();
    }
    this.#chains = new Map(content.chains.map((chain) => [chain.name, chain]));
    this.#sets = new Map(content.sets.map(({ name, elements = NOTHING }) => [name, elements]));
  }

  /**
   * Writes what differs from the kernel's table. `chains` are those of all tables. Returns whether this one was not as
   * last written.
   */
  repair(content: TableContent, chains: readonly Chain[]): boolean {
    const isIntact = this.#read(content, chains);
    try {
      this.update(content);
    } catch (error) {
      if (this.#handle === undefined || isIntact) throw error;
      this.#replace(content);
    }
    return !isIntact;
  }

  /** Returns the keys that a set has in the kernel; none if it does not exist. */
  keysOf(set: NftSet): string[] {
    return [...readElements(this.#name, set).keys()];
  }

  close(): void {
    this.#socket?.close();
  }

  /**
   * Writes a large set in parts, before a rule names it. If anybody listens to changes of nf_tables, the kernel holds a
   * page for each element until the transaction ends. A second set marks it as incomplete meanwhile.
   */
  #fill(set: NftSet): void {
    const mark: NftSet = { name: `${set.name}-incomplete`, key: set.key, elements: NOTHING };
    const isIncomplete = this.#sets.has(mark.name);
    if (this.#sets.has(set.name) && !isIncomplete) return;
    const write = (...steps: Step[]): void =>
      commit(this.#open(), this.#name, [['newTable', FLAG.create], ...steps]);
    if (isIncomplete && this.#sets.has(set.name)) write(deleteSet(set.name));
    write(createSet(set, 0), createSet(mark, 1));
    this.#sets.set(set.name, NOTHING).set(mark.name, NOTHING);
    for (const steps = addBounds(set); steps.length > 0;) write(...steps.splice(0, MESSAGES_PER_PART));
    write(deleteSet(mark.name));
    this.#sets.delete(mark.name);
  }

  /** A table of another version may have sets and chains that cannot be changed into these. */
  #replace(content: TableContent): void {
    const fresh = new NftTable(this.#name);
    commit(this.#open(), this.#name, [
      ['deleteTable', 0],
      ['newTable', FLAG.create],
      ...fresh.#steps(content),
    ]);
    this.#handle = undefined;
    this.#chains.clear();
    this.#sets.clear();
    this.update(content);
  }

  /** Forgets what the kernel no longer has. Returns whether it has everything. */
  #read({ sets }: TableContent, all: readonly Chain[]): boolean {
    const handle = this.#readHandle();
    const isSame = handle !== undefined && handle === this.#handle;
    const [chainsBefore, setsBefore] = [this.#chains, this.#sets];
    const own = all.filter(({ family, table }) => family === this.#name.family && table === this.#name.table);
    this.#handle = handle;
    this.#chains = new Map(
      own.map(({ name, rules }) => {
        const known = chainsBefore.get(name);
        return [name, isSame && known?.rules.length === rules.length ? known : undefined];
      }),
    );
    this.#sets = new Map(
      setNames(this.#name).map((name) => {
        const set = sets.find((each) => each.name === name);
        return [name, set?.elements === undefined ? NOTHING : readElements(this.#name, set)];
      }),
    );
    return (
      isSame &&
      [...chainsBefore].every(([name, chain]) => this.#chains.get(name) === chain) &&
      [...setsBefore].every(([name, { size }]) => this.#sets.get(name)?.size === size)
    );
  }

  /** Sets and chains exist before a rule names them, and are deleted after the last such rule. */
  #steps({ sets, chains }: TableContent): Step[] {
    const changed = chains.filter((chain) => {
      const before = this.#chains.get(chain.name);
      return before === undefined || (before !== chain && !encodeChain(before).equals(encodeChain(chain)));
    });
    const formerChains = missingIn(chains, this.#chains);
    return [
      ...sets.flatMap((set, id) => (this.#sets.has(set.name) ? [] : [createSet(set, id), ...addBounds(set)])),
      ...sets.flatMap((set) => changeElements(set, this.#sets.get(set.name) ?? NOTHING)),
      ...changed.filter(({ name }) => !this.#chains.has(name)).map(createChain),
      ...[...changed.map(({ name }) => name), ...formerChains].map(flushChain),
      ...changed.flatMap(({ name, rules }) => rules.map((rule) => appendRule(name, rule))),
      ...formerChains.map((name): Step => ['deleteChain', 0, text(CHAIN_NAME, name)]),
      ...missingIn(sets, this.#sets).map(deleteSet),
    ];
  }

  #readHandle(): string | undefined {
    const found = this.#get(GET.table, text(TABLE_NAME, this.#name.table));
    return found && `${readText(found, TABLE_NAME)} ${found.get(TABLE_HANDLE)?.toString('hex')}`;
  }

  #get(type: number, ...attributes: Buffer[]): Map<number, Buffer> | undefined {
    const header = Buffer.of(FAMILY_NUMBER[this.#name.family], 0, 0, 0);
    try {
      const body = Buffer.concat([header, ...attributes]);
      const [message] = this.#open().request({ type, body, action: 'read nf_tables' });
      return message && decodeAttributes(message.subarray(header.length));
    } catch (error) {
      if (error instanceof KernelError && error.errno === 'ENOENT') return undefined;
      throw error;
    }
  }

  #open(): NetlinkSocket {
    return (this.#socket ??= new NetlinkSocket(NETFILTER.protocol));
  }
}

function missingIn(wanted: readonly { name: string }[], present: ReadonlyMap<string, unknown>): string[] {
  const names = new Set(wanted.map(({ name }) => name));
  return [...present.keys()].filter((name) => !names.has(name));
}
