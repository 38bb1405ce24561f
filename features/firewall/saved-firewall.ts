/**
 * After a reboot, the ports that the host firewall (`weir firewall`) closes would be open until the agent has started
 * and loaded the policy. So the agent saves everything that the firewall's nftables table depends on in one file,
 * firewall.json in the state folder. Early in the boot, agent/firewall-table-main.ts writes the table from that file,
 * without the agent, its store or etcd. This file defines, reads and writes it.
 */
import { readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import {
  HostError,
  removeStaleTemporaries,
  syncFolder,
  tryAddress,
  writeDurably,
} from '../../base/core/index.ts';
import type { nft } from '../../base/kernel/index.ts';
import { hostPolicyFrom, parsePolicy } from '../../policy/index.ts';
import type { NumberedRule, OwnPorts } from '../../policy/index.ts';
import type { SetLookup } from './address-sets.ts';
import { ALL_OWN_PORTS } from './own-ports.ts';
import { type FirewallContent, firewallTable } from './table-content.ts';

export const FIREWALL_FILE = 'firewall.json';
export const FIREWALL_MODES = ['enforce', 'audit', 'off'] as const;
export type FirewallMode = (typeof FIREWALL_MODES)[number];

export interface SavedFirewall {
  mode: FirewallMode;
  /** The name by which the rules select this host. */
  name: string;
  /** The rules that select this host. */
  rules: readonly NumberedRule[];
  /** The addresses of the cluster's other hosts. */
  clusterHosts: readonly string[];
  /** The devices whose names begin with `br-`, but that are not Docker's. */
  ownBridges: readonly string[];
  /** The TCP ports of an etcd that the user runs. */
  storePorts: readonly number[];
  /** The ports that weir itself needs open (own-ports.ts). */
  ownPorts: OwnPorts;
  /**
   * The source ports with which hosts masquerade their containers' connections. By these, the rules tell another host's
   * containers from its processes.
   */
  masqueradePorts: nft.PortRange;
}

/** Returns the table's content for a saved state; undefined if the host needs no table. */
export function savedContent(
  saved: SavedFirewall,
  sets: SetLookup,
  listeningPorts: readonly number[] = [],
): FirewallContent | undefined {
  const { mode, rules } = saved;
  if (mode === 'off' || rules.length === 0) return undefined;
  const policy = hostPolicyFrom(rules, saved);
  return firewallTable({ ...saved, policy, sets, listeningPorts, isAudit: mode === 'audit' });
}

/**
 * Returns undefined if there is no file. Throws HostError FIREWALL_UNREADABLE.
 * @error FIREWALL_UNREADABLE `firewall.json` in the state folder is damaged. weir loads the host firewall from that
 * file while the host boots, so the firewall is not in force until the agent starts. The agent writes the file again
 * from the policy. The firewall's mode is lost with the file, and becomes `enforce`.
 */
export function readSaved(stateDir: string): SavedFirewall | undefined {
  const file = join(stateDir, FIREWALL_FILE);
  try {
    // A file of version 0.2.0 has no `ownPorts`.
    return checked({ ownPorts: ALL_OWN_PORTS, ...JSON.parse(readFileSync(file, 'utf8')) }, file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    const hint = 'start the agent, which writes it again from the policy';
    throw new HostError('FIREWALL_UNREADABLE', `read ${file}`, { cause: error, hint });
  }
}

/** Writes the file, or removes it if the host has no rules and the default mode. Calls must not overlap. */
export async function writeSaved(stateDir: string, saved: SavedFirewall): Promise<void> {
  const file = join(stateDir, FIREWALL_FILE);
  await removeStaleTemporaries(file);
  if (saved.mode !== 'enforce' || saved.rules.length > 0)
    return writeDurably(file, `${JSON.stringify(saved)}\n`);
  await rm(file, { force: true });
  await syncFolder(stateDir);
}

/** Returns the state unchanged. Throws if a field or a rule is not valid. */
function checked(saved: SavedFirewall, file: string): SavedFirewall {
  const { mode, rules, clusterHosts, ownBridges, storePorts, ownPorts, masqueradePorts } = saved;
  const numbers = [
    ...rules.map(({ number }) => number),
    ...storePorts,
    ...[...ownPorts.cluster, ...ownPorts.world].flatMap(({ protocol, first, last }) => [
      protocol,
      first,
      last,
    ]),
    masqueradePorts.first,
    masqueradePorts.last,
  ];
  const areNames = clusterHosts.every(tryAddress) && ownBridges.every((name) => name.startsWith('br-'));
  if (!FIREWALL_MODES.includes(mode) || !numbers.every(Number.isInteger) || !areNames)
    throw new Error('a field has a wrong value');
  parsePolicy(JSON.stringify(rules.map(({ rule }) => rule)), file);
  return saved;
}
