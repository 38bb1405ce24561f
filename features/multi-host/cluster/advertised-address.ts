/**
 * Chooses the address with which this host creates or joins a cluster. Other hosts connect to that address. The order of
 * preference is `--address`, the setting `node-address`, the address that leads to the cluster, and the host's default
 * address.
 */
import { HostError, parseAddress, UserError } from '../../../base/core/index.ts';
import type { AdvertisedAddress } from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import { addressOfNode, hasAddress } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';

interface Sources {
  config: NetworkConfig;
  datapath: Datapath;
}

interface Candidates {
  /** The address that the user has given. */
  address?: string | undefined;
  /** The source address with which this host reaches a host of the cluster. */
  source?: string;
}

/**
 * Returns the address and the network interface that this host uses in the cluster. Throws NO_ADDRESS if it has no
 * address, or not the given one.
 * @error NO_ADDRESS To create or join a cluster, a host needs an address at which the other hosts reach it. If weir has
 * found none, set `node-address`. If you have given `--address`, it must equal the setting `node-address`. Without that
 * setting, it must be on a network interface of this host.
 */
export function chooseAdvertisedAddress(
  parts: Sources,
  { address: given, source }: Candidates,
): AdvertisedAddress {
  const addressToCluster = source !== undefined && hasAddress(parts, source) ? source : undefined;
  const address =
    given === undefined
      ? (parts.config.nodeAddress ?? addressToCluster ?? addressOfNode(parts))
      : requireUsable(parts, parseAddress(given));
  if (address !== undefined) return { address, card: parts.datapath.hosts.interfaceOf(address).name };
  throw new HostError('NO_ADDRESS', 'this host has no address that others could reach', {
    hint: 'set one with --node-address',
  });
}

/**
 * Returns the address of `--address`. Throws unless it equals `node-address`, or without that setting is on an interface.
 */
function requireUsable(parts: Sources, address: string): string {
  const { nodeAddress } = parts.config;
  if (nodeAddress !== undefined && nodeAddress !== address)
    throw new UserError('NO_ADDRESS', `the setting node-address is ${nodeAddress}, not ${address}`, {
      hint: 'omit --address, or change the setting',
    });
  if (nodeAddress !== undefined || hasAddress(parts, address)) return address;
  throw new UserError('NO_ADDRESS', `no network card of this host has the address ${address}`, {
    hint: `it has ${parts.datapath.uplinks.addresses().join(', ') || 'none'}`,
  });
}
