/** Collects what this host knows about the clients of its ports. */
import type { api } from '../../base/core/index.ts';
import { namedBy } from '../../observe/index.ts';
import { decideHost, parseFirewallRule } from '../../policy/index.ts';
import { hostSuggestionFor } from './host.ts';
import { openConnections } from './observations.ts';
import type { HostSources } from './sources.ts';

const NOT_AUDITING = 'clients outside are recorded only in audit mode: run `weir firewall mode audit`';

/** Returns the rule for the clients of the last seconds. Rejects with KernelError. */
export async function suggestForHost(sources: HostSources, seconds: number): Promise<api.PolicySuggestion> {
  const { hostFirewall, connections, datapath } = sources;
  const since = Date.now() - seconds * 1000;
  await sources.hostClients.record();
  const { rule: closed } = parseFirewallRule('none', hostFirewall.host.name);
  const policy = hostFirewall.policyOf([closed]);
  const suggestion = hostSuggestionFor({
    name: hostFirewall.host.name,
    clients: connections.hostClients.since(since),
    seen: [...connections.since(since), ...(await openConnections(sources))],
    running: datapath.endpoints
      .list()
      .flatMap(({ owner }) => (owner ? namedBy(owner.containerName, owner.labels) : [])),
    isClusterHost: (address) => hostFirewall.isClusterHost(address),
    isKeptOpen: ({ protocol, port }) =>
      ['always', 'weir'].includes(decideHost(policy, { source: '::', protocol, port }).reason),
    ruleOf: (ingress) => (ingress.length === 0 ? closed : { ...closed, ingress }),
  });
  if (hostFirewall.mode === 'audit') return suggestion;
  return { ...suggestion, notes: [NOT_AUDITING, ...(suggestion.notes ?? [])] };
}
