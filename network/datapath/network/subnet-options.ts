/**
 * Tells the BPF programs how each subnet is connected to other machines, if its network has one of these options of
 * Docker's bridge: a gateway mode such as `routed` (no NAT), `trusted_host_interfaces`, or an address for masquerading
 * (`host_ipv4`, `host_ipv6`). It also selects the subnets for which weir's nftables tables need special rules.
 */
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

/** How one address family of a network is connected to the outside world. */
export interface Outside {
  /** The gateway mode. Default: nat. */
  mode?: GatewayMode;
  /** Address for masquerading. Default: the one that the route prefers. */
  source?: string;
  /**
   * The devices of `trusted_host_interfaces`, which need not exist. Machines behind them may connect directly to a
   * container's address, on each port that the container publishes.
   */
  trusted?: string[];
}

export interface SubnetWithOptions {
  cidr: string;
  /** Whether its network exists on all hosts of the cluster. */
  isSpanned?: true;
  /** Whether its connections to the world are not masqueraded. */
  isRouted?: true;
  isInternal?: true;
  outside?: Outside;
}

/**
 * Returns the masquerade address of a subnet. All hosts get the same option for a cluster-wide network, but only the
 * host that has the address would receive the replies, so the others ignore it.
 */
function masqueradeSource(
  { isSpanned, outside }: SubnetWithOptions,
  netlink: Pick<Netlink, 'addresses'>,
): string | undefined {
  const source = outside?.source;
  if (source === undefined || isSpanned !== true) return source;
  return netlink.addresses().some(({ address }) => address === source) ? source : undefined;
}

/**
 * Returns the subnets that are not masqueraded to the host's usual address. One with `source` is masqueraded to that
 * address, and one without is not masqueraded at all.
 */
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

/** Returns the subnets that one of Docker's options makes directly reachable from other machines. */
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
