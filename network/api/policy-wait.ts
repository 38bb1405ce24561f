/**
 * Waits until a revision of the policy is enforced, in a cluster on all hosts. That includes unreachable ones, because
 * their containers may still run with an earlier policy.
 */
import { type api, monotonicClock } from '../../base/core/index.ts';
import type { Cluster, Questions } from '../../cluster/index.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import type { NetworkConfig } from '../settings.ts';

interface Sources {
  config: NetworkConfig;
  policy: PolicyRepository;
  cluster: Cluster | undefined;
  questions: Pick<Questions, 'others'>;
}

export async function waitForPolicy(
  { policy, cluster, config, questions }: Sources,
  revision: number,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<api.Wait> {
  const end = monotonicClock.now() + timeoutMs;
  const own = await policy.wait(revision, timeoutMs, signal);
  const others = await cluster?.confirmations.wait('policy', revision, {
    hosts: () => {
      const running = cluster.nodes.list().flatMap(({ name, isLocal }) => (isLocal ? [] : name));
      return [...new Set([...running, ...questions.others])];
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
