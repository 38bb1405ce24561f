/**
 * Reads the chains and rules of iptables-legacy, the older of the kernel's two firewalls, whose rules nf_tables does
 * not show. weir needs to know what the rules of other programs, such as Docker and ufw, do to packets, so each rule is
 * reduced to the model in chain.ts.
 *
 * The kernel returns a table through getsockopt as one block of entries, each a rule with its matches and its target.
 * Chains and jumps are byte offsets in that block.
 */
import { closeSync, readFileSync } from 'node:fs';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import type { PolledFiles } from '../host/polled-files.ts';
import { AF_INET, AF_INET6, SOCK_CLOEXEC, SOCK_DGRAM } from '../netlink/socket-address.ts';
import { HOOKS } from './chain.ts';
import type { Chain, FirewallRule, RuleMatch } from './chain.ts';
import { portsOfMatch } from './conditions.ts';
import { legacyTests } from './rule-tests.ts';

/** The socket of each family, and offsets in its struct ipt_entry or ip6t_entry. */
export const FAMILIES = {
  ip: { domain: AF_INET, level: 0, devices: 16, protocol: 80, target: 88, next: 90, size: 112 },
  ip6: { domain: AF_INET6, level: 41, devices: 64, protocol: 128, target: 140, next: 142, size: 168 },
} as const;
const NAMES = { ip: '/proc/self/net/ip_tables_names', ip6: '/proc/self/net/ip6_tables_names' };
const GET = { info: 64, entries: 65 } as const;
/** Offsets in struct ipt_getinfo, and its size. */
export const INFO = { hooks: 32, starts: 36, policies: 56, count: 76, size: 80, end: 84 } as const;
/** Offsets in struct ipt_get_entries. */
const ENTRIES = { size: 32, first: 40 } as const;
/** Offsets in struct xt_entry_target. */
export const TARGET = { name: 2, data: 32 } as const;
export const DEVICE_NAME = 16;
export const VERDICT = { drop: -1, accept: -2, return: -5 } as const;

export interface Table {
  family: keyof typeof FAMILIES;
  table: string;
}

export interface Entry extends Pick<FirewallRule, 'devices' | 'outputs' | 'shape' | 'protocol' | 'ports'> {
  hasConditions: boolean;
  /** Its byte offset in the table. */
  at: number;
  /** The whole entry. `data` is a part of it. */
  bytes: Buffer;
  /** The name of the target. It is empty for verdicts and jumps. "ERROR" marks the heading of a user-defined chain. */
  target: string;
  data: Buffer;
}

/** Returns the tables that are loaded. Reading another one would load it. */
export function legacyTables(read = (path: string): string => readFileSync(path, 'utf8')): Table[] {
  return (['ip', 'ip6'] as const).flatMap((family) => {
    try {
      const names = read(NAMES[family]).split('\n');
      return names.filter(Boolean).map((table) => ({ family, table }));
    } catch {
      return []; // the kernel does not support iptables-legacy
    }
  });
}

export function legacyChains(needsMatch?: (table: string) => boolean): Chain[] {
  return legacyTables().flatMap((table) =>
    decodeChains(table, (entry) => (needsMatch?.(table.table) ? { match: decodeMatch(entry, table) } : {})),
  );
}

/**
 * Returns a text that changes when a rule is added or removed. It is cheap, and stays the same if a rule is replaced by
 * one of the same size.
 */
export function legacyFingerprint(files: PolledFiles): string {
  return legacyTables((path) => files.read(path))
    .map((table) => get(table, GET.info, Buffer.alloc(INFO.end)).toString('base64'))
    .join();
}

/** Returns the table's struct ipt_getinfo and its entries. */
export function readTable(table: Table): { info: Buffer; entries: Entry[] } {
  const info = get(table, GET.info, Buffer.alloc(INFO.end));
  const request = Buffer.alloc(ENTRIES.first + info.readUInt32LE(INFO.size));
  request.writeUInt32LE(info.readUInt32LE(INFO.size), ENTRIES.size);
  return { info, entries: decodeEntries(table, get(table, GET.entries, request).subarray(ENTRIES.first)) };
}

function decodeChains(table: Table, detailsOf: (entry: Entry) => Partial<FirewallRule>): Chain[] {
  const { info, entries } = readTable(table);
  const chainDefaults = { firewall: 'iptables-legacy', ...table, drops: false } as const;
  const chains = new Map<number, Chain>();
  // the offsets of the last entries of the built-in chains, whose verdicts are the chains' policies
  const policies = new Set<number>();
  for (const [number, hook] of HOOKS.entries()) {
    if ((info.readUInt32LE(INFO.hooks) & (1 << number)) === 0) continue;
    const chain = { ...chainDefaults, name: hook.toUpperCase(), hook, rules: [] };
    chains.set(info.readUInt32LE(INFO.starts + 4 * number), chain);
    policies.add(info.readUInt32LE(INFO.policies + 4 * number));
  }
  for (const [index, { target, data }] of entries.entries()) {
    const first = entries[index + 1];
    if (target === 'ERROR' && first)
      chains.set(first.at, { ...chainDefaults, name: decodeText(data), rules: [] });
  }
  let current: Chain | undefined;
  for (const entry of withoutChainMarkers(entries, policies)) {
    current = chains.get(entry.at) ?? current;
    const rule = decodeRule(entry, chains);
    if (current !== undefined && policies.has(entry.at)) current.drops = rule.affects;
    else current?.rules.push({ ...rule, ...detailsOf(entry) });
  }
  return [...chains.values()];
}

