/**
 * Waits until a revision of the policy is enforced, in a cluster on all hosts. That includes unreachable ones, because
 * their containers may still run with an earlier policy.
 */
import { monotonicClock } from '../../base/core/index.ts';
import type { api } from '../../base/core/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { ClusterHosts } from '../../features/span/index.ts';
import type { AgentConfig } from '../config/config.ts';
import type { PolicyRepository } from '../policy/repository.ts';

interface Sources {
  config: AgentConfig;
  policy: PolicyRepository;
  cluster: Cluster | undefined;
  hosts: ClusterHosts | undefined;
}

export async function waitForPolicy(
  { policy, cluster, config, hosts }: Sources,
  revision: number,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<api.Wait> {
  const end = monotonicClock.now() + timeoutMs;
  const own = await policy.wait(revision, timeoutMs, signal);
  const others = await cluster?.confirmations.wait('policy', revision, {
    hosts: () => {
      const running = cluster.nodes.list().flatMap(({ name, isLocal }) => (isLocal ? [] : name));
      return [...new Set([...running, ...(hosts?.peers.keys() ?? [])])];
    },
    timeoutMs: Math.max(0, end - monotonicClock.now()),
    signal,
  });
  const missing = [...(own.reached ? [] : [config.nodeName]), ...(others ?? [])];
  const unreachable = others?.filter((name) => cluster?.nodes.isAbsent(name));
  return {
    revision: policy.revision,
    reached: missing.length === 0,
    missing,
    ...(unreachable && { unreachable }),
  };
}
