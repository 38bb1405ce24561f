/**
 * The host's firewall rules and IPsec policies (xfrm) affect weir's traffic. For example, a FORWARD chain may drop the
 * packets of containers, and weir may send tunnel packets past the host's network stack only if nothing there would
 * filter them. This file is the entry point for such questions, and hides whether the host uses nf_tables or
 * iptables-legacy. It reads the rules and policies, watches them for changes, and adds a "branch" to another program's
 * table: a chain of weir, with one jump to it.
 */
import { watchGroups } from '../netlink/changes.ts';
import type { Branch, Chain } from './chain.ts';
import { dump, isUnsupported } from './dump.ts';
import { legacyChains, legacyTables } from './legacy.ts';
import { writeLegacyBranch } from './legacy-branch.ts';
import { writeNftBranch } from './nftables-write.ts';
import { filteringBridgeChains, findHostChain, NETFILTER, nftChains } from './nftables.ts';

/** The netlink protocol, with its multicast group for changes. */
const XFRM = { protocol: 6, groups: 1 << 3 } as const; // XFRMNLGRP_POLICY
const GET_POLICIES = 0x15; // XFRM_MSG_GETPOLICY
const POLICY_ID = Buffer.alloc(64); // struct xfrm_userpolicy_id: all policies
/** Offset of `dir` in struct xfrm_userpolicy_info. */
const POLICY_DIRECTION = 160;
/** Directions from this number on belong to single sockets, such as those of IKE. */
const SOCKET_DIRECTIONS = 3;

/** The tables of iptables-legacy that count as packet filters. The table "nat" does not. */
const LEGACY_FILTERS = ['filter', 'mangle', 'security'];

/** Whether the host has IPsec policies other than those of single sockets. */
export function hasIpsecPolicies(): boolean {
  return listPolicies().some((policy) => (policy[POLICY_DIRECTION] ?? 0) < SOCKET_DIRECTIONS);
}

function listPolicies(): Buffer[] {
  return dump(XFRM.protocol, { type: GET_POLICIES, body: POLICY_ID, action: 'list IPsec policies' });
}

/**
 * Returns all chains for IPv4 and IPv6 with their rules, from both of the kernel's firewalls. In the tables for which
 * `needsMatch` is true, each rule also has its `match`.
 */
export function readChains(needsMatch?: (table: string) => boolean): Chain[] {
  return [...nftChains(needsMatch), ...legacyChains(needsMatch)];
}

/**
 * Names what may filter the frames of any bridge. The rules of ebtables-legacy are not read, so each of its tables counts
 * that is in `modules`, the text of /proc/modules.
 */
export function findBridgeFilters(modules: string): string[] {
  const legacy = modules.match(/(?<=^ebtable_)\w+/gm) ?? [];
  return [...filteringBridgeChains(), ...legacy.map((table) => `table ${table} of ebtables-legacy`)];
}

/**
 * Creates or replaces a chain in the table of `from`, and makes `from` jump to it once. The change is atomic. Throws
 * KernelError, also if another program is changing the table.
 */
export function setBranch(from: Chain, branch: Branch): void {
  (from.firewall === 'nf_tables' ? writeNftBranch : writeLegacyBranch)(from, branch.name, branch);
}

/** Removes a chain that exists, and the jumps of `from` to it. */
export function removeBranch(from: Chain, name: string): void {
  (from.firewall === 'nf_tables' ? writeNftBranch : writeLegacyBranch)(from, name, undefined);
}

/**
 * Describes the first firewall rule or IPsec policy that applies to packets that this host itself sends or receives;
 * undefined if there is none. The caller's own tables do not count.
 */
export function findPacketFilter(isOwnTable: (name: string) => boolean = () => false): string | undefined {
  if (hasIpsecPolicies()) return 'IPsec policies';
  const chain = findHostChain(isOwnTable);
  if (chain !== undefined) return `firewall rules in ${chain}`;
  const isFiltered = legacyTables().some(({ table }) => LEGACY_FILTERS.includes(table));
  return isFiltered ? 'firewall rules of iptables-legacy' : undefined;
}

/** Calls `onChange` after each change of rules or policies. Does not keep Node alive. */
export function watchPacketFilters(onChange: () => void): Disposable {
  const watches = [NETFILTER, XFRM].flatMap(({ protocol, groups }) => {
    try {
      return [watchGroups({ protocol, groups }, onChange)];
    } catch (error) {
      if (isUnsupported(error)) return [];
      throw error;
    }
  });
  return {
    [Symbol.dispose]() {
      for (const watch of watches) watch[Symbol.dispose]();
    },
  };
}
