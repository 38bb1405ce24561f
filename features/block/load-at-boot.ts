/**
 * Puts the saved block lists (`weir block`) into force early in the boot. Otherwise the listed addresses could reach
 * the host until the agent has started. agent/firewall-table-main.ts calls this, and the agent later takes over the BPF
 * maps and attached programs without a gap. `liftLists` does the reverse, when weir is cleaned up from a host.
 */
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { HostError } from '../../base/core/index.ts';
import { BpfMap, hasFeature, lockFolder, requireBpffs } from '../../base/kernel/index.ts';
import { ConfigFlag, configOffset } from '../../bpf/index.ts';
import { liftResolverDomains } from '../names/index.ts';
import { Dropper } from './dropper/dropper.ts';

import { BLOCK_FOLDER } from './list-files.ts';
import { groupLists } from './list-store.ts';
import { StoredLists } from './stored-lists.ts';
import { readSurroundings } from './saved-surroundings.ts';

interface Folders {
  stateDir: string;
  bpffs: string;
}

/**
 * Resolves to the names of the devices on which the lists are now enforced; undefined if there are no lists, or if an
 * agent or an earlier call has put them into force. Throws HostError BLOCK_LIST_UNREADABLE after it has loaded the
 * other lists.
 * @error BLOCK_LIST_UNREADABLE While the host was booting, weir could not read the stored file of a block list. The
 * addresses of that list are not blocked; the other lists are in force. Once the agent runs, import the list again, or
 * delete it with `weir block delete --all --list NAME`.
 */
export async function loadAtBoot({ stateDir, bpffs }: Folders): Promise<string[] | undefined> {
  const [folder, pins] = [join(stateDir, BLOCK_FOLDER), join(bpffs, 'weir')];
  if (!existsSync(folder) || existsSync(join(pins, 'block'))) return undefined;
  const { all, unreadable } = await StoredLists.open(folder);
  if (all.size + unreadable.size === 0) return undefined;
  requireBpffs(bpffs);
  mkdirSync(pins, { recursive: true });
  using lock = lockFolder(pins);
  if (lock === undefined) return undefined;
  const dropper = dropperWithoutAgent(bpffs);
  const lists = [...all.values()];
  // The addresses that must not be blocked, such as DNS servers, all come from the file saved before the boot.
  const surroundings = dropper.survey(
    { exempt: [], servers: [], networks: [] },
    await readSurroundings(folder),
  );
  await dropper
    .enforce(
      await groupLists(lists),
      lists.map(({ scope }) => scope),
      surroundings,
    )
    .finally(() => dropper.close());
  const [reason] = unreadable.values();
  if (reason !== undefined)
    throw new HostError('BLOCK_LIST_UNREADABLE', reason, {
      hint: 'import or delete that list when the agent runs',
    });
  return existsSync(join(pins, 'block')) ? dropper.devices : undefined;
}

/**
 * Takes the lists out of the kernel, and keeps their files. It is the feature's clean-up, and resolves to a message for
 * the user if any list was in force.
 */
export async function liftLists({ bpffs, runDir }: { bpffs: string; runDir: string }): Promise<string[]> {
  liftResolverDomains(runDir);
  const lines = liftDomains(bpffs) ? ['blocked domains lifted: containers can resolve them'] : [];
  if (!existsSync(join(bpffs, 'weir', 'block'))) return lines;
  await dropperWithoutAgent(bpffs).remove();
  return [...lines, 'block lists lifted: their addresses can reach this host'];
}

/** Lets the queries of containers without DNS rules pass without a resolver. Returns whether they needed one. */
function liftDomains(bpffs: string): boolean {
  const path = join(bpffs, 'weir', 'maps', 'weir_config');
  const map = existsSync(path) ? BpfMap.openPinned(path) : undefined;
  if (map === undefined) return false;
  try {
    const key = Buffer.alloc(4);
    const config = map.lookup(key)!;
    const flags = config.readUInt32LE(configOffset.flags);
    if ((flags & ConfigFlag.CONFIG_DNS_FILTER) === 0) return false;
    config.writeUInt32LE(flags & ~ConfigFlag.CONFIG_DNS_FILTER, configOffset.flags);
    map.update(key, config);
    return true;
  } finally {
    map.close();
  }
}

function dropperWithoutAgent(bpffs: string): Dropper {
  return new Dropper({
    bpffs,
    tcx: hasFeature('tcx'),
    xdp: false,
    uplinks: () => [],
    cluster: () => ({ hosts: new Map(), ranges: [] }),
    frontends: () => [],
  });
}
