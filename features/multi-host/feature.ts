/**
 * Adds clusters to the agent: several hosts whose containers reach each other on cluster-wide networks, under one
 * policy. This file only wires the parts together: the exchange of hosts and containers, the probes of other hosts, the
 * encryption between them, and the API behind `weir cluster`. Each part is a subsystem, which the agent opens after
 * those in its `needs` and before those in its `precedes`.
 */
import { join } from 'node:path';
import { type Subsystem, UserError } from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  storeSubsystem,
} from '../../base/feature/index.ts';
import type { Watch } from '../../base/kvstore/index.ts';
import { clusterSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import type { Cluster } from '../../cluster/index.ts';
import { dockerPluginSubsystem, dockerSubsystem, ownNetworksSubsystem } from '../../driver/feature.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  identitiesSubsystem,
  nameMapSubsystem,
  networkApiSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  readySubsystem,
  runtimeSubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { addressOfNode, type Extensions, namedService } from '../../network/index.ts';
import type { MembershipHooks } from './cluster/sources.ts';
import { encryptionRoutes, openEncryptionReports } from './cluster/encryption.ts';
import { openProbing } from './cluster/health.ts';
import { awaitHosts } from './cluster/hosts-behind.ts';
import { auditMembers, clusterMetrics, clusterRoutes } from './cluster/routes.ts';
import { multiHostOptions } from './cluster/multi-host-options.ts';
import { openClusterSync } from './cluster/sync.ts';
import type { ClusterContainers } from './containers/containers.ts';
import { listDnsNames } from './containers/remote-containers.ts';
import { hostsUsing } from './definitions/network-users.ts';
import { admitAtStart } from './encryption/admission.ts';
import { Encryption, removeEncryption } from './encryption/encryption.ts';
import { compareWireguardPrograms } from './encryption/wireguard-process.ts';
import { HostHealth } from './health/host-health.ts';
import type { ClusterHosts } from './hosts.ts';
import { openOutageExchange } from './outage.ts';
import { disconnect, openTraffic } from './traffic.ts';

/** The folder with the private keys of WireGuard, inside the state folder. */
const KEY_FOLDER = 'wireguard';

/** Which other hosts are reachable. `probesSubsystem` updates it. `health` is undefined on a single host. */
export const hostHealthSubsystem = defineSubsystem({
  name: 'health of other hosts',
  needs: [clusterSubsystem],
  open: ({ cluster }) => ({ health: cluster && new HostHealth(cluster.node, cluster.nodes) }),
});

/** The encryption between hosts. Without a cluster, removes the devices and keys of a former one. */
export const encryptionSubsystem = defineSubsystem({
  name: 'encryption',
  needs: [storeSubsystem, clusterSubsystem, datapathSubsystem, hostHealthSubsystem],
  open: (inputs): Subsystem & { encryption: Encryption | undefined } => {
    const { config, supervisor, log, cluster, store, datapath, health } = inputs;
    const folder = join(config.stateDir, KEY_FOLDER);
    // The check also runs on a single host, because a mesh uses WireGuard without a cluster.
    const comparisons = [compareWireguardPrograms()];
    if (cluster === undefined || health === undefined)
      return { encryption: undefined, comparisons, restore: () => removeEncryption(datapath, folder) };
    const encryption = new Encryption({
      cluster,
      store,
      datapath,
      folder,
      isDown: (host) => health.isUnreachable(host),
      supervisor,
      log: log.child('cluster'),
    });
    const restore = async (): Promise<void> => {
      await admitAtStart(cluster.store, encryption.setting, { config, address: addressOfNode(inputs) });
      await encryption.restore();
    };
    return {
      encryption,
      comparisons,
      restore,
      serve: () => encryption.serve(),
      close: () => encryption.close(),
    };
  },
});

export interface MultiHost {
  /** The containers of all hosts. It is undefined on a single host. */
  containers: ClusterContainers | undefined;
  /** The other hosts. It is undefined on a single host. */
  hosts: ClusterHosts | undefined;
  membershipHooks: MembershipHooks;
}

/** The other hosts and their containers. Without a cluster, removes leaked state of a former one. */
export const multiHostSubsystem = defineSubsystem({
  name: 'containers of the cluster',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    questionsSubsystem,
    extensionsSubsystem,
    policyLabelsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    nameMapSubsystem,
    policySubsystem,
    servicesSubsystem,
    hostHealthSubsystem,
    encryptionSubsystem, // without this, packets to restored hosts would be sent unencrypted for a moment
    runtimeSubsystem,
  ],
  precedes: [endpointsSubsystem],
  open: (inputs): Subsystem & MultiHost => {
    const { config, cluster, datapath, health, policy, policyLabels, runtime } = inputs;
    const traffic =
      cluster === undefined || health === undefined
        ? { containers: undefined, hosts: undefined, restore: () => disconnect(datapath) }
        : openTraffic({
            ...multiHostOptions(inputs, inputs, cluster),
            health,
            nameMap: inputs.nameMap,
            routing: config.routing,
            aliasesOf: (container, network) => runtime.aliasesOf(container, network),
            hasPolicy: () => policy.isCaughtUp,
            onLabels: (labels) => void policyLabels.follow(policyLabels.rulesOf(labels)),
          });
    if (traffic.hosts !== undefined) inputs.questions.connect(traffic.hosts);
    if (cluster !== undefined && traffic.containers !== undefined) {
      extendNetwork(inputs.extensions, cluster, traffic.containers, config.nodeName);
      inputs.extensions.hostsBehind.set((revision) =>
        awaitHosts({ cluster, hosts: traffic.hosts }, revision),
      );
    }
    return {
      ...traffic,
      membershipHooks: { guards: [], data: [] },
    };
  },
});

