/**
 * Builds the content of weir's two nftables tables, one for IPv4 and one for IPv6. They do for weir's containers what
 * Docker's iptables rules do for a bridge: forward published ports, masquerade outgoing connections, and drop what must
 * not be forwarded, such as new connections into Docker's bridges. `buildTable` joins the parts that the other files of
 * this folder build with the forward chains of this file, and own-tables.ts writes the result. Pure functions.
 *
 * Terms:
 * - "Exposed" refers to Kubernetes' node ports and external addresses.
 * - A port "asks" if the host's own firewall rules must accept its new connections (host-consent.ts).
 * - "The programs" are weir's BPF programs, and labels are conntrack labels (marks.ts).
 */
import { type Family, ipFamily, parseCidr } from '../../../base/core/index.ts';
import { nft, type NftChain, type TableContent } from '../../../base/kernel/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { floatingRules } from '../floating/rules.ts';
import type { Frontend } from '../service/frontend.ts';
import { affinityRules } from './backend-rules.ts';
import { desktopRules } from './desktop-rules.ts';
import type { ExposedContent } from './exposed-rules.ts';
import {
  acceptedCopyRule,
  type ConsentPort,
  flagRules,
  type ConsentFacts,
  forwardConsent,
  inputConsent,
} from './host-consent.ts';
import { DESKTOP_DEVICE, EXPOSED, OWN_DEVICES, PUBLISHED } from './marks.ts';
import { type MasqueradeOptions, masqueradeRules, UNMASQUERADED } from './masquerade-rules.ts';
import { FROM_LINK, inputCopyRules, inputRules, onDevices, translationRules } from './port-rules.ts';
import { afterFilter, BEFORE_FILTER, FOREIGN_CLASSES, tagChains, type TagFacts } from './tags.ts';

/** The priority of the table `raw` of iptables. */
const RAW = -300;
const BRIDGES = ['docker0', 'docker_gwbridge', 'br-+'];
/**
 * The bits of the first address byte that `bridgeReplyChains` flips. This turns 172.16.0.0/12, fd00::/8 and 2000::/4
 * into reserved ranges, and back.
 */
const FLIPPED_BITS = 0x50;
/** The priority after connection tracking, and before the host firewall. */
const BEFORE_FIREWALL = -160;
/** The rule that passes the packets of containers, which the programs have translated. */
const OF_CONTAINERS: nft.Rule = [nft.input(OWN_DEVICES), nft.accept];

/** What the tables depend on besides published ports. */
export interface HostFacts
  extends Pick<MasqueradeOptions, 'masqueradePorts' | 'subnets'>, ConsentFacts, TagFacts {
  /** Whether BPF programs send the containers' traffic past the host's stack (`host-routing: direct`). */
  skipsStack: boolean;
  nativeCidrs: readonly string[];
  /** The setting `uplink`. If it is empty, all devices carry traffic of containers. */
  namedUplinks: readonly string[];
  /** Names of the uplinks, and of the bridges that are not Docker's. */
  exits: readonly string[];
  /** Names of all bridges. With br_netfilter, packets between their ports pass the hook forward. */
  bridges: readonly string[];
  /** Names of the bridges that are not uplinks. */
  insideBridges: readonly string[];
  /**
   * Whether IPv6 forwarding is enabled only because weir needs it. The table then drops all other forwarded IPv6
   * packets.
   */
  closesIpv6: boolean;
  /**
   * Names of the devices on which IPv4 forwarding is enabled only because weir needs it. The table drops all other
   * packets that would be forwarded from them.
   */
  closesIpv4From: readonly string[];
  /** Whether the host has the device of WSL's mirrored mode (desktop-rules.ts). */
  hasDesktop: boolean;
  /** Whether firewalld runs. weir's policy for it accepts all packets to containers. */
  hasFirewalld: boolean;
  /** Whether Docker drops packets to its containers that arrive on other devices. */
  guardsBridges: boolean;
  /** The subnets of the networks that are `--internal`. */
  internalSubnets: readonly string[];
  /** The floating addresses. */
  floating: readonly string[];
  /** Names of the uplinks that are not bridges. It is empty unless `hasExposed` is set. */
  plainUplinks: readonly string[];
}

/** The ports of one table. */
export interface TablePorts {
  frontends: readonly Frontend[];
  /** The frontends on which the host's firewall decides. */
  asked: readonly ConsentPort[];
  /** The rules for Kubernetes' ports of the table's family. */
  exposed: ExposedContent | undefined;
}

