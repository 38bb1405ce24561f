/**
 * Lets the host's firewall decide on the clients of a published port wherever it does so for the bridge of the container's
 * runtime. Only Docker's iptables rules open ports past it. Pure functions.
 */
import { ipFamily, parseCidr } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, NftSet, TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import type { DockerWay } from './docker-rules.ts';
import { EXPOSED, LEFT_TO_HOST, OWN_DEVICES, PUBLISHED, UDP, UNASKED } from './marks.ts';

export interface ConsentFacts {
  /** For each family: how clients reach the ports of Docker's bridge. */
  dockerWays: Record<Family, DockerWay>;
  /** Whether Docker has networks of weir. */
  hasDocker: boolean;
  /** Subnets that other machines may use without a port of the host: by a gateway mode, or from trusted devices. */
  openSubnets: readonly { cidr: string; trusted: readonly string[] }[];
}

/** A published port, and the built-in chains of the host that have to accept its new connections. */
export interface AskedPort {
  frontend: Frontend;
  asksInput: boolean;
  asksForward: boolean;
}

/** How long a client that INPUT has accepted may take for its second pass. */
const ACCEPTED_SECONDS = 2;
const ASK = 'ask-input';

/** Whether the ports of all runtimes, and those of Kubernetes, need a rule in a FORWARD chain that drops. */
export function obeysPolicy(family: Family, { dockerWays, hasDocker }: ConsentFacts): boolean {
  return dockerWays[family] === 'translated' || (dockerWays[family] !== 'accepted' && !hasDocker);
}

/** `others` has the addresses of this host's containers that are not Docker's. Leaves out ports without a translation. */
export function askedPorts(
  frontends: readonly Frontend[],
  facts: ConsentFacts,
  others: ReadonlySet<string>,
): AskedPort[] {
  return frontends.flatMap((frontend) => {
    const { address, targets, isKubernetes } = frontend;
    const family = ipFamily(address);
    if (targets[0] === undefined || ipFamily(targets[0].address) !== family) return [];
    const ofOthers = !facts.hasDocker || targets.some((target) => others.has(target.address));
    const asksInput = !ofOthers && !isKubernetes && facts.dockerWays[family] === 'proxied';
    const asksForward = obeysPolicy(family, facts) || (ofOthers && !isKubernetes);
    return asksInput || asksForward ? { frontend, asksInput, asksForward } : [];
  });
}

/** Marks new connections that weir's accept rule must leave to the later rules and the policy of FORWARD. */
export function forwardConsent(
  family: Family,
  facts: ConsentFacts,
  ports: readonly AskedPort[],
): TableContent {
  const targets = ports.flatMap(({ asksForward, frontend: { protocol, targets: all } }) =>
    asksForward ? all.map(({ address, port }) => [`${address} ${protocol} ${port}`, ''] as const) : [],
  );
  const key = [nft.DESTINATION[family], nft.PROTOCOL, nft.PORT];
  const set: NftSet = { name: 'left-to-host', key, elements: new Map(targets) };
  const mark = nft.addMark(LEFT_TO_HOST);
  const subnets = (facts.dockerWays[family] === 'accepted' ? [] : facts.openSubnets)
    .map(({ cidr }) => parseCidr(cidr))
    .filter((cidr) => cidr.family === family);
  const rules = [
    [nft.hasLabel(EXPOSED), ...(obeysPolicy(family, facts) ? [mark] : []), nft.accept],
    [nft.hasLabel(PUBLISHED), nft.inSet(set), mark],
    [nft.hasLabel(PUBLISHED), nft.accept],
    ...subnets.map((cidr) => [nft.within(nft.DESTINATION, cidr), mark]),
  ];
  // each packet passes a base chain, so Docker's usual host has none
  const isUsed = targets.length > 0 || subnets.length > 0 || obeysPolicy(family, facts);
  const chains: NftChain[] = [
    {
      name: 'before-host',
      base: { hook: 'forward', type: 'filter', priority: -6 },
      rules: [[nft.state('new'), nft.output(OWN_DEVICES), nft.goTo('leave-to-host')]],
    },
    { name: 'leave-to-host', rules },
  ];
  return { sets: [set], chains: isUsed ? chains : [] };
}

/** The first rules for a packet to a port in this set, before it is translated. */
export function askInput(ports: NftSet): nft.Rule[] {
  return [
    [nft.inSet(ports), nft.jump(ASK)],
    [nft.hasLabel(UNASKED), nft.accept],
  ];
}

/** The same for a port of a floating address. */
export function askInputForFloating(family: Family): nft.Rule[] {
  // later chains would lead it to a port that is published on all addresses
  return [[nft.jump(ASK)], [nft.hasLabel(UNASKED), nft.keepDestination(family)]];
}

/**
 * docker-proxy would get the clients of these ports, so the first packet of a connection passes INPUT. If that accepts it,
 * a copy arrives again on the client's device (bpf/lib/stack/input.h), and is translated and forwarded as any other.
 * `takesInput`: without the expression `dup`, the ports are closed.
 */
export function inputConsent(family: Family, takesInput: boolean): TableContent {
  const key = [nft.SOURCE[family], nft.DESTINATION[family], nft.PROTOCOL, nft.SOURCE_PORT, nft.PORT];
  const accepted: NftSet = { name: 'accepted-by-input', key };
  const copy = [nft.setPriority(StackTag.STACK_ACCEPTED), nft.copyToLoopback(family)];
  return {
    sets: [accepted],
    chains: [
      {
        name: ASK,
        rules: [
          [nft.inSet(accepted), nft.back],
          [nft.input(OWN_DEVICES), nft.back],
          // the copy would fail the IPsec policy
          [nft.wasEncrypted, nft.back],
          [nft.addLabel(UNASKED)],
        ],
      },
      {
        name: 'after-input',
        base: { hook: 'input', type: 'filter', priority: 195 },
        rules: [
          // a rule of the host has redirected it
          [nft.status('dnat'), nft.accept],
          ...(takesInput ? [[nft.hasLabel(UNASKED), nft.remember(accepted, ACCEPTED_SECONDS), ...copy]] : []),
          [nft.hasLabel(UNASKED), nft.drop],
        ],
      },
      {
        name: 'second-pass',
        base: { hook: 'prerouting', type: 'filter', priority: -198 },
        rules: [
          [nft.isMulticastFrame, nft.inSet(accepted), nft.setHostFrame],
          // netfilter has reassembled the datagram, and forbidden to fragment its copy
          ...(family === 4
            ? [[nft.protocol(UDP), nft.state('new'), nft.inSet(accepted), nft.allowFragments]]
            : []),
        ],
      },
    ],
  };
}