/** Fills the extension points through which network/ publishes its containers and sees those of other hosts. */
function extendNetwork(
  extensions: Extensions,
  { claims }: Cluster,
  containers: ClusterContainers,
  node: string,
): void {
  extensions.endpointDatapath.set((datapath) => containers.publishing(datapath));
  extensions.remoteNames.set(() =>
    Array.from(containers.others, ([key, container]) => {
      const { name, network, labels } = container;
      return { name, network, labels, dnsNames: listDnsNames(container), addresses: key.split('/').slice(1) };
    }),
  );
  extensions.remoteContainers.set(() =>
    [...containers.others].map(([key, { identity }]) => {
      const [host = '', address = ''] = key.split('/');
      return { node: host, address, identity };
    }),
  );
  extensions.otherServices.push({
    list: () => containers.servicesElsewhere().map((view) => namedService(view, node)),
    isOfOtherHosts: true,
  });
  extensions.networkCheck.set(async (name) => {
    const hosts = await hostsUsing({ claims, containers }, name);
    if (hosts.length > 0)
      throw new UserError('NETWORK_IN_USE', `network ${name} has containers on ${hosts.join(', ')}`, {
        hint: 'remove them first, also stopped ones',
      });
  });
}

/** The channel between agents. It carries their requests, and the records of containers while etcd is not reachable. */
export const peerChannelSubsystem = defineSubsystem({
  name: 'containers during outages',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    datapathSubsystem,
    questionsSubsystem,
    multiHostSubsystem,
    readySubsystem,
  ],
  open: (inputs): Subsystem => {
    const { cluster, containers, hosts } = inputs;
    if (cluster === undefined || containers === undefined || hosts === undefined) return {};
    return openOutageExchange({ ...inputs, cluster, containers, hosts });
  },
});

/** Probes the other hosts in the background, to find out which are reachable. */
export const probesSubsystem = defineSubsystem({
  name: 'probes of other hosts',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    multiHostSubsystem,
    readySubsystem,
  ],
  open: (inputs) => openProbing(inputs),
});

/** The background tasks that publish this host in the shared store, and apply what the other hosts publish. */
export const clusterSyncSubsystem = defineSubsystem({
  name: 'cluster',
  needs: [
    storeSubsystem,
    dockerSubsystem,
    auditLogSubsystem,
    clusterSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    encryptionSubsystem,
    multiHostSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem,
    dockerPluginSubsystem, // this subsystem creates networks through Docker, and must not keep Docker waiting for etcd
    peerChannelSubsystem, // this host publishes the key of its channel
    probesSubsystem, // this host publishes that it answers probes
    networkApiSubsystem, // its audit log compares changes of the cluster with the stored state
  ],
  open: (inputs) => openClusterSync(inputs, inputs),
});

export const encryptionReportsSubsystem = defineSubsystem({
  name: 'reports on encryption',
  needs: [
    readySubsystem,
    questionsSubsystem,
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    encryptionSubsystem,
    multiHostSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
  ],
  open: (inputs) => openEncryptionReports(inputs),
});

const clusterRoutesSubsystem = defineSubsystem({
  name: 'routes of the cluster',
  needs: [
    storeSubsystem,
    auditLogSubsystem,
    clusterSubsystem,
    questionsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem,
    encryptionSubsystem,
    multiHostSubsystem,
  ],
  open: (inputs) => {
    let watches: Watch[] = [];
    return {
      routes: { ...clusterRoutes(inputs), ...encryptionRoutes(inputs) },
      metrics: () => clusterMetrics(inputs),
      restore: () => void (watches = auditMembers(inputs, inputs.auditLog)),
      close: () => watches.forEach((watch) => watch.close()),
    };
  },
});

/** The feature lists only its last subsystems. The others are opened because these need them. */
export const multiHostFeature: Feature = {
  subsystems: [clusterRoutesSubsystem, clusterSyncSubsystem, encryptionReportsSubsystem],
  stateFiles: [KEY_FOLDER],
};
