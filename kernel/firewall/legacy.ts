/** Reads the chains and rules of iptables-legacy, which nf_tables does not contain. */
import { closeSync, readFileSync } from 'node:fs';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { AF_INET, AF_INET6, SOCK_CLOEXEC, SOCK_DGRAM } from '../netlink/socket-address.ts';
import { AFFECTING_TARGETS, HOOKS } from './chain.ts';
import type { Chain, FirewallRule } from './chain.ts';

/** The socket of each family, and offsets in its struct ipt_entry or ip6t_entry. */
const FAMILIES = {
  ip: { domain: AF_INET, level: 0, devices: 16, negations: 83, target: 88, next: 90 },
  ip6: { domain: AF_INET6, level: 41, devices: 64, negations: 132, target: 140, next: 142 },
} as const;
const GET = { info: 64, entries: 65 } as const;
/** Offsets in struct ipt_getinfo, and its size. */
const INFO = { hooks: 32, starts: 36, policies: 56, size: 80, end: 84 } as const;
/** Offsets in struct ipt_get_entries. */
const ENTRIES = { size: 32, first: 40 } as const;
/** Offsets in struct xt_entry_target. */
const TARGET = { name: 2, data: 32 } as const;
const DEVICE_NAME = 16;
const DROP = -1;

interface Table {
  family: keyof typeof FAMILIES;
  table: string;
}

interface Entry extends Pick<FirewallRule, 'devices'> {
  at: number;
  /** Empty for verdicts and jumps. "ERROR" is the heading of a chain that is not built in. */
  target: string;
  data: Buffer;
}

/** Returns the tables that are loaded. Reading another one would load it. */
export function legacyTables(): Table[] {
  return (['ip', 'ip6'] as const).flatMap((family) => {
    try {
      const names = readFileSync(`/proc/self/net/${family}_tables_names`, 'utf8').split('\n');
      return names.filter(Boolean).map((table) => ({ family, table }));
    } catch {
      return []; // the kernel does not support iptables-legacy
    }
  });
}

export function legacyChains(): Chain[] {
  return legacyTables().flatMap(chainsOf);
}

function chainsOf(table: Table): Chain[] {
  const info = get(table, GET.info, Buffer.alloc(INFO.end));
  const request = Buffer.alloc(ENTRIES.first + info.readUInt32LE(INFO.size));
  request.writeUInt32LE(info.readUInt32LE(INFO.size), ENTRIES.size);
  const entries = decodeEntries(table, get(table, GET.entries, request).subarray(ENTRIES.first));
  const chains = new Map<number, Chain>();
  const policies = new Set<number>();
  for (const [number, hook] of HOOKS.entries()) {
    if ((info.readUInt32LE(INFO.hooks) & (1 << number)) === 0) continue;
    const chain = { ...table, name: hook.toUpperCase(), hook, drops: false, rules: [] };
    chains.set(info.readUInt32LE(INFO.starts + 4 * number), chain);
    policies.add(info.readUInt32LE(INFO.policies + 4 * number));
  }
  for (const [index, { target, data }] of entries.entries()) {
    const first = entries[index + 1];
    if (target === 'ERROR' && first)
      chains.set(first.at, { ...table, name: textOf(data), drops: false, rules: [] });
  }
  let current: Chain | undefined;
  for (const entry of entries) {
    current = chains.get(entry.at) ?? current;
    const rule = ruleOf(entry, chains);
    if (current !== undefined && policies.has(entry.at)) current.drops = rule.affects;
    else current?.rules.push(rule);
  }
  return [...chains.values()];
}

/** `chains` are indexed by the offset of their first entry, which is the verdict of a jump. */
function ruleOf({ devices, target, data }: Entry, chains: ReadonlyMap<number, Chain>): FirewallRule {
  if (target !== '') return { devices, affects: AFFECTING_TARGETS.has(target) };
  const verdict = data.readInt32LE();
  const jump = chains.get(verdict)?.name;
  return { devices, affects: verdict === DROP, ...(jump !== undefined && { jump }) };
}

function decodeEntries({ family }: Table, all: Buffer): Entry[] {
  const layout = FAMILIES[family];
  const entries: Entry[] = [];
  for (let at = 0; at < all.length; at += all.readUInt16LE(at + layout.next)) {
    const entry = all.subarray(at, at + all.readUInt16LE(at + layout.next));
    const target = entry.subarray(entry.readUInt16LE(layout.target));
    const devices = [0, 1].flatMap((side) => {
      const device = textOf(entry.subarray(layout.devices + side * DEVICE_NAME));
      return device === ''
        ? []
        : { device, isNegated: (entry.readUInt8(layout.negations) & (1 << side)) !== 0 };
    });
    entries.push({
      at,
      devices,
      target: textOf(target.subarray(TARGET.name)),
      data: target.subarray(TARGET.data),
    });
  }
  return entries;
}

function textOf(bytes: Buffer): string {
  return bytes.toString('utf8', 0, bytes.indexOf(0));
}

/** Fills `value`, which starts with the name of the table, and returns it. */
function get({ family, table }: Table, option: number, value: Buffer): Buffer {
  const { domain, level } = FAMILIES[family];
  const fd = libc().socket(domain, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) throw new KernelError('open a socket', lastErrno());
  value.write(table);
  const size = Buffer.alloc(4);
  size.writeUInt32LE(value.length);
  try {
    if (libc().getsockopt(fd, level, option, value, size) === 0) return value;
    throw new KernelError(`read table ${table} of iptables-legacy`, lastErrno());
  } finally {
    closeSync(fd);
  }
}
