/**
 * Reads the chains and rules of nf_tables, the kernel's firewall, through netlink. They include the rules of
 * iptables-nft. weir needs to know what the rules of other programs, such as Docker and ufw, do to packets, so each
 * rule is reduced to the model in chain.ts.
 */
import { decodeAttributes, decodeList, readNested, readText, text } from '../netlink/attribute.ts';
import type { Attributes } from '../netlink/attribute.ts';
import { HOOKS } from './chain.ts';
import type { Chain, FirewallRule, RuleMatch } from './chain.ts';
import {
  excludesDevice,
  matchedDevices,
  namedProtocol,
  matchedPorts,
  ruleShape,
  SIDE,
} from './conditions.ts';
import type { Expression, ReadSet } from './conditions.ts';
import { dump, dumpInParts } from './dump.ts';
import { nftTests } from './rule-tests.ts';

/** The netlink protocol, with its multicast group for changes. */
export const NETFILTER = { protocol: 12, groups: 1 << 6 } as const; // NFNLGRP_NFTABLES

const GET = {
  chains: (10 << 8) | 4,
  rules: (10 << 8) | 7,
  sets: (10 << 8) | 10,
  elements: (10 << 8) | 13,
} as const; // NFNL_SUBSYS_NFTABLES, NFT_MSG_GET*
const HEADER = 4; // struct nfgenmsg: family, version, resource
const FAMILIES: Record<number, Chain['family']> = { 1: 'inet', 2: 'ip', 10: 'ip6' };
export const FAMILY_NUMBER = { inet: 1, ip: 2, ip6: 10, bridge: 7 } as const;
const NETDEV = 5;
const BRIDGE = FAMILY_NUMBER.bridge;
/** The beginning of the names of weir's own tables in the family `bridge`. */
export const GATE_TABLE = 'weir-gate';
/** The most rules that are cached between calls of `nftChains`. Each takes about 1 kB. */
const MAX_DECODED = 1_000;
const HOST_HOOKS: readonly Chain['hook'][] = ['input', 'output', 'postrouting', 'ingress'];

const CHAIN = { table: 1, name: 3, hook: 4, policy: 5, use: 6, type: 7 } as const;
const HOOK_NUMBER = 1;
const RULE = { table: 1, chain: 2, handle: 3, expressions: 4 } as const;
const EXPRESSION = { name: 1, data: 2 } as const;
const COUNTER = { bytes: 1, packets: 2 } as const;
const SET_NAME = 2;
const ELEMENTS = 3;
const ELEMENT = { key: 1, flags: 3 } as const;
const DATA = { value: 1, verdict: 2 } as const;
const IMMEDIATE_DATA = 2;
const VERDICT = { code: 1, chain: 2 } as const;
const DROP = 0;
const ACCEPT = 1;
/** NF_ACCEPT, NFT_GOTO and NFT_RETURN. */
const PASSING_VERDICTS: Record<number, RuleMatch['verdict']> = {
  [ACCEPT]: 'accept',
  [-4]: 'return',
  [-5]: 'return',
};
const TARGET_NAME = 1;
/** The attribute with the field of a `meta`, and the number of the mark. */
const META = { key: 2, mark: 3 } as const;
/** The register for the result of a lookup; 0 is that of the verdict. */
const LOOKUP_RESULT = 3;
/** Expressions that only read or count packets. */
const PASSIVE = new Set('cmp range bitwise byteorder match counter limit fib rt'.split(' '));
/** Expressions that either read or write a field, and the attribute that they have if they write. */
const WRITING: Readonly<Record<string, number>> = { meta: 3, ct: 4, payload: 5, exthdr: 7 };

function list(
  what: keyof typeof GET,
  body: Buffer = Buffer.alloc(HEADER),
): { family: number; found: Attributes }[] {
  const request = { type: GET[what], body, action: `list ${what} of nf_tables` };
  return dump(NETFILTER.protocol, request).map((message) => ({
    family: message.readUInt8(),
    found: decodeAttributes(message.subarray(HEADER)),
  }));
}

/** Reads a 32-bit attribute. nf_tables has numbers in network byte order. */
function readNumber(found: Attributes, type: number): number | undefined {
  return found.get(type)?.readUInt32BE();
}

function decodeHook(chain: Attributes): Chain['hook'] {
  return HOOKS[readNumber(readNested(chain, CHAIN.hook), HOOK_NUMBER) ?? -1];
}

export interface TableName {
  family: keyof typeof FAMILY_NUMBER;
  table: string;
}

function selectTable({ family, table }: TableName, attributes: Buffer[]): Buffer {
  return Buffer.concat([Buffer.of(FAMILY_NUMBER[family], 0, 0, 0), text(CHAIN.table, table), ...attributes]);
}

