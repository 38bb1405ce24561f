/**
 * Keeps the hosts of a cluster from giving out the same container address, or the same identity number (which stands
 * for a set of labels). Each host takes these only from its "claims". A claim is a key in the cluster's etcd that
 * reserves a slice of a subnet or a block of identity numbers for one host (cluster/claims/).
 *
 * This file has the steps that keep this host's claims right: claim again what etcd has lost, claim what is already in
 * use, claim more in advance, and release what is unused. They run whenever this host compares its networks with the
 * cluster's.
 */
import { cidrContains, ipFamily, parseCidr, UserError } from '../../../base/core/index.ts';
import type { Slices } from '../../../cluster/index.ts';
import type { ClusterContainers } from '../containers/containers.ts';
import type { Cluster } from '../../../cluster/index.ts';
import type { IdentityAllocator } from '../../../base/identity/index.ts';
import type { MultiHostOptions } from '../options.ts';
import type { ClusterNetworks } from './networks.ts';
import type { Common } from './network-record.ts';

/** Claims everything again that the store has lost. Returns false if something was lost. */
export async function confirmClaims(
  { restart }: Pick<MultiHostOptions, 'restart'>,
  { blocks, claims }: Cluster,
): Promise<boolean> {
  const [before, lost] = [blocks.list().length, claims.lostShares];
  try {
    return await claims.confirm();
  } finally {
    // Another host may use a lost identity number for other labels. The restart assigns new numbers to the containers.
    if (blocks.list().length < before || claims.lostShares > lost) restart?.();
  }
}

/**
 * Claims the parts of subnets that containers and services of this host use. They may have got their addresses before
 * it joined the cluster. If another host has claimed an address, a service gets a new one, and a container must be
 * recreated. Returns a message for each of these containers.
 */
export async function claimAddresses({
  containers,
  slices,
  networks,
  services,
  readdress,
}: Pick<MultiHostOptions, 'networks' | 'services'> & {
  readdress?: ((container: string) => void) | undefined;
  containers: ClusterContainers;
  slices: Slices;
}): Promise<string[]> {
  const conflicts: string[] = [];
  const claim = async (subnet: string, address: string, onConflict: () => unknown): Promise<void> => {
    try {
      await slices.extendTo(subnet, address);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      await onConflict();
    }
  };
  for (const { subnet, address, container } of containers.own.addresses())
    await claim(subnet, address, () => {
      conflicts.push(`recreate container ${container}: its address ${address} belongs to another host`);
      readdress?.(container);
    });
  const subnets = networks
    .list()
    .flatMap(({ isSpanned, isOfSwarm, pools }) => (isSpanned === true && isOfSwarm !== true ? pools : []))
    .map((text) => ({ text, cidr: parseCidr(text) }));
  for (const address of services.addresses()) {
    const subnet = subnets.find(({ cidr }) => cidrContains(cidr, address))?.text;
    if (subnet !== undefined) await claim(subnet, address, () => services.replaceAddress(address));
  }
  return conflicts;
}

/** Claims further identities and addresses before those of this host run out. */
export async function claimInAdvance(
  { blocks, nodes, slices }: Cluster,
  { identities, ipam }: Pick<MultiHostOptions, 'ipam'> & { identities: IdentityAllocator },
  networks: Pick<ClusterNetworks, 'list' | 'canGrow'>,
): Promise<void> {
  await blocks.reserve(identities.usedOfBlocks);
  if (!nodes.isKnown) return;
  const hosts = nodes.list().length;
  const [rows, common] = [ipam.list(), networks.list()];
  for (const { id, cidr, range, allocated: used } of rows) {
    const network = common.find(({ subnets }) => subnets.includes(cidr));
    if (network === undefined) continue;
    const hasOthers = rows.some(
      (row) => row.id === id && row.cidr !== cidr && slices.hasFree(row.cidr, row.allocated),
    );
    const canGrow = ipFamily(cidr) === 4 && networks.canGrow(network);
    // `origin` is the network's ID on the host that has published it, so it equals `id` only there.
    await slices.reserve(cidr, {
      hosts,
      used,
      range,
      isCreator: network.origin === network.id,
      hasOthers,
      canGrow,
    });
  }
}

/** Releases the subnets and their parts that this host has needed for networks and containers that do not exist any more. */
export async function releaseUnused(
  { nodes, slices, subnets: chosen }: Cluster,
  { ipam }: Pick<MultiHostOptions, 'ipam'>,
  networks: readonly Common[],
): Promise<void> {
  const hosts = nodes.list().length;
  for (const { cidr, range } of ipam.list())
    if (networks.some(({ subnets }) => subnets.includes(cidr)))
      await slices.trim(cidr, { hosts, range }, () => ipam.unusedCheck(cidr));
  await chosen.releaseUnused((subnet) => ipam.list().some(({ cidr }) => cidr === subnet));
}
