/** Collects what features/span/ needs of the agent. */
import type { Cluster } from '../../cluster/index.ts';
import { addressOfNode, type SpanOptions } from '../../features/span/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Networks } from '../../network/endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { ServiceRegistry } from '../../network/service/index.ts';
import type { Environment } from '../subsystem.ts';

interface Sources {
  store: Store;
  ipam: Ipam;
  datapath: Datapath;
  networks: Networks;
  services: ServiceRegistry;
}

export function spanOptions(environment: Environment, parts: Sources, cluster: Cluster): SpanOptions {
  const { config, log } = environment;
  const address = (): string | undefined => addressOfNode({ config, datapath: parts.datapath });
  return { ...environment, ...parts, cluster, address, log: log.child('cluster') };
}
