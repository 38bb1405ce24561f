/** The datapath in the kernel. It stays active after the agent has stopped. */
import {
  Datapath,
  datapathChecks,
  hostRulesComparison,
  type NetworkOwners,
} from '../../network/datapath/index.ts';
import { isOfDocker } from '../../network/endpoint/index.ts';
import { describeService } from '../../network/service/index.ts';
import { addressOfNode } from '../../features/span/index.ts';
import { tunnelSources } from '../cluster/node.ts';
import { clusterRanges } from '../cluster/prefixes.ts';
import { followMesh } from '../policy/follow-mesh.ts';
import { afterPredecessor } from './predecessor.ts';
import { mapSizesOf } from '../config/map-sizes.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { presetsSubsystem } from './presets.ts';
import { secretsSubsystem } from './secrets.ts';

/** Throws HostError DATAPATH_IN_USE if another agent uses the datapath. */
export const datapathSubsystem = defineSubsystem({
  name: 'datapath',
  needs: [
    clusterSubsystem,
    meshSettingsSubsystem,
    policyLabelsSubsystem,
    secretsSubsystem,
    networksSubsystem,
    presetsSubsystem,
  ],
  open: async (inputs) => {
    const { config, log, supervisor, enlargedMaps, loading } = inputs;
    const { cluster, policyLabels, secrets, networks, ipam, presets, meshSettings } = inputs;
    const clusterCidrs = clusterRanges(config).map(({ cidr }) => cidr);
    const subnetsInUse = (): string[] => networks.list().flatMap((network) => network.pools);
    const early = await loading;
    const open = (): Datapath =>
      new Datapath({
        bpffs: config.bpffs,
        early,
        log: log.child('datapath'),
        supervisor,
        uplinks: config.uplink === undefined ? [] : [config.uplink],
        masqueradePorts: config.masqueradePorts,
        mapSizes: mapSizesOf(config),
        localSegments: config.localSegments === 'on',
        routing: config.routing,
        tunnel: config.tunnel,
        hostRouting: config.hostRouting,
        clusterCidrs: () => [...new Set([...clusterCidrs, ...subnetsInUse()])],
        mesh: inputs.meshPrefixes,
        // the connector has to know its clients
        nativeCidrs: [...config.nativeCidr, ...(config.upstreamProxy ? [config.upstreamProxyRange] : [])],
        nodeAddresses: ipam.nodeAddresses,
        subnets: () => networks.subnets(),
        owners: () => ownersOf(networks.list(), datapath),
        ...(cluster && { tunnelSources: () => tunnelSources({ config, datapath }, cluster.id) }),
        hostAddress: () => addressOfNode({ config, datapath }),
        context: {
          mode: config.policyMode,
          groupOf: (name) => networks.groupOf(name) ?? 0,
          isClosed: (name) => networks.isClosed(name),
          isSpanned: (name) => networks.isSpanned(name),
          isMesh: (name) => networks.isMesh(name),
          cluster: () => meshSettings?.self?.name,
        },
        declaredRules: (labels) => policyLabels.rulesOf(labels),
        serviceOf: (key) => describeService(key, networks),
        audit: config.policyAuditMode === 'enable',
        denyIcmp: config.policyDenyResponse === 'icmp',
      });
    const datapath: Datapath = await afterPredecessor(open);
    networks.onChange.add(() => datapath.updateNetworks());
    followMesh(datapath, inputs);
    secrets.onChanged.add(() => datapath.enforcement.redeclare());
    presets.onChanged.add(() => {
      datapath.enforcement.redeclare();
      void policyLabels.follow(datapath.enforcement.declared);
    });
    const status = datapathChecks(datapath, enlargedMaps);
    const comparisons = [hostRulesComparison(datapath.hostRouting)];
    return { datapath, status, comparisons, restore: () => datapath.start(), close: () => datapath.close() };
  },
});

function ownersOf(networks: Parameters<typeof isOfDocker>[0][], datapath: Datapath): NetworkOwners {
  return {
    docker: networks.some(isOfDocker),
    others: !networks.every(isOfDocker),
    // only Docker has a resolver in its containers
    otherAddresses: () =>
      datapath.endpoints.list().flatMap(({ owner, addresses }) => (owner?.lacksResolver ? addresses : [])),
  };
}
