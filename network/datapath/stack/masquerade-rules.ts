/**
 * Builds the nftables rules that translate source addresses. Pure functions; tables.ts adds the result to weir's
 * tables.
 *
 * Connections from containers to the world are masqueraded: they get the host's address, and a source port from the
 * setting `masquerade-ports`. Connections that the host forwards to a container must keep the client's address, because
 * policy depends on it, so other rules keep them from being masqueraded.
 *
 * "The world" is everything outside weir's networks. "Exposed" ports are those of Kubernetes Services, whose backend
 * may be another machine. Labels are conntrack labels (marks.ts).
 */
import { DEVICE as CONNECTOR_DEVICE } from '../proxy/connector-device.ts';
import { cidrContains, parseCidr, SCTP, TCP, UDP } from '../../../base/core/index.ts';
import type { Cidr, Family } from '../../../base/core/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, NftSet, TableContent, TrackedConnection } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import type { PortRange } from '../service/reserved-ports.ts';
import { EXPOSED, OWN_DEVICES, PUBLISHED, TUNNEL_PORTS } from './marks.ts';

export interface MasqueradeOptions {
  family: Family;
  /** Published ports of this family. */
  frontends: readonly Frontend[];
  masqueradePorts: PortRange;
  /** Subnets of this family that are not masqueraded, or have their own address for it. */
  subnets: readonly { cidr: string; source?: string }[];
  /** Destinations of this family that are reached without masquerading. */
  nativeCidrs: readonly Cidr[];
  /** Conditions, each for some of Docker's bridges as the input device. */
  fromDocker: readonly nft.Rule[];
  /** Subnets of this family whose addresses other machines may use. */
  openSubnets: readonly { cidr: string; trusted: readonly string[] }[];
  /** Whether there are ports with Kubernetes' rules. */
  hasExposed: boolean;
}

/** The chain that accepts the packets of containers that keep their source address. */
export const UNMASQUERADED = 'unmasqueraded';

const TO_MACHINE = 'to-machine';
const KEEP = 'keep-client';

/** The ports to which source ports below 1024 are masqueraded. The same as RESERVED_LOW and RESERVED_HIGH in config.h. */
const PRIVILEGED_PORTS = { first: 512, last: 599 };

/** Returns the source ports that tell containers from the processes of their host. */
export function masqueradeRanges(masqueradePorts: PortRange): PortRange[] {
  return [PRIVILEGED_PORTS, masqueradePorts];
}

function rangeSize({ first, last }: PortRange): number {
  return last - first + 1;
}

/**
 * Returns the source ports for masquerading a protocol, as ranges with the largest one last. For UDP, the ports of
 * VXLAN and WireGuard are left out, because a container that got one of them would receive the tunnel packets of other
 * hosts.
 */
function usableRanges(protocol: number, all: PortRange): PortRange[] {
  if (protocol !== UDP) return [all];
  const below = { first: all.first, last: Math.min(all.last, TUNNEL_PORTS.first - 1) };
  const above = { first: Math.max(all.first, TUNNEL_PORTS.last + 1), last: all.last };
  return [below, above]
    .filter((range) => rangeSize(range) > 0)
    .toSorted((a, b) => rangeSize(a) - rangeSize(b));
}

/**
 * Returns the map from a container's port to its published port. With `-p 8080:80`, connections that the container
 * opens from port 80 leave the host from port 8080. If a port is published several times, the first one is used.
 */
function sourcePorts({ family, frontends }: MasqueradeOptions): NftSet {
  const elements = new Map<string, string>();
  for (const { protocol, port, targets, affinitySeconds } of frontends.toReversed()) {
    const [target] = targets;
    // Only the ports of containers count. Those of services have `affinitySeconds`, if only 0.
    if (affinitySeconds === undefined && target?.address.includes(':') === (family === 6))
      elements.set(`${target.address} ${protocol} ${target.port}`, `${port}`);
  }
  return {
    name: 'source-ports',
    key: [nft.SOURCE[family], nft.PROTOCOL, nft.SOURCE_PORT],
    data: [nft.PORT],
    elements,
  };
}

/**
 * Returns the rules that choose the source port. Other hosts distinguish containers from the host's own processes by
 * these port ranges. A port that is already in its range is kept.
 */
function sourcePortRules(
  all: PortRange,
  map: NftSet,
  translate: (ports?: nft.SourcePorts) => nft.Term,
): nft.Rule[] {
  const rules = [TCP, UDP, SCTP].flatMap((number) => {
    const protocol = nft.protocol(number);
    return [
      [protocol, translate(map)],
      [protocol, nft.ports(nft.SOURCE_PORT, { first: 0, last: 1023 }), translate(PRIVILEGED_PORTS)],
      ...usableRanges(number, all).map((range, at, { length }) => [
        protocol,
        at < length - 1 ? nft.ports(nft.SOURCE_PORT, range) : [],
        translate(range),
      ]),
    ];
  });
  return [...rules, [translate()]];
}

