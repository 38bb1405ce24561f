/**
 * Builds the nftables rules that lead clients from other machines to the ports that containers and services publish.
 * Pure functions; tables.ts adds the result to weir's tables.
 *
 * Usually DNAT does that (`translationRules`). With `-p 8080:80`, a packet to 192.0.2.1:8080 gets the destination
 * 10.210.0.2:80 in prerouting, and the host forwards it through its own firewall, as for Docker's bridge.
 *
 * DNAT cannot serve some clients, such as an IPv6 client of a container without IPv6. Docker leaves them to its proxy,
 * so they pass the host's rules for input. After those rules, `inputRules` copies their packets to the loopback device
 * with the expression `dup`, and weir's BPF programs translate them there (bpf/lib/stack/input.h).
 */
import { ICMP, ICMP6, ipFamily, parseCidr, TCP, UDP } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, NftSet, TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { isWildcard } from '../service/port-table.ts';
import { askInput } from './host-consent.ts';
import { OWN_DEVICES, PUBLISHED } from './marks.ts';
import { clientSets, matchFrontend, serviceChain } from './backend-rules.ts';

export interface PortOptions {
  family: Family;
  /** The frontends of this family that other machines may use. */
  frontends: readonly Frontend[];
  /** Names of the devices on which the ports are open. Default: all. */
  devices: readonly string[] | undefined;
  /** The frontends whose new connections must first pass the host's input rules (host-consent.ts). */
  asking?: readonly Frontend[];
}

/** The sets with all published ports. */
const PORTS = 'published-ports';
/** Matches clients with a link-local IPv6 address, which is valid only on its link. */
export const FROM_LINK = nft.within(nft.SOURCE, parseCidr('fe80::/10'));
/** The ICMP message about a packet that is too large. */
const TOO_BIG = {
  4: [nft.protocol(ICMP), nft.icmpType(3)],
  6: [nft.protocol(ICMP6), nft.icmpType(2)],
} as const;

/** Returns the rule for each of the devices. */
export function onDevices(devices: PortOptions['devices'], rule: nft.Rule): nft.Rule[] {
  return devices?.map((name) => [nft.input(name), ...rule]) ?? [rule];
}

/** Returns one set for the ports on single addresses, and one for those on all. With `data`, they are maps to the target. */
export function portSets(name: string, { family, frontends }: PortOptions, data?: nft.Field[]): NftSet[] {
  const [single, all] = [new Map<string, string>(), new Map<string, string>()];
  for (const { address, protocol, port, targets } of frontends) {
    const target = data && targets[0] ? `${targets[0].address} ${targets[0].port}` : '';
    if (isWildcard(address)) all.set(`${protocol} ${port}`, target);
    else single.set(`${address} ${protocol} ${port}`, target);
  }
  const key = [nft.PROTOCOL, nft.PORT];
  return [
    { name: `${name}-by-address`, key: [nft.DESTINATION[family], ...key], elements: single },
    { name, key, elements: all },
  ].map((set) => (data ? Object.assign(set, { data }) : set));
}

/**
 * Translates destinations, after the nat rules of iptables and before those of firewalld. `skipsStack` is true with
 * `host-routing: direct`, where the BPF programs translate them instead.
 */
export function translationRules(options: PortOptions, skipsStack: boolean): TableContent {
  const { family, devices } = options;
  const frontends = options.frontends.filter(
    ({ targets }) => !skipsStack && targets[0] && ipFamily(targets[0].address) === family,
  );
  // Only the ports of services have `affinitySeconds`. Those of containers have one target each, and go into a map.
  const services = frontends.filter(({ affinitySeconds }) => affinitySeconds !== undefined);
  const containerPorts = frontends.filter(({ affinitySeconds }) => affinitySeconds === undefined);
  const maps = portSets('ports', { ...options, frontends: containerPorts }, [
    nft.DESTINATION[family],
    nft.PORT,
  ]);
  const chains = services.map(serviceChain);
  const sets = portSets(PORTS, options);
  const asking = options.asking?.length
    ? portSets('asking-input', { ...options, frontends: options.asking })
    : [];
  return {
    sets: [...sets, ...asking, ...maps, ...services.flatMap(clientSets)],
    chains: [
      {
        name: 'prerouting',
        base: { hook: 'prerouting', type: 'nat', priority: -95 },
        rules: [
          ...(family === 6 ? [[FROM_LINK, nft.accept]] : []),
          ...onDevices(devices, [nft.isLocal(nft.DESTINATION), nft.goTo('published')]),
        ],
      },
      {
        name: 'published',
        rules: [
          ...asking.flatMap(askInput),
          // The label needs separate sets, because in Linux 6.1 a rule cannot test whether a map has a key.
          ...(skipsStack ? [] : sets.map((set) => [nft.inSet(set), nft.addLabel(PUBLISHED)])),
          ...maps.map((map) => [nft.dnatByMap(family, map)]),
          ...services.map((service, at) => [...matchFrontend(service), nft.goTo(chains[at]!.name)]),
        ],
      },
      ...chains,
    ],
  };
}

