/** The data that this host publishes for others. */
import { hasEtcd } from '../../cluster/index.ts';
import type { NodeFacts } from '../../cluster/index.ts';
import type { DatapathOptions } from '../../datapath/index.ts';
import { hasIpv6 } from '../../kernel/index.ts';
import { uniqueLocalAddress } from '../config/unique-local.ts';
import type { Parts } from '../parts.ts';
import { VERSION } from '../version.ts';

/** Returns the address of this host, or undefined if it has none. */
export function addressOfNode({ config, datapath }: Pick<Parts, 'config' | 'datapath'>): string | undefined {
  const [uplink] = datapath.uplinks.current;
  return config.nodeAddress ?? uplink?.ipv4 ?? uplink?.ipv6;
}

/** Returns this host's IPv4 address on each of its networks. */
function addressesOfNetworks({ datapath }: Pick<Parts, 'datapath'>): string[] {
  return datapath.uplinks.current.flatMap(({ ipv4 }) => ipv4 ?? []);
}

/** Returns the addresses from which this host uses mDNS. */
export function mdnsAddresses(parts: Pick<Parts, 'config' | 'datapath'>): string[] {
  return parts.config.noMdns === 'true' ? [] : addressesOfNetworks(parts);
}

/** Returns the source addresses of this host's connections to containers on other hosts. */
export function tunnelSources(
  parts: Pick<Parts, 'config' | 'datapath'>,
  hostId: string,
): ReturnType<NonNullable<DatapathOptions['tunnelSources']>> {
  const candidates = addressesOfNetworks(parts);
  const ipv4 = candidates.find((address) => address === addressOfNode(parts)) ?? candidates[0];
  return { ...(ipv4 !== undefined && { ipv4 }), ...(hasIpv6() && { ipv6: uniqueLocalAddress(hostId) }) };
}

export function nodeFacts(parts: Pick<Parts, 'config' | 'datapath' | 'networks'>): NodeFacts {
  return {
    address: addressOfNode(parts) ?? '',
    version: VERSION,
    canStore: hasEtcd(),
    subnets: parts.networks.list().flatMap(({ pools }) => pools),
  };
}