/** Lists objects of one table. Returns none if it does not exist. */
export function listIn(table: TableName, what: keyof typeof GET, ...attributes: Buffer[]): Attributes[] {
  return list(what, selectTable(table, attributes)).map(({ found }) => found);
}

/** Like `listIn`, but the kernel lists the next objects only when they are needed. A change meanwhile may hide some. */
export function* listInParts(
  table: TableName,
  what: keyof typeof GET,
  ...attributes: Buffer[]
): Generator<Attributes> {
  const request = {
    type: GET[what],
    body: selectTable(table, attributes),
    action: `list ${what} of nf_tables`,
  };
  for (const message of dumpInParts(NETFILTER.protocol, request))
    yield decodeAttributes(message.subarray(HEADER));
}

/**
 * Returns table and name of the first base chain that may filter the host's own packets, because it has rules or the policy
 * `drop`. Chains for NAT, and tables for which `isExcepted` is true, do not count.
 */
export function findHostChain(isExcepted: (table: string) => boolean): string | undefined {
  const chain = list('chains').find(({ family, found }) => {
    const hook = decodeHook(found);
    if (hook === undefined || readText(found, CHAIN.type) === 'nat') return false;
    if (isOfGate(found) || isExcepted(readText(found, CHAIN.table) ?? '')) return false;
    if (family !== NETDEV && !HOST_HOOKS.includes(hook)) return false;
    return readNumber(found, CHAIN.policy) !== ACCEPT || readNumber(found, CHAIN.use) !== 0;
  });
  return chain && `${readText(chain.found, CHAIN.table)} ${readText(chain.found, CHAIN.name)}`;
}

function isOfGate(found: Attributes): boolean {
  return readText(found, CHAIN.table)?.startsWith(GATE_TABLE) === true;
}

/** Returns weir's tables of the family `bridge`, each with the number of its rules. */
export function gateTables(): (TableName & { rules: number })[] {
  const names = list('chains', Buffer.of(BRIDGE, 0, 0, 0)).flatMap(({ found }) =>
    isOfGate(found) ? (readText(found, CHAIN.table) ?? []) : [],
  );
  return [...new Set(names)].map((table) => {
    const name = { family: 'bridge', table } as const;
    return { ...name, rules: listIn(name, 'rules').length };
  });
}

/** Names the chains of the family `bridge`, which has those of ebtables-nft, that may drop or change a frame. */
export function filteringBridgeChains(): string[] {
  const all = (what: keyof typeof GET): Attributes[] =>
    list(what, Buffer.of(BRIDGE, 0, 0, 0)).flatMap(({ found }) => (isOfGate(found) ? [] : found));
  const title = (found: Attributes, name: number): string =>
    `chain ${readText(found, name)} (bridge ${readText(found, CHAIN.table)})`;
  const chains = all('chains').filter((chain) => readNumber(chain, CHAIN.policy) === DROP);
  const rules = all('rules').filter((rule) => decodeExpressions(rule).some(isAffecting));
  return [
    ...chains.map((chain) => title(chain, CHAIN.name)),
    ...rules.map((rule) => title(rule, RULE.chain)),
  ];
}

export function nftChains(needsMatch?: (table: string) => boolean): Chain[] {
  const chains = new Map<string, Chain>();
  for (const { family: number, found } of list('chains')) {
    const [table = '', name = ''] = [readText(found, CHAIN.table), readText(found, CHAIN.name)];
    const [family, hook] = [FAMILIES[number], decodeHook(found)];
    if (family === undefined) continue;
    const drops = readNumber(found, CHAIN.policy) === DROP;
    chains.set(`${number} ${table} ${name}`, {
      firewall: 'nf_tables',
      family,
      table,
      name,
      ...(hook && { hook }),
      drops,
      rules: [],
    });
  }
  const decoded = new Map<string, FirewallRule>();
  for (const { family, found } of list('rules')) {
    const chain = chains.get(`${family} ${readText(found, RULE.table)} ${readText(found, RULE.chain)}`);
    if (chain === undefined) continue;
    const rule = decodeOnce(found, chain, decoded);
    chain.rules.push(needsMatch?.(chain.table) ? { ...rule, match: decodeMatch(found, chain) } : rule);
  }
  lastDecoded = decoded;
  return [...chains.values()];
}

/** The rules of the last call of `nftChains` by their bytes, because few change between two calls. */
let lastDecoded: ReadonlyMap<string, FirewallRule> = new Map();

/**
 * Decodes a rule, or takes it from the cache of the last call. Adds it to `decoded`, the next cache, unless it depends
 * on the elements of a set.
 */
function decodeOnce(found: Attributes, chain: Chain, decoded: Map<string, FirewallRule>): FirewallRule {
  const key = [RULE.handle, RULE.expressions].map((type) => found.get(type)?.toString('latin1')).join();
  let hasSet = false;
  const readSet: ReadSet = (set) => ((hasSet = true), readElements(chain, set));
  const rule = lastDecoded.get(key) ?? decodeRule(found, readSet);
  if (!hasSet && decoded.size < MAX_DECODED) decoded.set(key, rule);
  return rule;
}

