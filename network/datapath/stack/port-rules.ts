/** The part of weir's tables that leads clients of published ports to containers. Pure functions. */
import { ipFamily, parseCidr } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, NftSet, TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { isWildcard } from '../service/port-table.ts';
import { askInput } from './host-consent.ts';
import { OWN_DEVICES, PUBLISHED, TCP, UDP } from './marks.ts';
import { clientSets, matchFrontend, serviceChain } from './backend-rules.ts';

export interface PortOptions {
  family: Family;
  /** Those of this family that other machines may use. */
  frontends: readonly Frontend[];
  /** Names of the devices on which the ports are open. Default: all. */
  devices: readonly string[] | undefined;
  /** Those of the frontends whose new connections pass the host's rules for input first. */
  asking?: readonly Frontend[];
}

/** The sets with all published ports. */
const PORTS = 'published-ports';
/** The client has a link-local IPv6 address, which is valid only on its link. */
export const FROM_LINK = nft.within(nft.SOURCE, parseCidr('fe80::/10'));
/** The ICMP message about a packet that is too large. */
const TOO_BIG = { 4: [nft.protocol(1), nft.icmpType(3)], 6: [nft.protocol(58), nft.icmpType(2)] } as const;

/** Returns the rule for each of the devices. */
export function onDevices(devices: PortOptions['devices'], rule: nft.Rule): nft.Rule[] {
  return devices?.map((name) => [nft.input(name), ...rule]) ?? [rule];
}

/** Returns one set for the ports on single addresses, and one for those on all. With `data`, they are maps to the target. */
function portSets(name: string, { family, frontends }: PortOptions, data?: nft.Field[]): NftSet[] {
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

/** Translates destinations, after the nat rules of iptables and before those of firewalld. */
export function translationRules(options: PortOptions, skipsStack: boolean): TableContent {
  const { family, devices } = options;
  const frontends = options.frontends.filter(
    ({ targets }) => !skipsStack && targets[0] && ipFamily(targets[0].address) === family,
  );
  const services = frontends.filter(({ affinitySeconds }) => affinitySeconds !== undefined);
  const plain = frontends.filter(({ affinitySeconds }) => affinitySeconds === undefined);
  const maps = portSets('ports', { ...options, frontends: plain }, [nft.DESTINATION[family], nft.PORT]);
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
          // in Linux 6.1, a rule cannot ask whether a map has a key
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

/** The chains for replies that the programs hand to the loopback device (bpf/lib/stack/output.h ). */
const REPLY_CHAINS: readonly NftChain[] = [
  {
    name: 'replies',
    base: { hook: 'prerouting', type: 'filter', priority: BEFORE_RAW },
    rules: [[IS_OUTPUT, nft.setHopLimit(HOP_LIMIT), nft.copyToOutput, nft.drop]],
  },
  // `dup` has lowered the hop limit. After a change of it, Linux looks for the route again, now with rules and IPsec.
  {
    name: 'replies-output',
    base: { hook: 'output', type: 'route', priority: BEFORE_RAW },
    rules: [[IS_OUTPUT, nft.track, nft.setHopLimit(HOP_LIMIT), nft.setPriority(0)]],
  },
];

/** Takes what reaches a published port through the host's rules for input. bpf/lib/stack/input.h has the reasons. */
export function inputRules(options: PortOptions): TableContent {
  const { family, frontends, devices } = options;
  const sets = portSets(PORTS, { ...options, frontends: [] });
  const tag = nft.setPriority(StackTag.STACK_INPUT);

  const chains: NftChain[] = [
    {
      name: 'input',
      base: { hook: 'input', type: 'filter', priority: 200 },
      rules: [
        // the host itself reports that a reply is too large for IPsec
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

        // the host would reset a connection for a packet that netfilter has not translated
        [nft.state('invalid'), nft.drop],
        // the host refuses the clients of a service without backends
        ...frontends
          .filter(({ targets }) => targets.length === 0)
          .map((each) => [...matchFrontend(each), nft.state('new'), nft.accept]),
        [tag],

        [nft.copyToLoopback(family)],
        [nft.state('established'), nft.drop],
        // netfilter stores a connection only if its first packet is accepted, so the host's refusal must go nowhere
        ...[TCP, UDP].map((protocol) => [nft.protocol(protocol), nft.orphan(family, protocol), nft.accept]),
        [nft.drop],
      ],
    },
  ];
  return { sets: [], chains: family === 6 ? [...chains, ...REPLY_CHAINS] : chains };
}
