import type { Log } from '../../../base/core/index.ts';
import type { Cluster } from '../../../cluster/index.ts';
import type { Datapath, NameMap } from '../../../network/datapath/index.ts';
import type { Networks, Runtime } from '../../../network/endpoint/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import type { HostHealth } from '../health/host-health.ts';
import type { ClusterBackends } from './backends.ts';
import type { SharedContainer } from './shared-container.ts';

/**
 * What `ClusterContainers` (containers.ts) and its helpers need from the rest of the agent. They publish this host's
 * containers to the cluster, and make the containers of other hosts reachable from this one.
 */
export interface ClusterContainersOptions {
  /** The store of the cluster, in etcd. */
  shared: Store;
  /** This host's own store. */
  local: Store;
  /** The folder for the journal of the copy in `local`. */
  journals: string;
  /** Name of this host. */
  node: string;
  datapath: Pick<Datapath, 'endpoints' | 'overlay'>;
  nameMap: Pick<NameMap, 'setContainer'>;
  networks: Networks;
  /** Returns how a container of this host declares services. */
  backendOf: (containerId: string, endpoint: string) => Pick<SharedContainer, 'backend'>;
  aliasesOf: Runtime['aliasesOf'];
  backends: ClusterBackends;
  health: HostHealth;
  /** Called with the labels of each container of another host: they may contain rules. */
  onLabels: (labels: readonly string[]) => void;
  /** Returns whether this host uses an address for something other than the cluster-wide network with this name. */
  isLocal: (address: string, network: string) => boolean;
  cluster: Pick<Cluster, 'blocks' | 'claims' | 'confirmations' | 'nodes' | 'slices'>;
  /** Whether the present policy of the cluster is in force. */
  hasPolicy: () => boolean;
  /** Returns the address of this host. */
  address: () => string | undefined;
  log: Log;
}