const IS_OUTPUT = nft.priority(StackTag.STACK_OUTPUT);
/** The priority after the reassembly of fragments, and before the table `raw`. */
const BEFORE_RAW = -350;
const HOP_LIMIT = 64;

/** The chains for replies that the programs hand to the loopback device (bpf/lib/stack/output.h). */
const REPLY_CHAINS: readonly NftChain[] = [
  {
    name: 'replies',
    base: { hook: 'prerouting', type: 'filter', priority: BEFORE_RAW },
    rules: [nft.copyToOutput, nft.copyToLink].map((copy) => [
      IS_OUTPUT,
      nft.setHopLimit(HOP_LIMIT),
      copy,
      nft.drop,
    ]),
  },
  // `copyToOutput` has lowered the hop limit, so this chain changes it when it sets it again. Such a change makes Linux
  // look up the route anew, which applies the host's routing rules and IPsec policies.
  {
    name: 'replies-output',
    base: { hook: 'output', type: 'route', priority: BEFORE_RAW },
    rules: [[IS_OUTPUT, nft.track, nft.setHopLimit(HOP_LIMIT), nft.setPriority(0)]],
  },
];

/**
 * Returns the chains that take packets for a published port after the host's input rules, and copy them to the
 * programs. bpf/lib/stack/input.h has the reasons.
 */
export function inputRules(options: PortOptions): TableContent {
  const { family, frontends, devices } = options;
  const sets = portSets(PORTS, { ...options, frontends: [] });
  const tag = nft.setPriority(StackTag.STACK_INPUT);

  const chains: NftChain[] = [
    {
      name: 'input',
      base: { hook: 'input', type: 'filter', priority: 200 },
      rules: [
        // The host itself reports that a reply is too large for IPsec.
        [nft.priority(StackTag.STACK_INPUT), nft.accept],
        [...TOO_BIG[family], nft.state('related'), nft.input('lo'), tag, nft.copyToLoopback(family)],
        [nft.input('lo'), nft.accept],
        [nft.isReply, nft.accept],
        ...sets.flatMap((set) => onDevices(devices, [nft.inSet(set), nft.goTo('take')])),
        [...TOO_BIG[family], nft.state('related'), tag, nft.copyToLoopback(family)],
      ],
    },
    {
      name: 'take',
      rules: [
        [nft.input(OWN_DEVICES), nft.accept],

        // The host would reset a connection for a packet that netfilter has not translated.
        [nft.state('invalid'), nft.drop],
        // The host's stack refuses the clients of a service without backends.
        ...frontends
          .filter(({ targets }) => targets.length === 0)
          .map((each) => [...matchFrontend(each), nft.state('new'), nft.accept]),
        [tag],

        [nft.copyToLoopback(family)],
        [nft.state('established'), nft.drop],
        // netfilter stores a connection only if its first packet is accepted. `orphan` rewrites the packet's source to
        // the loopback address, so that the host's refusal does not reach the client.
        ...[TCP, UDP].map((protocol) => [nft.protocol(protocol), nft.orphan(family, protocol), nft.accept]),
        [nft.drop],
      ],
    },
  ];
  return { sets: [], chains: family === 6 ? [...chains, ...REPLY_CHAINS] : chains };
}

/** Returns the rules that recognize the copies of `inputRules`, whose tag a rule of the host may have overwritten. */
export function inputCopyRules(family: Family): nft.Rule[] {
  const sets = portSets(PORTS, { family, frontends: [], devices: undefined });
  const kinds = [...sets.map((set) => [nft.inSet(set)]), TOO_BIG[family]];
  return kinds.map((kind) => [...kind, nft.setPriority(StackTag.STACK_INPUT)]);
}
