/**
 * Simulates the datapath of another version: compiles the current source with other struct layouts, loads it and puts
 * it into force.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Conversion, DatapathObject } from '../../bpf/index.ts';
import { BpfMap } from '../../base/kernel/index.ts';
import { CLANG } from '../support/clang.ts';

const SOURCE = fileURLToPath(new URL('../../../bpf', import.meta.url));
/** Struct → additional fields at its start in the former version. */
const FORMER_FIELDS = {
  'struct ct_entry {': '\t__u64 former;',
  'struct nat_entry {': '\t__u32 former;\n\t__u32 unused_then;',
  'struct device {': '\t__u64 former;',
};
/** The shares count tickets of queues, which start empty. */
const NOT_COPIED = ['weir_share'];

/** Returns the compiled object of the former version. */
export function formerObject(): Buffer {
  const folder = temporaryFolder();
  cpSync(SOURCE, folder, { recursive: true });
  const headers = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.h'))
    .map((name) => join(folder, name));
  for (const [struct, fields] of Object.entries(FORMER_FIELDS)) {
    const path = headers.find((header) => readFileSync(header, 'utf8').includes(`\n${struct}`));
    if (path === undefined) throw new Error(`no header has ${struct}`);
    const text = readFileSync(path, 'utf8');
    writeFileSync(path, text.replace(struct, `${struct}\n${fields}`));
  }
  const output = join(folder, 'former.o');
  const triplet = process.arch === 'arm64' ? 'aarch64-linux-gnu' : 'x86_64-linux-gnu';
  const flags = ['-O2', '-g', '-target', 'bpf', '-mcpu=v2', `-I/usr/include/${triplet}`];
  const { status, stderr } = spawnSync(
    CLANG,
    [...flags, '-c', join(folder, 'datapath.bpf.c'), '-o', output],
    {
      encoding: 'utf8',
    },
  );
  if (status !== 0) throw new Error(stderr);
  return readFileSync(output);
}

/** What makes the maps of a former version differ: its object, or its sizes. */
export type Former = { elf: Buffer } | { maxEntries: Record<string, number> };

export interface Hooks {
  tcx: boolean;
  /** Devices of endpoints and of the uplink. */
  endpoints: { name: string; ifindex: number }[];
  uplink: { name: string; ifindex: number };
}

/** Puts the programs and maps of the former version into force, with all entries of the current maps. */
export async function goBack(
  bpffs: string,
  former: Former,
  { tcx, endpoints, uplink }: Hooks,
): Promise<void> {
  const object = new DatapathObject({ bpffs, tcx, ...former });
  const folder = join(bpffs, 'weir', 'maps');
  for (const name of readdirSync(folder).filter((name) => !NOT_COPIED.includes(name))) {
    const from = BpfMap.openPinned(join(folder, name));
    const to = BpfMap.openPinned(join(bpffs, 'weir', 'next', name));
    if (from !== undefined && to !== undefined) Conversion.between(from, to)?.run({ onlyNew: true });
    for (const map of [from, to]) map?.close();
  }
  for (const device of endpoints) {
    await object.attach('from_container', device, 'ingress');
    await object.attach('to_container', device, 'egress');
  }
  await object.attach('from_uplink', uplink, 'ingress');
  await object.migrateMaps();
  object.close();
}
