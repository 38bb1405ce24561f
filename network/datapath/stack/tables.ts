/** The content of weir's tables in nf_tables, one for each family. Pure functions. */
import { type Family, ipFamily, parseCidr } from '../../../base/core/index.ts';
import { nft, type NftChain, type TableContent } from '../../../base/kernel/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { floatingRules } from '../floating/rules.ts';
import type { Frontend } from '../service/frontend.ts';
import { affinityRules } from './backend-rules.ts';
import type { ExposedContent } from './exposed-rules.ts';
import {
  type AskedPort,
  type ConsentFacts,
  forwardConsent,
  inputConsent,
  obeysPolicy,
} from './host-consent.ts';
import { EXPOSED, LEFT_TO_HOST, OWN_DEVICES, PUBLISHED, RESTRICTED } from './marks.ts';
import { type MasqueradeOptions, masqueradeRules, UNMASQUERADED } from './masquerade-rules.ts';
import { FROM_LINK, inputRules, onDevices, translationRules } from './port-rules.ts';

const RAW = -300;
const BRIDGES = ['docker0', 'docker_gwbridge', 'br-+'];
/** Turns 172.16.0.0/12, fd00::/8 and 2000::/4 into reserved ranges, and back. */
const FLIPPED_BITS = 0x50;
/** The priority after connection tracking, and before the host firewall. */
const BEFORE_FIREWALL = -160;
/** The rule that passes the packets of containers, which the programs have translated. */
const OF_CONTAINERS: nft.Rule = [nft.input(OWN_DEVICES), nft.accept];

/** What the tables depend on besides published ports. */
export interface HostFacts extends Pick<MasqueradeOptions, 'masqueradePorts' | 'subnets'>, ConsentFacts {
  skipsStack: boolean;
  nativeCidrs: readonly string[];
  /** The setting `uplink`. If it is empty, all devices carry traffic of containers. */
  namedUplinks: readonly string[];
  /** Names of the uplinks, and of the bridges that are not Docker's. */
  exits: readonly string[];
  /** Names of all bridges. With br_netfilter, packets between their ports pass the hook forward. */
  bridges: readonly string[];
  /** Names of the bridges that are no uplinks. */
  insideBridges: readonly string[];
  /** Whether IPv6 is forwarded only for weir. */
  closesIpv6: boolean;
  /** Names of the devices whose IPv4 packets are forwarded only for weir. */
  closesIpv4From: readonly string[];
  /** Whether firewalld runs. weir's policy for it accepts all packets to containers. */
  hasFirewalld: boolean;
  /** Whether Docker drops packets to its containers that arrive on other devices. */
  guardsBridges: boolean;
  /** The floating addresses. */
  floating: readonly string[];
  /** Whether there are, or have been, node ports or other public ports with Kubernetes' rules. */
  hasExposed: boolean;
  /** With floating addresses: the names of the uplinks that are no bridges. */
  plainUplinks: readonly string[];
}

/** The ports of one table. */
export interface TablePorts {
  frontends: readonly Frontend[];
  /** The frontends on which the host's firewall decides. */
  asked: readonly AskedPort[];
  /** The rules for Kubernetes' ports of the table's family. */
  exposed: ExposedContent | undefined;
}

/** The chain that renews the affinity of clients. It is for packets that the host's rules have accepted. */
const AFFINITY = 'affinity';
const RST = 4;
/** Shows the programs that the table exists (stray-reset.h). */
const RESETS: NftChain = {
  name: 'resets',
  base: { hook: 'output', type: 'filter', priority: 200 },
  rules: [[nft.tcpFlags(RST), nft.setPriority(StackTag.STACK_RESET)]],
};

/**
 * Returns the conditions for Docker's bridges. They are no list of devices: a bridge that Docker creates while the
 * agent is stopped must be closed too.
 */
function dockerBridges({ exits }: HostFacts, side: 'input' | 'output' = 'output'): nft.Rule[] {
  const [is, isNot] = side === 'input' ? [nft.input, nft.notInput] : [nft.output, nft.notOutput];
  const others = exits.filter((name) => name.startsWith('br-')).map(isNot);
  return [[is('docker0')], [is('docker_gwbridge')], [is('br-+'), ...others]];
}

function namedDevices({ namedUplinks, insideBridges }: HostFacts): string[] | undefined {
  return namedUplinks.length === 0 ? undefined : [...namedUplinks, ...insideBridges];
}

function toContainers(
  family: Family,
  { closesIpv6, closesIpv4From, hasFirewalld }: HostFacts,
  hasAffinity: boolean,
): nft.Rule[] {
  const published = nft.hasLabel(PUBLISHED);
  const isClosed = family === 6 ? closesIpv6 : closesIpv4From.length > 0;
  const admit = [nft.setPriority(StackTag.STACK_PUBLISHED), nft.accept];
  return [
    [nft.isReply, nft.accept],
    [nft.state('new'), nft.removeMark(LEFT_TO_HOST)],
    // until a client has answered, its address may be spoofed
    ...(hasAffinity ? [[published, nft.state('established'), nft.jump(AFFINITY)]] : []),
    [published, ...admit],
    [nft.status('expected'), ...admit],
    ...(hasFirewalld || isClosed ? [[nft.addMark(RESTRICTED)]] : []),
  ];
}