export interface Counter {
  packets: number;
  bytes: number;
}

/** Returns the last counter of each chain of a table that has one. */
export function readCounters(table: Pick<Chain, 'family' | 'table'>): Map<string, Counter> {
  const counters = new Map<string, Counter>();
  for (const rule of listIn(table, 'rules')) {
    const { data } = decodeExpressions(rule).find(({ name }) => name === 'counter') ?? {};
    const read = (type: number): number => Number(data?.get(type)?.readBigUInt64BE() ?? 0n);
    if (data)
      counters.set(readText(rule, RULE.chain) ?? '', {
        packets: read(COUNTER.packets),
        bytes: read(COUNTER.bytes),
      });
  }
  return counters;
}

function decodeExpressions(rule: Attributes): Expression[] {
  return decodeList(rule.get(RULE.expressions) ?? Buffer.alloc(0)).map(([, value]) => {
    const found = decodeAttributes(value);
    return { name: readText(found, EXPRESSION.name) ?? '', data: readNested(found, EXPRESSION.data) };
  });
}

function readElements(table: Chain, set: string): ReturnType<ReadSet> {
  return listIn(table, 'elements', text(SET_NAME, set))
    .flatMap((found) => decodeList(found.get(ELEMENTS) ?? Buffer.alloc(0)))
    .flatMap(([, value]) => {
      const element = decodeAttributes(value);
      const key = readNested(element, ELEMENT.key).get(DATA.value);
      return key ? { key, isEnd: readNumber(element, ELEMENT.flags) === 1 } : [];
    });
}

function decodeRule(rule: Attributes, readSet: ReadSet): FirewallRule {
  const expressions = decodeExpressions(rule);
  const last = expressions.at(-1);
  const jump = last?.name === 'immediate' ? readText(decodeVerdict(last), VERDICT.chain) : undefined;
  return {
    devices: matchedDevices(expressions, readSet),
    outputs: matchedDevices(expressions, readSet, [SIDE.output]),
    excludesDevice: excludesDevice(expressions),
    shape: ruleShape(expressions, readSet),
    protocol: namedProtocol(expressions),
    ports: matchedPorts(expressions, readSet),
    handle: rule.get(RULE.handle)?.readBigUInt64BE() ?? 0n,
    affects: expressions.some(isAffecting),
    redirects: expressions.some(isRedirect),
    ...(expressions.some(({ name }) => name === 'flow_offload') && { offloads: true }),
    setsMark: expressions.some(isMarking),
    dropsAll:
      last !== undefined &&
      isDrop(last) &&
      expressions.slice(0, -1).every(({ name }) => ['counter', 'log'].includes(name)),
    ...(jump !== undefined && { jump }),
  };
}

function decodeMatch(rule: Attributes, chain: Chain): RuleMatch {
  const expressions = decodeExpressions(rule);
  const tests = nftTests(expressions, (set) => readElements(chain, set), chain.family);
  if (expressions.some(isDrop)) return { ...tests, verdict: 'drop' };
  const last = expressions.at(-1);
  const code = last?.name === 'immediate' ? decodeVerdict(last).get(VERDICT.code)?.readInt32BE() : undefined;
  return { ...tests, verdict: PASSING_VERDICTS[code ?? DROP] };
}

function isDrop(expression: Expression): boolean {
  const { name, data } = expression;
  if (name === 'immediate') return isAffecting(expression);
  return name === 'reject' || (name === 'target' && readText(data, TARGET_NAME) === 'REJECT');
}

function isRedirect({ name, data }: Expression): boolean {
  return name === 'redir' || (name === 'target' && readText(data, TARGET_NAME) === 'REDIRECT');
}

function isMarking(expression: Expression): boolean {
  const { name, data } = expression;
  if (name === 'target') return readText(data, TARGET_NAME) === 'MARK';
  return name === 'meta' && isAffecting(expression) && readNumber(data, META.key) === META.mark;
}

function decodeVerdict({ data }: Expression): Attributes {
  return readNested(readNested(data, IMMEDIATE_DATA), DATA.verdict);
}

/** Whether an expression may drop or change a packet (`FirewallRule.affects`). Unknown expressions count as such. */
function isAffecting(expression: Expression): boolean {
  const { name, data } = expression;
  switch (name) {
    case 'immediate':
      return readNumber(decodeVerdict(expression), VERDICT.code) === DROP;
    case 'lookup': // a map of verdicts may contain any of them
      return readNumber(data, LOOKUP_RESULT) === 0;
    default:
      return name in WRITING ? data.has(WRITING[name] ?? 0) : !PASSIVE.has(name);
  }
}