/** The chain that renews the affinity of clients. It is for packets that the host's rules have accepted. */
const AFFINITY = 'affinity';

/**
 * Returns the conditions that match Docker's bridges. They use a wildcard instead of a list of devices, because a
 * bridge that Docker creates while the agent is stopped must be closed too.
 */
function dockerBridges({ exits }: HostFacts, side: 'input' | 'output' = 'output'): nft.Rule[] {
  const [is, isNot] = side === 'input' ? [nft.input, nft.notInput] : [nft.output, nft.notOutput];
  const others = exits.filter((name) => name.startsWith('br-')).map(isNot);
  return [[is('docker0')], [is('docker_gwbridge')], [is('br-+'), ...others]];
}

/** Returns the devices that may carry containers' traffic if the setting `uplink` limits them; undefined for all. */
function namedDevices({ namedUplinks, insideBridges }: HostFacts): string[] | undefined {
  return namedUplinks.length === 0 ? undefined : [...namedUplinks, ...insideBridges];
}

/** Returns the rules for forwarded packets to containers that the host's filter has accepted. */
function toContainers(family: Family, facts: HostFacts, hasAffinity: boolean): nft.Rule[] {
  const isClosed = family === 6 ? facts.closesIpv6 : facts.closesIpv4From.length > 0;
  return [
    ...afterFilter(facts, facts.hasFirewalld || isClosed),
    // Only established connections get affinity: until a client has answered, its address may be spoofed.
    ...(hasAffinity ? [[nft.hasLabel(PUBLISHED), nft.state('established'), nft.jump(AFFINITY)]] : []),
  ];
}

/** Returns the rules for forwarded packets from containers. `native` matches the destinations without masquerading. */
function fromContainers(family: Family, facts: HostFacts, native: readonly nft.Term[]): nft.Rule[] {
  const internal = facts.internalSubnets.map(parseCidr).filter((cidr) => cidr.family === family);
  return [
    [nft.state('established'), nft.accept],
    [nft.isReply, nft.accept],
    // A container on an `--internal` network may connect to the host. But a DNAT rule, such as that of a port that a
    // container on a bridge publishes, would forward that connection out of the network.
    ...internal.map((cidr) => [nft.status('dnat'), nft.within(nft.SOURCE, cidr), nft.drop]),
    [nft.status('dnat'), nft.accept],
    ...native.map((cidr) => [cidr, nft.accept]),
    ...dockerBridges(facts).map((bridge) => [...bridge, nft.drop]),
    // netfilter does not masquerade invalid packets, so they are dropped unless they need no masquerading.
    [nft.state('invalid'), nft.jump(UNMASQUERADED)],
    [nft.state('invalid'), nft.drop],
  ];
}

/** Returns the chain for forwarded packets that runs before the host's filter chains. */
function beforeHostChain(family: Family, facts: HostFacts): NftChain {
  return {
    name: 'before-host',
    base: { hook: 'forward', type: 'filter', priority: -6 },
    rules: [...BEFORE_FILTER, ...flagRules(family, facts, 'set-flag')],
  };
}

/**
 * Returns the chain for forwarded packets that runs after the host's filter chains. It can drop what they have
 * accepted.
 */
function forwardChain(family: Family, facts: HostFacts): NftChain {
  const fromContainerRule = [nft.input(OWN_DEVICES), nft.goTo('from-containers')];
  const named = namedDevices(facts)?.map((name) => [nft.output(name), ...fromContainerRule]);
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
      ...flagRules(family, facts, 'restore-mark'),
      [nft.output(OWN_DEVICES), nft.goTo('to-containers')],
      ...(facts.hasDesktop ? [[nft.output(DESKTOP_DEVICE), nft.isReply, ...fromContainerRule]] : []),
      ...(named ? [...named, [nft.input(OWN_DEVICES), nft.drop]] : [fromContainerRule]),
      ...(closing.length > 0 ? [...bridged, ...exposed, ...closing] : []),
    ],
  };
}

/**
 * Returns the rules that tag the packets which the input chains have copied to the loopback device for the programs.
 */
