/** Previews an import for the firewall of this host. */
import { isDeepStrictEqual } from 'node:util';
import type { api } from '../../../base/core/index.ts';
import { masqueradeRanges } from '../../../network/datapath/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { protocolName } from '../../../observe/index.ts';
import { compile, type Rule } from '../../../policy/index.ts';
import type { Client, HostRules } from '../firewall/host-judge.ts';
import type { HostSnapshot } from '../host/snapshot.ts';
import type { PreviewSources } from '../sources.ts';
import { HostComparison } from './host-change.ts';
import type { VerdictChange } from './verdict-change.ts';

export interface HostPreview {
  changes: Iterable<VerdictChange[]>;
  connections: api.ConnectionChange[];
}

/** Control messages never change, and would only split the ranges of ICMP. */
function currentHostRules({ hostFirewall, datapath }: PreviewSources, rules: readonly Rule[]): HostRules {
  const policy = hostFirewall.policyOf(rules);
  const entries = policy.entries.filter(({ verdict }) => verdict.reason !== 'always');
  return {
    host: hostFirewall.host,
    policy: { ...policy, entries },
    compiled: compile(rules, datapath.enforcement.context.cluster?.()),
  };
}

/** Compares the rules, whatever the mode is. */
export async function previewHost(
  sources: PreviewSources,
  plan: Record<'before' | 'after', readonly Rule[]>,
  snapshot: HostSnapshot,
): Promise<HostPreview> {
  const own = (rules: readonly Rule[]): Rule[] =>
    sources.hostFirewall.policyOf(rules).rules.map(({ rule }) => rule);
  if (isDeepStrictEqual(own(plan.before), own(plan.after))) return { changes: [], connections: [] };
  const comparison = new HostComparison(currentHostRules(sources, plan.before), currentHostRules(sources, plan.after));
  const clusterHosts = [...new Set(sources.datapath.ipcache.sources.nodes.map(({ host }) => host))];
  return {
    changes: comparison.changes({ containers: snapshot.peers, clusterHosts }),
    connections: await changedConnections(sources, comparison, snapshot),
  };
}

async function changedConnections(
  { hostFirewall, hostConnections, config }: PreviewSources,
  comparison: HostComparison,
  snapshot: HostSnapshot,
): Promise<api.ConnectionChange[]> {
  const masqueraded = masqueradeRanges(config.masqueradePorts);
  const ofContainers = new Map(snapshot.peers.map((container) => [container, comparison.of({ container })]));
  return (await hostConnections()).flatMap(({ protocol, source, destination }) => {
    const container = snapshot.peerAt(source.address, 0);
    const isClusterHost = hostFirewall.isClusterHost(source.address);
    const isMasqueraded = masqueraded.some(({ first, last }) => source.port >= first && source.port <= last);
    const client: Client = { source: source.address, isClusterHost, isMasqueraded };
    const changeAt = (container && ofContainers.get(container)) ?? comparison.of(client);
    const change = changeAt({ protocol, port: destination.port });
    if (change === undefined) return [];
    const identity = container?.id ?? RESERVED[isClusterHost && !isMasqueraded ? 'remote-node' : 'world'];
    return {
      protocol: protocolName(protocol),
      source: snapshot.flowPeerOf(source.address, identity, source.port),
      destination: snapshot.flowPeerOf(destination.address, RESERVED.host, destination.port),
      before: change.isAllowed ? 'denied' : 'allowed',
      after: change.isAllowed ? 'allowed' : 'denied',
      ruleLabels: change.ruleLabels,
    };
  });
}
