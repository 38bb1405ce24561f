/**
 * Builds `MultiHostOptions` from the parts of the running agent. The classes that connect this host with the other
 * hosts of its cluster all take these options.
 */
import type { Environment } from '../../../base/feature/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import type { Cluster } from '../../../cluster/index.ts';
import type { Ipam } from '../../../ipam/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { Networks } from '../../../network/endpoint/index.ts';
import { addressOfNode } from '../../../network/index.ts';
import type { ServiceRegistry } from '../../../network/service/index.ts';
import type { MultiHostOptions } from '../options.ts';

interface Sources {
  store: Store;
  ipam: Ipam;
  datapath: Datapath;
  networks: Networks;
  services: ServiceRegistry;
}

/** Returns the options that the classes of this feature share. `address` looks up this host's address on each call. */
export function multiHostOptions(
  environment: Environment,
  parts: Sources,
  cluster: Cluster,
): MultiHostOptions {
  const { config, log } = environment;
  const address = (): string | undefined => addressOfNode({ config, datapath: parts.datapath });
  return { ...environment, ...parts, cluster, address, log: log.child('cluster') };
}
