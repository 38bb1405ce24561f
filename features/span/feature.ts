/** Several hosts as one cluster: their containers, their health, the encryption between them, and the commands for all that. */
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
import type { Cluster, Question } from '../../cluster/index.ts';
import { dockerPluginSubsystem, ownNetworksSubsystem } from '../../driver/feature.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  identitiesSubsystem,
  networkApiSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  readySubsystem,
  runtimeSubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { type Extensions, namedService } from '../../network/index.ts';
import type { MembershipHooks } from './cluster/commands.ts';
import { encryptionRoutes, openEncryptionReports } from './cluster/encryption.ts';
import { openProbing } from './cluster/health.ts';
import { auditMembers, clusterMetrics, clusterRoutes } from './cluster/routes.ts';
import { spanOptions } from './cluster/span-options.ts';
import { openClusterSync } from './cluster/sync.ts';
import type { ClusterContainers } from './containers/containers.ts';
import { hostsUsing } from './definitions/network-users.ts';
import { Encryption, removeEncryption } from './encryption/encryption.ts';
import { compareWireguardPrograms } from './encryption/wireguard-process.ts';
import { HostHealth } from './health/host-health.ts';
import type { ClusterHosts } from './hosts.ts';
import { openOutageExchange } from './outage.ts';
import { disconnect, openTraffic } from './traffic.ts';

/** In the state folder: the private keys of WireGuard. */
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
    const comparisons = [compareWireguardPrograms()]; // a mesh needs no cluster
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
    return {
      encryption,
      comparisons,
      restore: () => encryption.restore(),
      serve: () => encryption.serve(),
      close: () => encryption.close(),
    };
  },
});

export interface Span {
  /** Undefined on a single host. */
  containers: ClusterContainers | undefined;
  /** Undefined on a single host. */
  hosts: ClusterHosts | undefined;
  membershipHooks: MembershipHooks;
  /** Answer another host's query for the connections of this one. */
  observers: ((query: unknown) => Promise<unknown>)[];
}

/** The other hosts and their containers. Without a cluster, removes leaked state of a former one. */
export const spanSubsystem = defineSubsystem({
  name: 'containers of the cluster',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    questionsSubsystem,
    extensionsSubsystem,
    policyLabelsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    hostHealthSubsystem,
    encryptionSubsystem, // or packets to restored hosts would be sent in the clear meanwhile
    runtimeSubsystem,
  ],
  precedes: [endpointsSubsystem],
  open: (inputs): Subsystem & Span => {
    const { config, cluster, datapath, health, policy, policyLabels, runtime } = inputs;
    const traffic =
      cluster === undefined || health === undefined
        ? { containers: undefined, hosts: undefined, restore: () => disconnect(datapath) }
        : openTraffic({
            ...spanOptions(inputs, inputs, cluster),
            health,
            routing: config.routing,
            aliasesOf: (container, network) => runtime.aliasesOf(container, network),
            hasPolicy: () => policy.isCaughtUp,
            onLabels: (labels) => void policyLabels.follow(policyLabels.rulesOf(labels)),
          });
    if (traffic.hosts !== undefined) inputs.questions.connect(traffic.hosts);
    if (cluster !== undefined && traffic.containers !== undefined)
      extendNetwork(inputs.extensions, cluster, traffic.containers, config.nodeName);
    return { ...traffic, membershipHooks: { guards: [], data: [] }, observers: [] };
  },
});

function extendNetwork(
  extensions: Extensions,
  { claims }: Cluster,
  containers: ClusterContainers,
  node: string,
): void {
  extensions.endpointDatapaths.push((datapath) => containers.publishing(datapath));
  extensions.remoteContainers.push(() =>
    [...containers.others].map(([key, { identity }]) => {
      const [host = '', address = ''] = key.split('/');
      return { node: host, address, identity };
    }),
  );
  extensions.otherServices.push({
    list: () => containers.servicesElsewhere().map((view) => namedService(view, node)),
    isOfOtherHosts: true,
  });
  extensions.networkChecks.push(async (name) => {
    const hosts = await hostsUsing({ claims, containers }, name);
    if (hosts.length > 0)
      throw new UserError('NETWORK_IN_USE', `network ${name} has containers on ${hosts.join(', ')}`, {
        hint: 'remove them first, also stopped ones',
      });
  });
}

/** The channel between agents: it carries questions, and containers while etcd is not reachable. */
export const peerChannelSubsystem = defineSubsystem({
  name: 'containers during outages',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    datapathSubsystem,
    questionsSubsystem,
    spanSubsystem,
    readySubsystem,
  ],
  open: (inputs): Subsystem => {
    const { cluster, containers, hosts, questions } = inputs;
    if (cluster === undefined || containers === undefined || hosts === undefined) return {};
    const observe = (query: unknown): Promise<unknown> =>
      'question' in (query as object)
        ? questions.reply(query as Question)
        : Promise.resolve(inputs.observers[0]?.(query));
    return openOutageExchange({ ...inputs, cluster, containers, hosts, observe });
  },
});

/** The background tasks of a host in a cluster. */
export const probesSubsystem = defineSubsystem({
  name: 'probes of other hosts',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    networksSubsystem,
    datapathSubsystem,
    spanSubsystem,
    readySubsystem,
  ],
  open: (inputs) => openProbing(inputs),
});

export const clusterSyncSubsystem = defineSubsystem({
  name: 'cluster',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    identitiesSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    encryptionSubsystem,
    spanSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem,
    dockerPluginSubsystem, // creates networks through Docker, and must not keep Docker waiting for etcd
    peerChannelSubsystem, // this host publishes the key of its channel
    probesSubsystem, // and that it answers probes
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
    spanSubsystem,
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
    spanSubsystem,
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

export const spanFeature: Feature = {
  subsystems: [clusterRoutesSubsystem, clusterSyncSubsystem, encryptionReportsSubsystem],
  stateFiles: [KEY_FOLDER],
};
