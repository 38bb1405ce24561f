/** The content of weir's tables in nf_tables, one for each family. Pure functions. */
import { ipFamily, parseCidr } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, TableContent } from '../../../base/kernel/index.ts';
import { floatingRules } from '../floating/rules.ts';
import type { Frontend } from '../service/frontend.ts';
import { bridgeReplyChains } from './bridge-replies.ts';
import { exposedRules } from './exposed-hooks.ts';
import type { ExposedContent } from './exposed-rules.ts';
import { forwardConsent, inputConsent, obeysPolicy } from './host-consent.ts';
import type { AskedPort, ConsentFacts } from './host-consent.ts';
import { EXPOSED, LEFT_TO_HOST, OWN_DEVICES, PUBLISHED, RESTRICTED } from './marks.ts';
import { masqueradeRules, UNMASQUERADED } from './masquerade-rules.ts';
import type { MasqueradeOptions } from './masquerade-rules.ts';
import { inputRules, translationRules } from './port-rules.ts';
import { affinityRules } from './backend-rules.ts';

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
  /** weir's policy for firewalld accepts all packets to containers. */
  hasFirewalld: boolean;
  /** Whether Docker drops packets to its containers that arrive on other devices. */
  guardsBridges: boolean;
  /** The floating addresses. */
  floating: readonly string[];
  /** Whether there are, or have been, node ports or other public ports with Kubernetes' rules. */
  hasExposed: boolean;
  /** Only with these: names of the uplinks that are no bridges. */
  plainUplinks: readonly string[];
}

/** The ports of one table. */
export interface TablePorts {
  frontends: readonly Frontend[];
  /** Those of the frontends on which the host's firewall decides. */
  asked: readonly AskedPort[];
  /** Of the table's family. */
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

/** A bridge that Docker creates while the agent is stopped must be closed too, so these are no list of devices. */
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

/** After the host's filter chains, so that those see the mark as the host has set it. Its drops hold whatever they accept. */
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

/** `takesInput`: whether the kernel has the expression `dup`. */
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
