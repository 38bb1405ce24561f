/**
 * Supports the options of Docker's bridge driver that decide how containers and other machines reach each other, so
 * that they also work on a weir network: the gateway mode (`gateway_mode_ipv4` and `gateway_mode_ipv6`), the host's
 * interfaces from which machines may connect directly to containers (`trusted_host_interfaces`), and the source address
 * for masquerading. This file converts them for the datapath, and adjusts a container's published ports.
 *
 * For example, in the gateway mode `routed` there is no NAT, so `-p 8080:80` opens port 80 on the container's own
 * address instead of port 8080 on the host. An address family with this mode is called routed here.
 */
import { type Family, ipFamily } from '../../base/core/index.ts';
import type { Outside, PortRequest } from '../datapath/index.ts';
import type { NetworkOptions } from './requests.ts';

export type OutsideOptions = Pick<NetworkOptions, 'gatewayModes' | 'hostAddresses' | 'trustedDevices'>;

const ANY = { 4: '0.0.0.0', 6: '::' } as const;

/** Returns the options of one address family; undefined if it has none. */
export function createOutside(network: OutsideOptions, family: Family): Outside | undefined {
  const [mode, source] = [network.gatewayModes?.[family], network.hostAddresses?.[family]];
  const outside: Outside = {
    ...(mode !== undefined && { mode }),
    ...(source !== undefined && { source }),
    ...(network.trustedDevices !== undefined && { trusted: network.trustedDevices }),
  };
  return Object.keys(outside).length > 0 ? outside : undefined;
}

/**
 * Returns the ports to publish for a container with these addresses. A routed family has them on the container's
 * address instead of the host's; with trusted devices they are on both.
 */
export function withDirectPorts(
  network: OutsideOptions,
  addresses: readonly string[],
  requests: readonly PortRequest[],
): PortRequest[] {
  const isRouted = (address: string): boolean => network.gatewayModes?.[ipFamily(address)] === 'routed';
  const direct = new Map<string, PortRequest>();
  const onHost = requests.flatMap((request) => {
    const { hostAddress, port, protocol } = request;
    const targets = hostAddress === '' ? addresses : targetAddresses(hostAddress, addresses);
    for (const address of targets.filter((each) => isRouted(each) || network.trustedDevices !== undefined))
      direct.set(`${address} ${port} ${protocol}`, {
        protocol,
        port,
        hostAddress: address,
        hostPort: port,
        hostPortEnd: port,
      });
    if (!targets.some(isRouted)) return [request];
    const translated = targets.filter((address) => !isRouted(address));
    return translated.map((address) => ({ ...request, hostAddress: ANY[ipFamily(address)] }));
  });
  return [...onHost, ...direct.values()];
}

/**
 * Returns the container's addresses behind an address of the host. An IPv6 one leads to the IPv4 address if the
 * container has no other.
 */
function targetAddresses(hostAddress: string, addresses: readonly string[]): readonly string[] {
  const same = addresses.filter((address) => ipFamily(address) === ipFamily(hostAddress));
  return same.length === 0 && ipFamily(hostAddress) === 6 ? addresses : same;
}
