/** What the commands that change this host's membership need of the agent, and what other features add to them. */
import type { api, Log } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import type { Cluster, ManagedCluster } from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { Networks, NetworkSpecs } from '../../../network/endpoint/index.ts';
import type { PolicyRepository } from '../../../network/index.ts';
import type { ServiceRegistry } from '../../../network/service/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { ClusterContainers } from '../containers/containers.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { ClusterHosts } from '../hosts.ts';

/** What other features do when this host enters or leaves a cluster. */
export interface MembershipHooks {
  /**
   * Checks that throw if the change would do harm, as when the new policy's host firewall would cut an SSH connection.
   * They are skipped with `--force`.
   */
  guards: {
    checkRestore?(backup: api.ClusterBackup): void;
    checkJoin(shared: Store): Promise<void>;
    checkLeave?(): void;
  }[];
  /**
   * Hooks for data of this host that moves into the shared store, such as ranges of floating addresses: `requireJoinable`
   * checks it, and `share` copies it.
   */
  data: Record<'requireJoinable' | 'share', (local: Store, shared: Store) => Promise<void>>[];
}

export interface Sources {
  config: NetworkConfig;
  log: Log;
  restart?: () => void;
  store: Store;
  datapath: Datapath;
  policy: PolicyRepository;
  membershipHooks: MembershipHooks;
  networks: Networks;
  services: ServiceRegistry;
  networkSpecs: NetworkSpecs;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  containers: ClusterContainers | undefined;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}
