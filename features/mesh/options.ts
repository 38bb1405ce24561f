import type { Log, Supervisor } from '../../base/core/index.ts';
import type { Cluster, MeshSettings } from '../../cluster/index.ts';
import type { Datapath, NameMap } from '../../network/datapath/index.ts';
import type { Networks, PolicyLabels } from '../../network/endpoint/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { ServiceRegistry } from '../../network/service/index.ts';
import type { ClusterContainers, ClusterHosts } from '../multi-host/index.ts';

/**
 * The parts of the running agent that `Mesh` (mesh.ts) and its helpers need. A mesh connects this cluster with other
 * weir clusters, so that their containers reach each other.
 */
export interface MeshOptions {
  /** This cluster's name and range in the mesh, and the connected clusters. */
  settings: MeshSettings;
  cluster: Cluster;
  /** The store of this host. */
  store: Store;
  datapath: Datapath;
  nameMap: NameMap;
  networks: Networks;
  /** Reports which names of containers the rules refer to. */
  policyLabels: Pick<PolicyLabels, 'hasName' | 'onNames'>;
  services: ServiceRegistry;
  /** The containers of this cluster on cluster-wide networks, on all of its hosts. */
  containers: ClusterContainers;
  /** The other hosts of this cluster. */
  hosts: ClusterHosts;
  /** Returns the address at which other clusters reach this host, or undefined if it has none. */
  address: () => string | undefined;
  /** The folder for the private key. */
  folder: string;
  supervisor: Supervisor;
  log: Log;
}