/** Leaves out the heading and the implicit RETURN of the chains that are not built in. */
function withoutChainMarkers(entries: readonly Entry[], policies: ReadonlySet<number>): Entry[] {
  return entries.filter(
    ({ at, target }, index) =>
      policies.has(at) || (target !== 'ERROR' && entries[index + 1]?.target !== 'ERROR'),
  );
}

/** Decodes an entry. `chains` are indexed by the offset of their first entry, which a jump has as its verdict. */
function decodeRule(
  { devices, outputs, shape, protocol, ports, hasConditions, target, data }: Entry,
  chains: ReadonlyMap<number, Chain>,
): FirewallRule {
  const conditions = { devices, outputs, shape, protocol, ports };
  if (target !== '')
    return {
      ...conditions,
      affects: true,
      redirects: target === 'REDIRECT',
      setsMark: target === 'MARK',
      dropsAll: target === 'REJECT' && !hasConditions,
    };
  const verdict = data.readInt32LE();
  const jump = chains.get(verdict)?.name;
  return {
    ...conditions,
    affects: verdict === VERDICT.drop,
    redirects: false,
    dropsAll: verdict === VERDICT.drop && !hasConditions,
    ...(jump !== undefined && { jump }),
  };
}

function decodeMatch({ bytes, target, data }: Entry, { family }: Table): RuleMatch {
  const layout = FAMILIES[family];
  const tests = legacyTests(
    bytes,
    family === 'ip' ? 4 : 6,
    matchesIn(bytes.subarray(layout.size, bytes.readUInt16LE(layout.target))),
  );
  if (target !== '') return { ...tests, verdict: target === 'REJECT' ? 'drop' : undefined };
  return {
    ...tests,
    verdict: (['accept', 'drop', 'return'] as const).find((name) => VERDICT[name] === data.readInt32LE()),
  };
}

export function decodeEntries({ family }: Table, all: Buffer): Entry[] {
  const layout = FAMILIES[family];
  const entries: Entry[] = [];
  for (let at = 0; at < all.length; at += all.readUInt16LE(at + layout.next)) {
    const entry = all.subarray(at, at + all.readUInt16LE(at + layout.next));
    const target = entry.subarray(entry.readUInt16LE(layout.target));
    const sides = [0, 1].map((side) => decodeText(entry.subarray(layout.devices + side * DEVICE_NAME)));
    const matches = matchesIn(entry.subarray(layout.size, entry.readUInt16LE(layout.target)));
    // a rule without a target jumps to the next one
    const hasTarget =
      decodeText(target.subarray(TARGET.name)) !== '' ||
      target.readInt32LE(TARGET.data) !== at + entry.length;
    const shape = Buffer.concat([
      entry.subarray(0, layout.devices),
      entry.subarray(layout.protocol, layout.protocol + 2),
      ...matches.flatMap(({ name, data }) => (name === 'comment' ? [] : data)),
      ...(hasTarget
        ? [Buffer.from(decodeText(target.subarray(TARGET.name))), target.subarray(TARGET.data)]
        : []),
    ]);
    entries.push({
      at,
      bytes: entry,
      devices: sides.filter(Boolean),
      outputs: sides.slice(1).filter(Boolean),
      shape: shape.some(Boolean) ? shape.toString('base64') : '',
      protocol: entry.readUInt16LE(layout.protocol),
      hasConditions:
        entry.readUInt16LE(layout.target) > layout.size || entry.subarray(0, layout.target).some(Boolean),
      ports: matches.flatMap(({ name, data }) => portsOfMatch(name, data)),
      target: decodeText(target.subarray(TARGET.name)),
      data: target.subarray(TARGET.data),
    });
  }
  return entries;
}

/** Splits the matches of an entry. A match has the same header as a target. */
function matchesIn(matches: Buffer): { name: string; data: Buffer }[] {
  if (matches.length === 0) return [];
  const size = matches.readUInt16LE();
  const first = {
    name: decodeText(matches.subarray(TARGET.name)),
    data: matches.subarray(TARGET.data, size),
  };
  return [first, ...matchesIn(matches.subarray(size))];
}

export function decodeText(bytes: Buffer): string {
  return bytes.toString('utf8', 0, bytes.indexOf(0));
}

/** Fills `value`, which starts with the name of the table, and returns it. */
function get(table: Table, option: number, value: Buffer): Buffer {
  value.write(table.table);
  const size = Buffer.alloc(4);
  size.writeUInt32LE(value.length);
  callSocket(table, 'read', (fd, level) => libc().getsockopt(fd, level, option, value, size));
  return value;
}

/** Runs `call` with a socket of the table's family. Throws KernelError unless it returns 0. */
export function callSocket(
  { family, table }: Table,
  verb: 'read' | 'write',
  call: (fd: number, level: number) => number,
): void {
  const { domain, level } = FAMILIES[family];
  const fd = libc().socket(domain, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) throw new KernelError('open a socket', lastErrno());
  try {
    if (call(fd, level) !== 0)
      throw new KernelError(`${verb} table ${family} ${table} of iptables-legacy`, lastErrno());
  } finally {
    closeSync(fd);
  }
}
