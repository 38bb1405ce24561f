import type { Log, Supervisor } from '../../base/core/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Networks } from '../../network/endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { ServiceRegistry } from '../../network/service/index.ts';

/**
 * The parts of the running agent that the classes in features/multi-host/ share. These classes connect this host with
 * the other hosts of its cluster, so the options exist only on a host that belongs to one.
 */
export interface MultiHostOptions {
  cluster: Cluster;
  /** The store of this host. */
  store: Store;
  datapath: Datapath;
  networks: Networks;
  ipam: Ipam;
  services: ServiceRegistry;
  /** Returns the address of this host, or undefined if it has none. */
  address: () => string | undefined;
  supervisor: Supervisor;
  log: Log;
  /** Stops all subsystems, and starts them again. */
  restart?: () => void;
}