function fromContainers(facts: HostFacts, native: readonly nft.Term[]): nft.Rule[] {
  return [
    [nft.state('established'), nft.accept],
    [nft.isReply, nft.accept],
    [nft.status('dnat'), nft.accept],
    ...native.map((cidr) => [cidr, nft.accept]),
    ...dockerBridges(facts).map((bridge) => [...bridge, nft.drop]),
    // netfilter does not masquerade these
    [nft.state('invalid'), nft.jump(UNMASQUERADED)],
    [nft.state('invalid'), nft.drop],
  ];
}

/**
 * Returns the chain for forwarded packets. It runs after the host's filter chains, so that those see the mark as the
 * host has set it. Its drops hold whatever they accept.
 */
function forwardChain(family: Family, facts: HostFacts): NftChain {
  const leave = [nft.input(OWN_DEVICES), nft.goTo('from-containers')];
  const named = namedDevices(facts)?.map((name) => [nft.output(name), ...leave]);
  const bridged = facts.bridges.map((name) => [nft.input(name), nft.output(name), nft.accept]);
  const exposed = facts.hasExposed ? [[nft.hasLabel(EXPOSED), nft.accept]] : [];
  const closing = {
    4: facts.closesIpv4From.map((name) => [nft.input(name), nft.drop]),
    6: facts.closesIpv6 ? [[nft.drop]] : [],
  }[family];
  return {
    name: 'forward',
    base: { hook: 'forward', type: 'filter', priority: 100 },
    rules: [
      [nft.output(OWN_DEVICES), nft.goTo('to-containers')],
      ...(named ? [...named, [nft.input(OWN_DEVICES), nft.drop]] : [leave]),
      ...(closing.length > 0 ? [...bridged, ...exposed, ...closing] : []),
    ],
  };
}

/** Whether other machines may use a port. */
export function isPublic({ address }: Frontend): boolean {
  return !/^(?:127\.|::1$)/.test(address);
}

/** Returns the table of a family. `takesInput` says whether the kernel has the expression `dup`. */
export function buildTable(
  family: Family,
  facts: HostFacts,
  { frontends: all, asked: allAsked, exposed }: TablePorts,
  takesInput = true,
): TableContent {
  const ofFamily = all.filter((frontend) => ipFamily(frontend.address) === family && isPublic(frontend));
  const asked = allAsked.filter(({ frontend }) => ipFamily(frontend.address) === family);
  const asking = asked.flatMap(({ frontend, asksInput }) => (asksInput ? frontend : []));
  const frontends = ofFamily.filter(({ isFloating }) => !isFloating);
  const ordinary = asking.filter(({ isFloating }) => !isFloating);
  const addresses = facts.floating.filter((address) => ipFamily(address) === family);
  const floating = ofFamily.filter(({ address, isFloating }) => isFloating && addresses.includes(address));
  const translated = facts.skipsStack ? [] : frontends;
  const nativeCidrs = facts.nativeCidrs.map(parseCidr).filter((cidr) => cidr.family === family);
  const subnets = facts.subnets.filter(({ cidr }) => cidr.includes(':') === (family === 6));
  const devices = namedDevices(facts);
  const parts = [
    translationRules({ family, frontends, devices, asking: ordinary }, facts.skipsStack),
    forwardConsent(family, facts, asked),
    ...(asking.length > 0 ? [inputConsent(family, takesInput)] : []),
    floatingRules(addresses, { family, frontends: floating, devices, asking }),
    masqueradeRules({
      ...facts,
      family,
      frontends: translated,
      subnets,
      nativeCidrs,
      dockerBridges: dockerBridges(facts),
      fromDocker: dockerBridges(facts, 'input'),
      openSubnets: facts.openSubnets.filter(({ cidr }) => parseCidr(cidr).family === family),
    }),
    ...(exposed
      ? [exposedRules({ ...facts, family, devices, obeysPolicy: obeysPolicy(family, facts) }, exposed)]
      : []),
    ...(takesInput ? [inputRules({ family, frontends, devices })] : []),
  ];
  const affinity = [...translated, ...floating]
    .filter(({ targets }) => targets[0] && ipFamily(targets[0].address) === family)
    .flatMap(affinityRules);
  const native = nativeCidrs.map((cidr) => nft.within(nft.DESTINATION, cidr));
  return {
    sets: parts.flatMap(({ sets }) => sets),
    chains: [
      forwardChain(family, facts),
      RESETS,
      ...(facts.guardsBridges && ofFamily.length > 0 ? bridgeReplyChains(family, facts.exits) : []),
      { name: 'to-containers', rules: toContainers(family, facts, affinity.length > 0) },
      { name: AFFINITY, rules: affinity },
      { name: 'from-containers', rules: fromContainers(facts, native) },
      ...parts.flatMap(({ chains }) => chains),
    ],
  };
}

