/**
 * Finds the hosts that run but have not confirmed the current policy, for changes of the policy and for `weir status`.
 * Their containers may keep a permission that was withdrawn. A host that cannot reach etcd loses its entries there, so
 * etcd alone does not show that it runs: a host also counts if its kernel answers the health probes.
 */
import { type Comparison, distantTimeout } from '../../../base/core/index.ts';
import type { Cluster } from '../../../cluster/index.ts';
import { FIRST_REVISION } from '../../../network/index.ts';
import type { ClusterHosts } from '../hosts.ts';

/** The time that a change of the policy waits for the other hosts. */
const CONFIRM_MS = 2_000;

interface Sources {
  cluster: Pick<Cluster, 'confirmations' | 'nodes' | 'store'>;
  hosts: Pick<ClusterHosts, 'peers' | 'health' | 'roundTripTo'>;
}

function livingHosts({ cluster: { nodes }, hosts: { peers, health } }: Sources): string[] {
  return [...peers.keys()]
    .filter((name) => nodes.isPresent(name) || health.of(name)?.state === 'reachable')
    .toSorted();
}

/** Waits a moment for the other hosts to enforce a revision. Resolves to the living ones that have not confirmed it. */
export async function awaitHosts(parts: Sources, revision: number): Promise<string[]> {
  const { confirmations, nodes, store } = parts.cluster;
  if (revision === FIRST_REVISION) return [];
  // A host that is dead or has no entry in etcd cannot confirm anything, so waiting for it would only delay each change.
  const canConfirm = (name: string): boolean =>
    nodes.isPresent(name) && parts.hosts.health.outageOf(name) === undefined;
  const hosts = (): string[] => livingHosts(parts).filter(canConfirm);
  const farthest = Math.max(0, ...hosts().map((name) => parts.hosts.roundTripTo(name)));
  const timeoutMs = distantTimeout(CONFIRM_MS, farthest + (store.roundTripMs ?? 0));
  await confirmations.wait('policy', revision, { hosts, timeoutMs });
  return confirmations.missing('policy', revision, livingHosts(parts));
}

/** Reports each host that is behind this one. It reads etcd only until all hosts have confirmed the revision. */
export function compareHosts(parts: Sources, policy: { revision: number }): Comparison {
  const { confirmations, store } = parts.cluster;
  return {
    name: 'the policy with that of other hosts',
    differences: async () => {
      const { revision } = policy;
      // Without etcd, this host cannot know, and the line `kvstore` warns.
      if (revision === FIRST_REVISION || store.isConnected === false) return [];
      const behind = (): string[] => confirmations.missing('policy', revision, livingHosts(parts));
      if (behind().length > 0) await confirmations.read();
      return behind().map(
        (name) =>
          `host ${name} has not confirmed revision ${revision} of the policy, and may enforce earlier rules: run \`weir status\` there`,
      );
    },
  };
}
