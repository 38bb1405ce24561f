/**
 * Compiles the host firewall's rules into entries for the datapath's policy map. Most clients of the host are filtered
 * by an nftables table instead (host-policy.ts). The datapath uses these entries for the rest: connections from the
 * host's own containers, and clients of published ports that bypass netfilter.
 *
 * An entry names the client, its peer, by identity, or by a "class" that stands for many identities. SSH stays open
 * unless a rule names port 22, so that a rule does not lock the administrator out.
 */
import { RESERVED } from '../../base/identity/index.ts';
import type { CompiledPolicy, CompiledRule } from '../resolve/compiled-policy.ts';
import {
  entryCovers,
  EntryTable,
  PEER_ANY,
  type PolicyEntry,
  portSet,
  type PortSet,
} from '../resolve/entry.ts';
import type { Peer, PolicyContext } from '../resolve/isolation.ts';
import { EVERY_PORT } from '../resolve/item-ports.ts';
import { portPrefixes } from '../resolve/port-prefix.ts';
import { type PeerIndex, SubjectPolicy } from '../resolve/resolve.ts';
import { namesSsh } from './host-policy.ts';
import { type Host, selectsHost } from './host-rules.ts';
import { type HostPorts, SSH } from './open-ports.ts';

/** The host as the subject: the end of a connection to which the rules apply. */
const HOST: Peer = { id: RESERVED.host, labels: [] };
/** The host is on no network, and `policy-mode` is for containers. */
const CONTEXT: PolicyContext = { mode: 'default', groupOf: () => 0 };

/**
 * Returns the entries for these peers, as `resolve` does for an endpoint; undefined if no rule selects the host. All
 * containers with known labels have the class PEER_NETWORK.
 */
export function resolveHost(
  policy: CompiledPolicy,
  host: Host,
  peers: readonly Peer[] | PeerIndex,
): PolicyEntry[] | undefined {
  const rules = policy.rules.filter(({ rule }) => selectsHost(rule, host));
  if (rules.length === 0) return undefined;
  const subject = new SubjectPolicy(policy, HOST, peers, CONTEXT);
  const open = rules.some(({ enforces }) => enforces.ingress) ? [] : [EVERY_PORT];
  const entries = new EntryTable([
    ...rules.flatMap((rule) => ruleEntries(rule, subject)),
    ...open.map((ports) => allowed(PEER_ANY, ports)),
  ]).list();
  return rules.some(({ items }) => items.ingress.some(namesSsh))
    ? entries
    : [...entries, ...openSsh(entries)];
}

function ruleEntries(rule: CompiledRule, subject: SubjectPolicy): PolicyEntry[] {
  return rule.items.ingress.flatMap((item) =>
    [...subject.peersOf('ingress', item, rule)].flatMap((peer) =>
      item.ports.map((ports) => ({ ...allowed(peer, ports), verdict: item.verdict, rule: rule.number })),
    ),
  );
}

/**
 * Returns entries that keep SSH open. The datapath looks a client up by its identity, by its class and as "any peer",
 * and a deny in any of these lookups wins. So each peer with a deny that covers port 22 gets a more specific allow for
 * it.
 */
function openSsh(entries: readonly PolicyEntry[]): PolicyEntry[] {
  return toPortSets(SSH).flatMap((ssh) => {
    const denied = entries.filter((entry) => entry.verdict === 'deny' && entryCovers(entry, ssh));
    return [...new Set([PEER_ANY, ...denied.map(({ peer }) => peer)])].map((peer) => allowed(peer, ssh));
  });
}

/** Returns an ingress allow. Its rule number 0 means that no rule is its source. */
function allowed(peer: number, ports: PortSet): PolicyEntry {
  return { direction: 'ingress', peer, ...ports, verdict: 'allow', rule: 0 };
}

function toPortSets({ protocol, first, last }: HostPorts): PortSet[] {
  return portPrefixes(first, last).map((prefix) => portSet(protocol, prefix));
}
