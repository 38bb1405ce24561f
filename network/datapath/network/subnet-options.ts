/** Writes the gateway modes, trusted devices and masquerade addresses of networks to the map, by subnet. */
import { addressBits, parseCidr } from '../../../base/core/index.ts';
import { GatewayMode as Mode } from '../../../bpf/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import type { Netlink } from '../../../base/kernel/index.ts';

const MODES = {
  nat: Mode.GATEWAY_NAT,
  'nat-unprotected': Mode.GATEWAY_UNPROTECTED,
  routed: Mode.GATEWAY_ROUTED,
  isolated: Mode.GATEWAY_ISOLATED,
} as const;

export type GatewayMode = keyof typeof MODES;

/** How one address family of a network meets the outside. */
export interface Outside {
  /** Default: nat. */
  mode?: GatewayMode;
  /** Address for masquerading. Default: the one that the route prefers. */
  source?: string;
  /** Names of the devices from which published ports are open on the containers' own addresses. They need not exist. */
  trusted?: string[];
}

export interface SubnetWithOptions {
  cidr: string;
  isSpanned?: true;
  /** Whether its connections to the world are not masqueraded. */
  isRouted?: true;
  outside?: Outside;
}

/** All hosts of a cluster get the same option, but only the one with the address gets the replies. */
function masqueradeSource(
  { isSpanned, outside }: SubnetWithOptions,
  netlink: Pick<Netlink, 'addresses'>,
): string | undefined {
  const source = outside?.source;
  if (source === undefined || isSpanned !== true) return source;
  return netlink.addresses().some(({ address }) => address === source) ? source : undefined;
}

/** Returns the subnets that are not masqueraded, and with `source` those that have an address of their own for it. */
export function specialSubnets(
  subnets: readonly SubnetWithOptions[],
  netlink: Pick<Netlink, 'addresses'>,
): { cidr: string; source?: string }[] {
  return subnets.flatMap((subnet) => {
    const { cidr, isRouted, outside } = subnet;
    if (isRouted === true || outside?.mode === 'routed') return { cidr };
    const source = masqueradeSource(subnet, netlink);
    return source === undefined ? [] : { cidr, source };
  });
}

/** Returns the subnets whose addresses other machines may use, by one of Docker's options. */
export function openSubnets(subnets: readonly SubnetWithOptions[]): { cidr: string; trusted: string[] }[] {
  return subnets.flatMap(({ cidr, outside: { mode, trusted = [] } = {} }) =>
    mode === 'routed' || mode === 'nat-unprotected' || trusted.length > 0 ? { cidr, trusted } : [],
  );
}

/** Makes the map contain exactly the options of these subnets. Call it again when devices or addresses have changed. */
export function writeSubnetOptions(
  map: Maps['subnet'],
  subnets: readonly SubnetWithOptions[],
  netlink: Pick<Netlink, 'link' | 'addresses'>,
): void {
  map.replace(
    subnets.flatMap((subnet) => {
      const { cidr, outside } = subnet;
      if (outside === undefined) return [];
      const { address, family, length } = parseCidr(cidr);
      const { mode = 'nat', trusted = [] } = outside;
      const options = {
        mode: MODES[mode],
        source: masqueradeSource(subnet, netlink) ?? '::',
        trusted: trusted.flatMap((name) => netlink.link(name)?.index ?? []),
      };
      return [[{ prefixLength: 128 - addressBits(family) + length, address }, options] as const];
    }),
  );
}
