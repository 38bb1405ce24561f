/**
 * Lets the host's firewall decide on the clients of a published port wherever it would for the bridge of the
 * container's runtime. Only Docker's iptables rules open ports regardless of that firewall. Without this, moving a
 * container to weir could expose a port that was closed. In the names here, to "ask" a chain means to send a
 * connection's first packet through it, and "consent" is that chain's accept. "Exposed" ports are those of Kubernetes
 * Services, and labels are conntrack labels. Pure functions, which build parts of weir's nftables tables.
 *
 * For FORWARD, weir's accept rule (accept-rule.ts), which normally accepts all packets for containers, must leave the
 * first packet to the later rules. That rule is in iptables, and not every build of iptables can list a match on
 * conntrack labels. So the packet has the mark bit `FORWARD_FLAG` while it passes the filter, and gets the host's value
 * of that bit back afterwards. For INPUT, see `inputConsent`.
 *
 * For example, with `"iptables": false`, clients of `-p 8080:80` on a bridge reach docker-proxy through INPUT, so ufw
 * blocks them until `ufw allow 8080/tcp`. On a weir network, their first packet passes INPUT too, and the same command
 * opens the port.
 */
import { ipFamily, parseCidr, UDP } from '../../../base/core/index.ts';
import type { Cidr, Family } from '../../../base/core/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, NftSet, TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import type { DockerPortMode } from './docker-rules.ts';
import { FORWARD_FLAG, EXPOSED, HAD_BIT, OWN_DEVICES, PUBLISHED, AWAITS_CONSENT } from './marks.ts';

export interface ConsentFacts {
  /** For each family: how clients reach the ports of Docker's bridge. */
  dockerPortModes: Record<Family, DockerPortMode>;
  /** Whether Docker has networks of weir. */
  hasDocker: boolean;
  /** Whether another runtime has some. */
  hasOthers: boolean;
  /** Whether there are, or have been, node ports or other public ports with Kubernetes' rules. */
  hasExposed: boolean;
  /** Subnets that other machines may use without a port of the host: by a gateway mode, or from trusted devices. */
  openSubnets: readonly { cidr: string; trusted: readonly string[] }[];
}

/** A published port, and the built-in chains of the host that have to accept its new connections. */
export interface ConsentPort {
  frontend: Frontend;
  asksInput: boolean;
  asksForward: boolean;
}

/** How long the copy of a packet that INPUT has accepted may take to arrive again. */
const ACCEPTED_SECONDS = 2;
const ASK = 'ask-input';

/**
 * Whether the host's FORWARD chain, including its policy, decides on all published ports, whatever their runtime, and
 * on the ports of Kubernetes. If that chain drops by default, each port then needs a rule of the host.
 */
export function obeysPolicy(family: Family, { dockerPortModes, hasDocker }: ConsentFacts): boolean {
  return dockerPortModes[family] === 'translated' || (dockerPortModes[family] !== 'accepted' && !hasDocker);
}

/**
 * Returns the ports on which the host's firewall decides. INPUT decides on a port of a Docker container if docker-proxy
 * would get its clients. FORWARD decides on the ports of other runtimes, and on all ports if `obeysPolicy`.
 * `nonDockerAddresses` are those of this host's other containers. Leaves out ports that netfilter does not translate.
 */
export function consentPorts(
  frontends: readonly Frontend[],
  facts: ConsentFacts,
  nonDockerAddresses: ReadonlySet<string>,
): ConsentPort[] {
  return frontends.flatMap((frontend) => {
    const { address, targets, isKubernetes } = frontend;
    const family = ipFamily(address);
    if (targets[0] === undefined || ipFamily(targets[0].address) !== family) return [];
    const isOfOtherRuntime =
      !facts.hasDocker || targets.some((target) => nonDockerAddresses.has(target.address));
    const asksInput = !isOfOtherRuntime && !isKubernetes && facts.dockerPortModes[family] === 'proxied';
    const asksForward = obeysPolicy(family, facts) || (isOfOtherRuntime && !isKubernetes);
    return asksInput || asksForward ? { frontend, asksInput, asksForward } : [];
  });
}

/** Returns the directly reachable subnets whose new connections the host's FORWARD chain must accept. */
function askingSubnets(family: Family, { dockerPortModes, openSubnets }: ConsentFacts): Cidr[] {
  return (dockerPortModes[family] === 'accepted' ? [] : openSubnets)
    .map(({ cidr }) => parseCidr(cidr))
    .filter((cidr) => cidr.family === family);
}

/** Whether weir's table for a family sets `FORWARD_FLAG`. On a typical Docker host it does not. */
export function usesFlag(family: Family, facts: ConsentFacts): boolean {
  const { hasDocker, hasOthers, hasExposed } = facts;
  if (!hasDocker || hasOthers || hasExposed) return true;
  return obeysPolicy(family, facts) || askingSubnets(family, facts).length > 0;
}

/** Whether the tables built from `facts` set `FORWARD_FLAG` in every family in which one of these ports needs it. */
export function canAsk(ports: readonly ConsentPort[], facts: ConsentFacts): boolean {
  return ports.every(
    ({ frontend, asksForward }) => !asksForward || usesFlag(ipFamily(frontend.address), facts),
  );
}

