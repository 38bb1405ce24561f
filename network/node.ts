/**
 * Finds the facts that this host publishes for the other hosts of its cluster, such as its address, version and
 * subnets, and the source addresses with which it talks to them. It also notices if the host has lost the address with
 * which it joined the cluster.
 *
 * `joined.card` is the name of the network interface that had this address.
 */
import { readBuild } from '../base/core/index.ts';
import { hasIpv6 } from '../base/kernel/index.ts';
import { hasEtcd, type JoinedAddress, type NodeFacts } from '../cluster/index.ts';
import type { Datapath, DatapathOptions } from './datapath/index.ts';
import type { Networks } from './endpoint/index.ts';
import { addressOfNode, hasAddress } from './node-address.ts';
import type { NetworkConfig } from './settings.ts';
import { uniqueLocalAddress } from './unique-local.ts';

interface Sources {
  config: NetworkConfig;
  datapath: Datapath;
  networks: Networks;
}

/** The settings, with the address that this host has in a cluster that weir manages. */
export type NodeConfig = NetworkConfig & JoinedAddress;

/** Returns the address and the interface with which this host has joined its cluster, if it lacks that address now. */
export function missingJoinedAddress(parts: Pick<Sources, 'config' | 'datapath'>): NodeConfig['joined'] {
  const { nodeAddress, joined }: NodeConfig = parts.config;
  if (joined === undefined || hasAddress(parts, joined.address)) return undefined;
  if (nodeAddress === undefined) return joined;
  // The setting `node-address` may be the address of a NAT router in front of this host, which no interface has. So
  // that address counts as missing only if the interface has no address of its family at all.
  const uplink = parts.datapath.uplinks.current.find(({ name }) => name === joined.card);
  const lacksAddressOfFamily =
    joined.card !== undefined && uplink?.[nodeAddress.includes(':') ? 'ipv6' : 'ipv4'] === undefined;
  return nodeAddress === joined.address && lacksAddressOfFamily ? joined : undefined;
}

/** Returns the IPv4 address of each uplink. */
function uplinkAddresses({ datapath }: Pick<Sources, 'datapath'>): string[] {
  return datapath.uplinks.current.flatMap(({ ipv4 }) => ipv4 ?? []);
}

/** Returns the addresses from which this host uses mDNS. */
export function mdnsAddresses(parts: Pick<Sources, 'config' | 'datapath'>): string[] {
  return parts.config.noMdns === 'true' ? [] : uplinkAddresses(parts);
}

/** Returns the source addresses of this host's connections to containers on other hosts. */
export function tunnelSources(
  parts: Pick<Sources, 'config' | 'datapath'>,
  hostId: string,
): ReturnType<NonNullable<DatapathOptions['tunnelSources']>> {
  const candidates = uplinkAddresses(parts);
  const ipv4 = candidates.find((address) => address === addressOfNode(parts)) ?? candidates[0];
  return { ...(ipv4 !== undefined && { ipv4 }), ...(hasIpv6() && { ipv6: uniqueLocalAddress(hostId) }) };
}

/** Returns what this host publishes about itself. */
export function nodeFacts(parts: Sources): NodeFacts {
  return {
    address: addressOfNode(parts) ?? '',
    version: readBuild().version,
    labels: parts.config.nodeLabels,
    hasSets: true,
    canStore: hasEtcd(),
    subnets: parts.networks.list().flatMap(({ pools }) => pools),
  };
}
