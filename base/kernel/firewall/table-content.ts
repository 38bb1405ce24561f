/**
 * The content of a table in nf_tables, and the steps that lead from one content to another. It does not access the
 * kernel: table.ts writes the steps.
 */
import { nested, text, u32be } from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { HOOKS } from './chain.ts';
import type { Rule } from './expressions.ts';
import { appendRule, CHAIN_NAME, flushChain, type Step } from './nftables-write.ts';
import { addBounds, changeElements, createSet, deleteSet, type Elements, type NftSet } from './sets.ts';

export interface NftChain {
  name: string;
  /** The hook of a base chain. It is missing if only jumps lead to the chain. */
  base?: { hook: (typeof HOOKS)[number]; type: 'filter' | 'nat' | 'route'; priority: number };
  rules: readonly Rule[];
}

export interface TableContent {
  sets: readonly NftSet[];
  chains: readonly NftChain[];
  /** The names of further sets that must not be deleted, because `writePart` is preparing them for a later `update`. */
  staged?: readonly string[];
}

/** What the kernel has, by name. A chain whose rules are not known has no value. */
interface Present {
  chains: ReadonlyMap<string, NftChain | undefined>;
  sets: ReadonlyMap<string, Elements>;
}

export const NOTHING: Elements = new Map();
const CHAIN = { hook: 4, type: 7 } as const;
const HOOK = { number: 1, priority: 2 } as const;

/** Returns the name of the empty set whose existence marks `set` as only partly written (bounded-sets.ts). */
export const incompleteMark = (set: string): string => `${set}-incomplete`;

/**
 * Returns the steps from `present` to `content`, and the chains whose rules they replace or delete. Sets and chains are
 * created before a rule names them, and are deleted after the last such rule.
 */
export function difference(present: Present, content: TableContent): { steps: Step[]; flushed: string[] } {
  const { sets, chains } = content;
  const changed = chains.filter((chain) => {
    const before = present.chains.get(chain.name);
    return before === undefined || (before !== chain && !encodeChain(before).equals(encodeChain(chain)));
  });
  const formerChains = missingIn(
    chains.map(({ name }) => name),
    present.chains,
  );
  const flushed = [...changed.map(({ name }) => name), ...formerChains];
  const steps = [
    ...sets.flatMap((set, id) => (present.sets.has(set.name) ? [] : [createSet(set, id), ...addBounds(set)])),
    ...sets.flatMap((set) => changeElements(set, present.sets.get(set.name) ?? NOTHING)),
    ...changed.filter(({ name }) => !present.chains.has(name)).map(createChain),
    ...flushed.map(flushChain),
    ...changed.flatMap(({ name, rules }) => rules.map((rule) => appendRule(name, rule))),
    ...formerChains.map((name): Step => ['deleteChain', 0, text(CHAIN_NAME, name)]),
    ...formerSets(content, present.sets).map(deleteSet),
  ];
  return { steps, flushed };
}

/** Returns the present sets that the content neither has nor stages. */
export function formerSets({ sets, staged = [] }: TableContent, present: Present['sets']): string[] {
  return missingIn([...sets.map(({ name }) => name), ...staged, ...staged.map(incompleteMark)], present);
}

export function encodeChain({ rules }: NftChain): Buffer {
  return Buffer.concat(rules.flat(2));
}

function createChain({ name, base }: NftChain): Step {
  if (base === undefined) return ['newChain', FLAG.create, text(CHAIN_NAME, name)];
  const hook = nested(
    CHAIN.hook,
    u32be(HOOK.number, HOOKS.indexOf(base.hook)),
    u32be(HOOK.priority, base.priority),
  );
  return ['newChain', FLAG.create, text(CHAIN_NAME, name), hook, text(CHAIN.type, base.type)];
}

function missingIn(wanted: readonly string[], present: ReadonlyMap<string, unknown>): string[] {
  const names = new Set(wanted);
  return [...present.keys()].filter((name) => !names.has(name));
}