/** Returns the rules that lead first packets to the chain `set-flag` before the host's filter, or to `restore-mark` after it. */
export function flagRules(
  family: Family,
  facts: ConsentFacts,
  chain: 'set-flag' | 'restore-mark',
): nft.Rule[] {
  const toMachine = [nft.notInput(OWN_DEVICES), nft.notOutput(OWN_DEVICES), nft.status('dnat')];
  const kinds = [[nft.output(OWN_DEVICES)], ...(facts.hasExposed ? [toMachine] : [])];
  return usesFlag(family, facts) ? kinds.map((kind) => [nft.state('new'), ...kind, nft.jump(chain)]) : [];
}

/**
 * Returns the chains that set `FORWARD_FLAG` on two kinds of first packets. The accept rule leaves those for a
 * container to the later rules and the policy of FORWARD, and accepts those for a backend on another machine.
 */
export function forwardConsent(
  family: Family,
  facts: ConsentFacts,
  ports: readonly ConsentPort[],
): TableContent {
  const targets = ports.flatMap(({ asksForward, frontend: { protocol, targets: all } }) =>
    asksForward ? all.map(({ address, port }) => [`${address} ${protocol} ${port}`, ''] as const) : [],
  );
  const key = [nft.DESTINATION[family], nft.PROTOCOL, nft.PORT];
  const set: NftSet = { name: 'left-to-host', key, elements: new Map(targets) };
  const [mark, unmark] = [nft.addMark(FORWARD_FLAG), nft.removeMark(FORWARD_FLAG)];
  const side = obeysPolicy(family, facts) ? nft.output(OWN_DEVICES) : nft.notOutput(OWN_DEVICES);
  const setFlag = [
    [nft.hasMark(FORWARD_FLAG), nft.addLabel(HAD_BIT)],
    [unmark],
    [nft.hasLabel(EXPOSED), side, mark],
    [nft.hasLabel(EXPOSED), nft.back],
    [nft.notOutput(OWN_DEVICES), nft.back],
    [nft.hasLabel(PUBLISHED), nft.inSet(set), mark],
    [nft.hasLabel(PUBLISHED), nft.back],
    ...askingSubnets(family, facts).map((cidr) => [nft.within(nft.DESTINATION, cidr), mark]),
  ];
  const chains: NftChain[] = [
    { name: 'set-flag', rules: setFlag },
    { name: 'restore-mark', rules: [[unmark], [nft.hasLabel(HAD_BIT), mark]] },
  ];
  return { sets: [set], chains: usesFlag(family, facts) ? chains : [] };
}

/**
 * Returns the rules that send the first packet for a port in this set through INPUT. They must precede the translation.
 */
export function askInput(ports: NftSet): nft.Rule[] {
  return [
    [nft.inSet(ports), nft.jump(ASK)],
    [nft.hasLabel(AWAITS_CONSENT), nft.accept],
  ];
}

/**
 * Returns the rules that send the first packet for a port of a floating address through INPUT, as `askInput` does for
 * other ports.
 */
export function askInputForFloating(family: Family): nft.Rule[] {
  // Without `keepDestination`, later chains would translate the packet to a port that is published on all addresses.
  return [[nft.jump(ASK)], [nft.hasLabel(AWAITS_CONSENT), nft.keepDestination(family)]];
}

/**
 * Returns the chains for ports whose clients docker-proxy would get on a bridge. The first packet of a connection
 * passes INPUT untranslated. If INPUT accepts it, a copy arrives again on the client's device (bpf/lib/stack/input.h),
 * and is translated and forwarded like any other. `takesInput` says whether the kernel has the expression `dup`;
 * without it, these ports are closed.
 */
export function inputConsent(family: Family, takesInput: boolean): TableContent {
  const accepted = acceptedSet(family);
  const copy = [nft.setPriority(StackTag.STACK_ACCEPTED), nft.copyToLoopback(family)];
  return {
    sets: [accepted],
    chains: [
      {
        name: ASK,
        rules: [
          [nft.inSet(accepted), nft.back],
          [nft.input(OWN_DEVICES), nft.back],
          // An IPsec packet skips INPUT, because its copy would fail the IPsec policy.
          [nft.wasEncrypted, nft.back],
          [nft.addLabel(AWAITS_CONSENT)],
        ],
      },
      {
        name: 'after-input',
        base: { hook: 'input', type: 'filter', priority: 195 },
        rules: [
          // A rule of the host has redirected the packet.
          [nft.status('dnat'), nft.accept],
          ...(takesInput
            ? [[nft.hasLabel(AWAITS_CONSENT), nft.remember(accepted, ACCEPTED_SECONDS), ...copy]]
            : []),
          [nft.hasLabel(AWAITS_CONSENT), nft.drop],
        ],
      },
      {
        name: 'second-pass',
        base: { hook: 'prerouting', type: 'filter', priority: -198 },
        rules: [
          [nft.isMulticastFrame, nft.inSet(accepted), nft.setHostFrame],
          // netfilter has reassembled the datagram, and has forbidden fragmentation of its copy.
          ...(family === 4
            ? [[nft.protocol(UDP), nft.state('new'), nft.inSet(accepted), nft.allowFragments]]
            : []),
        ],
      },
    ],
  };
}

function acceptedSet(family: Family): NftSet {
  const key = [nft.SOURCE[family], nft.DESTINATION[family], nft.PROTOCOL, nft.SOURCE_PORT, nft.PORT];
  return { name: 'accepted-by-input', key };
}

/** Returns the rule that recognizes a copy of `inputConsent`, whose tag a rule of the host may have overwritten. */
export function acceptedCopyRule(family: Family): nft.Rule {
  return [nft.inSet(acceptedSet(family)), nft.setPriority(StackTag.STACK_ACCEPTED), nft.accept];
}
