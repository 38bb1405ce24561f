/** Opens the subsystems of span/ if this host belongs to a cluster. */
import type { Subsystem } from '../../base/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import {
  addressOfNode,
  disconnect,
  openOutageExchange,
  openTraffic,
  type Question,
  type SpanOptions,
} from '../../span/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { type ObservationQuery, observationsOf } from '../../suggest/index.ts';

type Used = Pick<Parts, 'store' | 'datapath' | 'networks' | 'ipam' | 'services'>;

export function spanOptions(environment: Environment, parts: Used, cluster: Cluster): SpanOptions {
  const { config, log } = environment;
  const address = (): string | undefined => addressOfNode({ config, datapath: parts.datapath });
  return { ...environment, ...parts, cluster, address, log: log.child('cluster') };
}

/** Without a cluster, removes leaked state of a former one. */
export function openClusterContainers(
  environment: Environment,
  parts: Used & Pick<Parts, 'cluster' | 'policy' | 'policyLabels'>,
): Subsystem & Pick<Parts, 'containers' | 'hosts'> {
  const { cluster, datapath, policy, policyLabels } = parts;
  if (cluster === undefined)
    return { containers: undefined, hosts: undefined, restore: () => disconnect(datapath) };
  return openTraffic({
    ...spanOptions(environment, parts, cluster),
    routing: environment.config.routing,
    hasPolicy: () => policy.isCaughtUp,
    onLabels: (labels) => void policyLabels.follow(policyLabels.rulesOf(labels)),
  });
}

export function openOutages(parts: Parts): Subsystem {
  const { cluster, containers, hosts } = parts;
  if (cluster === undefined || containers === undefined || hosts === undefined) return {};
  const observe = (query: unknown): Promise<unknown> =>
    'question' in (query as object)
      ? parts.questions.reply(query as Question)
      : observationsOf(parts, query as ObservationQuery);
  return openOutageExchange({ ...parts, cluster, containers, hosts, observe });
}