/**
 * Returns the chains that preserve the client's address, which policy needs. No later rule may masquerade a connection
 * that the host forwards to a container, as Docker's do for clients on its bridges, and Tailscale's for its peers. If
 * netfilter must change a source port that is in a masquerade range, the new one is in that range too.
 */
function keptClients(options: MasqueradeOptions): NftChain[] {
  const { family, masqueradePorts, hasExposed, fromDocker, openSubnets } = options;
  const keep = nft.goTo(KEEP);
  const inRange = [TCP, UDP, SCTP].flatMap((protocol) =>
    masqueradeRanges(masqueradePorts).map((range) => [
      nft.protocol(protocol),
      nft.ports(nft.SOURCE_PORT, range),
      nft.snat(family, undefined, range),
    ]),
  );
  // A backend on another machine needs masquerading, or it would reply directly to the client.
  const toMachine = [nft.hasLabel(EXPOSED), nft.notOutput(OWN_DEVICES), nft.goTo(TO_MACHINE)];
  const trusted = openSubnets.flatMap(({ cidr, trusted: devices }) =>
    devices.map((name) => [nft.input(name), nft.within(nft.DESTINATION, parseCidr(cidr)), keep]),
  );
  // These sources may be masqueraded. The programs drop what arrives masqueraded, which separates Docker's networks
  // from weir's.
  const mayBeMasqueraded = [[nft.isLocal(nft.SOURCE)], [nft.input(OWN_DEVICES)], ...fromDocker];
  return [
    {
      name: 'keep-clients',
      base: { hook: 'postrouting', type: 'nat', priority: 95 },
      rules: [
        ...(hasExposed ? [toMachine] : []),
        [nft.hasLabel(PUBLISHED), keep],
        [nft.notOutput(OWN_DEVICES), nft.accept],
        // The connector knows its clients by their addresses, also those on Docker's bridges.
        [nft.output(CONNECTOR_DEVICE), keep],
        ...trusted,
        ...mayBeMasqueraded.map((rule) => [...rule, nft.accept]),
        [keep],
      ],
    },
    { name: KEEP, rules: [...inRange, [nft.snat(family)]] },
  ];
}

/**
 * Returns the chains that masquerade. They run after the nat rules of iptables and firewalld, so that those take
 * precedence.
 *
 * Connections to ports that containers on Docker's bridges publish are masqueraded too. Such a server may also be on
 * the client's weir network. Without masquerading it would reply there directly, and the reply would miss the reverse
 * translation.
 */
export function masqueradeRules(options: MasqueradeOptions): TableContent {
  const { family, masqueradePorts, subnets, nativeCidrs } = options;
  const map = sourcePorts(options);
  const from = (cidr: string): nft.Term => nft.within(nft.SOURCE, parseCidr(cidr));
  const exceptions: nft.Rule[] = [
    [nft.output(OWN_DEVICES)],
    // This matches packets that IPsec has encapsulated, and fragments from direct host routing.
    [nft.isLocal(nft.SOURCE)],
    // This matches packets with an IPsec policy for the container's own address.
    [nft.hasIpsec],
    ...nativeCidrs.map((cidr) => [nft.within(nft.DESTINATION, cidr)]),
    ...subnets.flatMap(({ cidr, source }) => (source === undefined ? [[from(cidr)]] : [])),
  ];
  const toFixedSource = subnets.flatMap(({ cidr, source }) =>
    source === undefined
      ? []
      : sourcePortRules(masqueradePorts, map, (ports) => nft.snat(family, source, ports)).map((rule) => [
          from(cidr),
          ...rule,
        ]),
  );
  const masquerading = sourcePortRules(masqueradePorts, map, nft.masquerade);
  return {
    sets: [map],
    chains: [
      ...keptClients(options),
      {
        name: 'postrouting',
        base: { hook: 'postrouting', type: 'nat', priority: 120 },
        rules: [[nft.input(OWN_DEVICES), nft.goTo('leaving')]],
      },
      {
        name: 'leaving',
        rules: [[nft.jump(UNMASQUERADED)], ...toFixedSource, ...masquerading],
      },
      ...(options.hasExposed ? [{ name: TO_MACHINE, rules: masquerading }] : []),
      { name: UNMASQUERADED, rules: exceptions.map((rule) => [...rule, nft.accept]) },
    ],
  };
}

/** Whether a connection of a container is not masqueraded on purpose. */
export function keepsAddress(
  { source, destination }: TrackedConnection,
  { subnets, nativeCidrs }: Pick<MasqueradeOptions, 'subnets'> & { nativeCidrs: readonly string[] },
): boolean {
  const routed = subnets.flatMap((subnet) => (subnet.source === undefined ? subnet.cidr : []));
  const isIn = (cidrs: readonly string[], address: string): boolean =>
    cidrs.some((cidr) => cidrContains(parseCidr(cidr), address));
  return isIn(routed, source.address) || isIn(nativeCidrs, destination.address);
}
