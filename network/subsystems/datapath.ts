/**
 * The subsystem that opens the datapath. It translates the agent's settings into the datapath's options, and updates
 * the datapath when networks, the mesh or presets change. The datapath keeps forwarding and enforcing rules after the
 * agent has stopped.
 */
import type { Subsystem } from '../../base/core/index.ts';
import { afterPredecessor, defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { type IdentityAllocator, isCidrIdentity, isNamedIdentity } from '../../base/identity/index.ts';
import type { EarlyLoad, SizableMap } from '../../bpf/index.ts';
import { clusterSubsystem, meshSettingsSubsystem } from '../../cluster/feature.ts';
import {
  Datapath,
  datapathChecks,
  hostRulesComparisons,
  isOnWeirNetwork,
  type NetworkOwners,
  noteReservedPorts,
} from '../datapath/index.ts';
import { isOfDocker, type PolicyLabels } from '../endpoint/index.ts';
import { extensionsSubsystem } from '../extensions.ts';
import { addressOfNode } from '../node-address.ts';
import { tunnelSources } from '../node.ts';
import { followMesh } from '../policy/follow-mesh.ts';
import { clusterRanges } from '../prefixes.ts';
import type { HostPresets } from '../presets/host-presets.ts';
import { describeService } from '../service/index.ts';
import { parseMapSizes } from '../settings.ts';
import { policyLabelsSubsystem, presetsSubsystem } from './declared-rules.ts';
import { identitiesSubsystem } from './identities.ts';
import { networksSubsystem } from './networks.ts';

interface EarlyStart {
  /** The datapath's programs, if the process has already started to load them. */
  loading?: Promise<EarlyLoad | undefined> | undefined;
  /** Maps that are larger than configured, because the stored state needs more space. */
  enlargedMaps?: readonly SizableMap[] | undefined;
}

/**
 * Provides `EarlyStart`. The agent starts to load the BPF programs before it opens its subsystems, and replaces this
 * empty subsystem by one that has the result.
 */
export const earlyLoadSubsystem = defineSubsystem({
  name: 'early load',
  needs: [storeSubsystem],
  open: (): Subsystem & EarlyStart => ({}),
});

/** Opens the datapath. Throws HostError DATAPATH_IN_USE if another agent uses it. */
export const datapathSubsystem = defineSubsystem({
  name: 'datapath',
  needs: [
    clusterSubsystem,
    meshSettingsSubsystem,
    policyLabelsSubsystem,
    earlyLoadSubsystem,
    extensionsSubsystem,
    networksSubsystem,
    presetsSubsystem,
  ],
  open: async (inputs) => {
    const { config, log, supervisor, enlargedMaps, loading } = inputs;
    const { cluster, policyLabels, networks, ipam, meshSettings } = inputs;
    const clusterCidrs = clusterRanges(config).map(({ cidr }) => cidr);
    const subnetsInUse = (): string[] => networks.list().flatMap((network) => network.pools);
    const early = await loading;
    const nativeCidr = inputs.extensions.nativeCidr.value;
    const open = (): Datapath =>
      new Datapath({
        bpffs: config.bpffs,
        early,
        log: log.child('datapath'),
        supervisor,
        uplinks: config.uplink === undefined ? [] : [config.uplink],
        masqueradePorts: config.masqueradePorts,
        mapSizes: parseMapSizes(config),
        localSegments: config.localSegments === 'on',
        routing: config.routing,
        tunnel: config.tunnel,
        hostRouting: config.hostRouting,
        clusterCidrs: () => [...new Set([...clusterCidrs, ...subnetsInUse()])],
        mesh: inputs.meshPrefixes,
        nativeCidrs: [...config.nativeCidr, ...(nativeCidr === undefined ? [] : [nativeCidr])],
        nodeAddresses: ipam.nodeAddresses,
        subnets: () => networks.subnets(),
        owners: () => networkOwners(networks.list(), datapath),
        ...(cluster && { tunnelSources: () => tunnelSources({ config, datapath }, cluster.id) }),
        hostAddress: () => addressOfNode({ config, datapath }),
        context: {
          mode: config.policyMode,
          groupOf: (name) => networks.groupOf(name) ?? 0,
          isClosed: (name) => networks.isClosed(name),
          isSpanned: (name) => networks.isSpanned(name),
          isMesh: (name) => networks.isMesh(name),
          isBridge: (name) => networks.bridges().some((bridge) => bridge.name === name),
          cluster: () => meshSettings?.self?.name,
        },
        declaredRules: (labels) => policyLabels.rulesOf(labels),
        serviceOf: (key) => describeService(key, networks),
        audit: config.policyAuditMode === 'enable',
        denyIcmp: config.policyDenyResponse === 'icmp',
      });
    // The previous agent may still hold the datapath's lock for a moment.
    const datapath: Datapath = await afterPredecessor(open);
    noteReservedPorts(config.runDir);
    followChanges(datapath, inputs);
    const status = datapathChecks(datapath, enlargedMaps);
    const comparisons = hostRulesComparisons(datapath.hostRouting, () =>
      datapath.endpoints.list().some(isOnWeirNetwork),
    );
    return { datapath, status, comparisons, restore: () => datapath.start(), close: () => datapath.close() };
  },
});

type Followed = Parameters<typeof followMesh>[1] & {
  presets: Pick<HostPresets, 'onChanged'>;
  policyLabels: Pick<PolicyLabels, 'follow'>;
};

/** Updates the datapath after each change of the networks, the mesh or the presets. */
export function followChanges(datapath: Datapath, sources: Followed): void {
  const { networks, presets, policyLabels } = sources;
  networks.onChange.add(() => datapath.updateNetworks());
  followMesh(datapath, sources);
  presets.onChanged.add(() => {
    datapath.enforcement.redeclare();
    void policyLabels.follow(datapath.enforcement.declared);
  });
}

/** Returns which runtimes have networks on this host. */
export function networkOwners(
  networks: Parameters<typeof isOfDocker>[0][],
  datapath: Datapath,
): NetworkOwners {
  return {
    docker: networks.some(isOfDocker),
    others: !networks.every(isOfDocker),
    // Only Docker has a resolver in its containers, so `lacksResolver` identifies those of other runtimes.
    otherAddresses: () =>
      datapath.endpoints.list().flatMap(({ owner, addresses }) => (owner?.lacksResolver ? addresses : [])),
  };
}

/** Finds the labels of any identity: of this host, of another one, or of a CIDR. */
export const identityLabelsSubsystem = defineSubsystem({
  name: 'labels of identities',
  needs: [identitiesSubsystem, datapathSubsystem],
  open: (inputs) => ({
    labelsOf: (identity: number, address?: string): string[] => labelsOfIdentity(inputs, identity, address),
  }),
});

/** Returns the labels of an identity; for a CIDR identity, a `cidr:` label. Empty if it is unknown. */
export function labelsOfIdentity(
  { identities, datapath }: { identities: Pick<IdentityAllocator, 'get'>; datapath: Datapath },
  identity: number,
  address?: string,
): string[] {
  if (!isCidrIdentity(identity)) {
    const own = identities.get(identity)?.labels;
    return own ?? [...(datapath.overlay.labelsOf(identity) ?? [])];
  }
  if (isNamedIdentity(identity)) return [...datapath.enforcement.labelsOfNamed(identity, address)];
  const range = datapath.ipcache.rangeOf(identity);
  return range === undefined ? [] : [`cidr:${range}`];
}