/**
 * Lets the replies of published ports reach clients on Docker's bridges. Since version 28, Docker drops in the table
 * `raw` what arrives on another device for a container's address, and no other table can overrule a drop. Its own ports
 * masquerade such clients, but policy needs their address. So the destination is another one while that table looks at
 * it. weir's chain `forward` drops all but replies on this way. Pure functions. `exits` are names of devices that are
 * not Docker's.
 */
export function bridgeReplyChains(family: Family, exits: readonly string[]): NftChain[] {
  const flip = nft.flipDestination(family, FLIPPED_BITS);
  return [
    {
      name: 'before-raw',
      base: { hook: 'prerouting', type: 'filter', priority: RAW - 1 },
      rules: [[nft.input(OWN_DEVICES), nft.goTo('hide-destination')]],
    },
    {
      name: 'hide-destination',
      rules: [
        ...exits.filter((name) => name.startsWith('br-')).map((name) => [nft.routedTo(name), nft.accept]),
        // each rule looks the route up, and most packets leave by the first exit
        ...exits.slice(0, 1).map((name) => [nft.routedTo(name), nft.accept]),
        ...BRIDGES.map((name) => [
          nft.routedTo(name),
          flip,
          nft.setPriority(StackTag.STACK_HIDDEN),
          nft.accept,
        ]),
      ],
    },
    {
      name: 'after-raw',
      base: { hook: 'prerouting', type: 'filter', priority: RAW + 1 },
      rules: [[nft.priority(StackTag.STACK_HIDDEN), flip, nft.setPriority(0)]],
    },
  ];
}

export interface HookOptions {
  family: Family;
  /** Names of the devices on which the ports are open. Default: all. */
  devices: readonly string[] | undefined;
  /** Names of the uplinks that are no bridges. */
  plainUplinks: readonly string[];
  /** Whether new connections need a rule of the host in its FORWARD chain. */
  obeysPolicy: boolean;
}

function translating({ family, devices }: HookOptions, content: ExposedContent): NftChain[] {
  const { nodePorts, externalPorts } = content;
  const exempt = [OF_CONTAINERS, ...(family === 6 ? [[FROM_LINK, nft.accept]] : [])];
  return [
    // the label tells the host firewall that the packet is for this host
    {
      name: 'external-early',
      base: { hook: 'prerouting', type: 'filter', priority: BEFORE_FIREWALL },
      rules: [[nft.state('new'), nft.inSet(externalPorts), nft.goTo('external-label')]],
    },
    {
      name: 'external-label',
      rules: [
        ...exempt,
        [nft.isLocal(nft.DESTINATION), nft.accept],
        ...onDevices(devices, [nft.addLabel(PUBLISHED)]),
      ],
    },
    {
      name: 'exposed-prerouting',
      base: { hook: 'prerouting', type: 'nat', priority: -96 },
      rules: [
        ...exempt,
        ...onDevices(devices, [nft.inSet(externalPorts), nft.goTo(externalPorts.name)]),
        ...onDevices(devices, [nft.inSet(nodePorts), nft.isLocal(nft.DESTINATION), nft.goTo(nodePorts.name)]),
      ],
    },
    // the host would reset a connection for a packet that netfilter has not translated
    {
      name: 'exposed-input',
      base: { hook: 'input', type: 'filter', priority: 190 },
      rules: [nodePorts, externalPorts].map((ports) => [nft.state('invalid'), nft.inSet(ports), nft.drop]),
    },
  ];
}

/**
 * Returns the chain that marks packets for other machines. It runs before the host's filter chains, where weir's accept
 * rule looks for the mark.
 */
function forwarding({ plainUplinks, obeysPolicy }: HookOptions, { addresses }: ExposedContent): NftChain {
  const exposed = nft.hasLabel(EXPOSED);
  const marked = obeysPolicy ? [[nft.state('established')], [nft.state('related')]] : [[]];
  return {
    name: 'exposed-forward',
    base: { hook: 'forward', type: 'filter', priority: -5 },
    rules: [
      OF_CONTAINERS,
      [nft.output(OWN_DEVICES), nft.accept],
      ...marked.map((state) => [exposed, ...state, nft.addMark(RESTRICTED)]),
      [exposed, nft.accept],
      // the router would send them back
      ...plainUplinks.map((name) => [nft.input(name), nft.inSet(addresses), nft.drop]),
    ],
  };
}

/**
 * Returns the chains that lead packets to the rules for node ports and external addresses, and on to other machines.
 */
export function exposedRules(options: HookOptions, content: ExposedContent): TableContent {
  return {
    sets: content.sets,
    chains: [...content.chains, ...translating(options, content), forwarding(options, content)],
  };
}
