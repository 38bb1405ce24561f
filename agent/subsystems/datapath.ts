/** The datapath in the kernel. It stays active after the agent has stopped. */
import type { Subsystem } from '../../base/index.ts';
import type { EarlyLoad } from '../../bpf/index.ts';
import { Datapath, datapathChecks } from '../../datapath/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { addressOfNode } from '../../span/index.ts';
import { tunnelSources } from '../views/node.ts';
import { clusterRanges } from '../cluster/prefixes.ts';
import { afterPredecessor } from './predecessor.ts';

/** `later` returns parts that are opened after this one. Throws HostError DATAPATH_IN_USE if another agent uses the datapath. */
export async function openDatapath(
  { config, log, supervisor, enlargedMaps }: Environment,
  { networks, ipam, cluster, policyLabels }: Pick<Parts, 'networks' | 'ipam' | 'cluster' | 'policyLabels'>,
  later: () => Pick<Parts, 'services'>,
  loading?: Promise<EarlyLoad | undefined>,
): Promise<Subsystem & { datapath: Datapath }> {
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
      mapSizes: config.bpfMapSize,
      localSegments: config.localSegments === 'on',
      routing: config.routing,
      tunnel: config.tunnel,
      hostRouting: config.hostRouting,
      clusterCidrs: () => [...new Set([...clusterCidrs, ...subnetsInUse()])],
      // the connector has to know its clients
      nativeCidrs: [...config.nativeCidr, ...(config.upstreamProxy ? [config.upstreamProxyRange] : [])],
      nodeAddresses: ipam.nodeAddresses,
      subnets: () => networks.subnets(),
      ...(cluster && { tunnelSources: () => tunnelSources({ config, datapath }, cluster.id) }),
      hostAddress: () => addressOfNode({ config, datapath }),
      context: {
        mode: config.policyMode,
        groupOf: (name) => networks.groupOf(name) ?? 0,
        isClosed: (name) => networks.isClosed(name),
        isSpanned: (name) => networks.isSpanned(name),
      },
      declaredRules: (labels) => policyLabels.rulesOf(labels),
      serviceOf: (key) => later().services.textOf(key),
      audit: config.policyAuditMode === 'enable',
      denyIcmp: config.policyDenyResponse === 'icmp',
    });
  const datapath: Datapath = await afterPredecessor(open);
  networks.onChange.add(() => datapath.updateNetworks());
  const status = datapathChecks(datapath, enlargedMaps);
  return { datapath, status, restore: () => datapath.start(), close: () => datapath.close() };
}
