/**
 * Keeps the user's choice for rules on Docker's bridges, and applies it without an agent: at boot, and when weir is
 * removed. An empty file in the state folder says that the rules are on, because the boot cannot open the agent's store.
 */
import { existsSync, rmSync } from 'node:fs';
import { release } from 'node:os';
import { join } from 'node:path';
import { syncFolder, writeDurably } from '../../base/core/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { ADMITTED, releasePort } from '../../network/datapath/index.ts';
import { releaseDns } from './dns-filters.ts';
import { Gate } from './gate.ts';
import type { BridgesConfig } from './settings.ts';
import { listPorts } from './without-agent.ts';

export const CHOICE_FILE = 'bridges-on';

type Config = Pick<BridgesConfig, 'stateDir'> & Partial<Pick<BridgesConfig, 'bridges'>>;

export function isChosen({ stateDir, bridges = 'manual' }: Config): boolean {
  return bridges === 'manual' ? existsSync(join(stateDir, CHOICE_FILE)) : bridges === 'on';
}

export async function saveChoice({ stateDir }: Config, isOn: boolean): Promise<void> {
  const file = join(stateDir, CHOICE_FILE);
  if (existsSync(file) === isOn) return;
  if (isOn) return writeDurably(file, '');
  rmSync(file);
  await syncFolder(stateDir);
}

/** Writes the gate before dockerd starts its containers, if the rules are on. Returns whether it did. */
export function gateAtBoot(config: Config & { bpffs: string }): boolean {
  if (!isChosen(config) || Gate.exists) return false;
  // After a release or a new installation, containers run without a gate, and only the agent can take them over without
  // a gap. On an older kernel, a reload of nftables may just have removed the gate in front of them.
  const outlastsFlush = release().localeCompare('5.12', 'en', { numeric: true }) >= 0;
  if (outlastsFlush && listPorts().some(({ group }) => group !== ADMITTED)) return false;
  const gate = new Gate(config.bpffs);
  gate.write();
  gate.close();
  return true;
}

/** Removes the gate, and then the programs of all ports and containers. Returns whether there was any of them. */
export function releaseBridges(bpffs: string): boolean {
  const hadGate = new Gate(bpffs).remove();
  const netlink = Netlink.open();
  try {
    const ports = netlink.links('veth').filter(({ group }) => group === ADMITTED);
    for (const { index } of ports) releasePort(netlink, index);
    if (hadGate || ports.length > 0) releaseDns(netlink);
    return hadGate || ports.length > 0;
  } finally {
    netlink.close();
  }
}