function copyRules(family: Family, asksInput: boolean): nft.Rule[] {
  return [...(asksInput ? [acceptedCopyRule(family)] : []), ...inputCopyRules(family)];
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
  const askingOnHostAddresses = asking.filter(({ isFloating }) => !isFloating);
  const floatingAddresses = facts.floating.filter((address) => ipFamily(address) === family);
  const floating = ofFamily.filter(
    ({ address, isFloating }) => isFloating && floatingAddresses.includes(address),
  );
  const translated = facts.skipsStack ? [] : frontends;
  const nativeCidrs = facts.nativeCidrs.map(parseCidr).filter((cidr) => cidr.family === family);
  const subnets = facts.subnets.filter(({ cidr }) => cidr.includes(':') === (family === 6));
  const devices = namedDevices(facts);
  const hasDesktop = facts.hasDesktop && family === 4;
  const parts = [
    ...(hasDesktop ? [desktopRules(all)] : []),
    translationRules({ family, frontends, devices, asking: askingOnHostAddresses }, facts.skipsStack),
    forwardConsent(family, facts, asked),
    ...(asking.length > 0 ? [inputConsent(family, takesInput)] : []),
    floatingRules(floatingAddresses, { family, frontends: floating, devices, asking }),
    masqueradeRules({
      ...facts,
      family,
      frontends: translated,
      subnets,
      nativeCidrs,
      fromDocker: dockerBridges(facts, 'input'),
      openSubnets: facts.openSubnets.filter(({ cidr }) => parseCidr(cidr).family === family),
    }),
    ...(exposed ? [exposedRules({ ...facts, family, devices }, exposed)] : []),
    ...(takesInput ? [inputRules({ family, frontends, devices })] : []),
  ];
  const affinity = [...translated, ...floating]
    .filter(({ targets }) => targets[0] && ipFamily(targets[0].address) === family)
    .flatMap(affinityRules);
  const native = nativeCidrs.map((cidr) => nft.within(nft.DESTINATION, cidr));
  return {
    sets: [FOREIGN_CLASSES, ...parts.flatMap(({ sets }) => sets)],
    chains: [
      beforeHostChain(family, facts),
      forwardChain(family, facts),
      ...tagChains(takesInput ? copyRules(family, asking.length > 0) : [], hasDesktop),
      ...(facts.guardsBridges && ofFamily.length > 0 ? bridgeReplyChains(family, facts.exits) : []),
      { name: 'to-containers', rules: toContainers(family, facts, affinity.length > 0) },
      { name: AFFINITY, rules: affinity },
      { name: 'from-containers', rules: fromContainers(family, facts, native) },
      ...parts.flatMap(({ chains }) => chains),
    ],
  };
}

/**
 * Returns the chains that let the replies of published ports reach clients on Docker's bridges. Since version 28,
 * Docker drops packets for a container's address that arrive on another device. It does so in the table `raw`, and no
 * other table can overrule a drop. Docker's own ports masquerade such clients, but weir's policy needs their address.
 *
 * So one chain disguises the destination just before that table, and another restores it just after: 172.17.0.2 passes
 * as 252.17.0.2. weir's chain `forward` drops everything but replies on this path. `exits` are the names of devices
 * that are not Docker's.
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
        // This is a shortcut: each rule looks up the route, and most packets leave by the first exit.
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
}

/** Returns the chains that lead packets for node ports and external addresses to their DNAT rules. */
function exposedEntryChains({ family, devices }: HookOptions, content: ExposedContent): NftChain[] {
  const { nodePorts, externalPorts } = content;
  const exempt = [OF_CONTAINERS, ...(family === 6 ? [[FROM_LINK, nft.accept]] : [])];
  return [
    // The label shows the host firewall that the packet is for this host.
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
    // The host would reset a connection for a packet that netfilter has not translated.
    {
      name: 'exposed-input',
      base: { hook: 'input', type: 'filter', priority: 190 },
      rules: [nodePorts, externalPorts].map((ports) => [nft.state('invalid'), nft.inSet(ports), nft.drop]),
    },
  ];
}

/** Returns the chain that drops what arrives for an external address, but for none of its ports. */
function exposedForwardChain({ plainUplinks }: HookOptions, { addresses }: ExposedContent): NftChain {
  return {
    name: 'exposed-forward',
    base: { hook: 'forward', type: 'filter', priority: -5 },
    rules: [
      OF_CONTAINERS,
      [nft.output(OWN_DEVICES), nft.accept],
      [nft.hasLabel(EXPOSED), nft.accept],
      // The router would send these packets back to this host.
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
    chains: [
      ...content.chains,
      ...exposedEntryChains(options, content),
      exposedForwardChain(options, content),
    ],
  };
}
