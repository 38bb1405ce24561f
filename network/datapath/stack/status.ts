/** The line `firewall` of `weir status`: the way of traffic to and from the world, and what hinders it. */
import type { api, Comparison } from '../../../base/core/index.ts';
import type { HostRouting, HostRoutingState } from './host-routing.ts';
import { bridgeRules, closedChains, closedPorts, lacksFirewalldZone } from './obstacles.ts';

const NEARLY_FULL = 0.9;
const PASSES = "traffic to and from the world passes the host's stack";
const FLOATING_PASSES = "traffic of floating addresses passes the host's stack";
const NEEDS_DIRECT =
  '; a kernel without nf_tables needs --host-routing direct (docs/reference/host.md#direct-host-routing)';
const DIRECT =
  "--host-routing direct: the host's firewall and IPsec policies do not apply to traffic to and from the world";

export function hostRoutingStatus(
  routing: Pick<HostRouting, 'update' | 'unforwarded' | 'usage'>,
  hasFloating = false,
): api.Component {
  const state = routing.update();
  const stack = (): api.Component => throughStack(state, routing.unforwarded(), routing.usage());
  const found = state.skipsStack ? direct(state, hasFloating ? stack() : undefined) : stack();
  return { ...found, details: { hostRouting: state.skipsStack ? 'direct' : 'kernel' } };
}

/** `floating` is the state of the stack, if floating addresses need it. */
function direct({ problem }: HostRoutingState, floating: api.Component | undefined): api.Component {
  if (floating !== undefined && floating.state !== 'ok') return floating;
  if (problem === undefined) return { state: 'ok', message: DIRECT };
  return {
    state: 'warning',
    message: `${DIRECT}; large datagrams and connections to virtual machines may fail: ${problem}`,
  };
}

function throughStack(
  { chains, problem, lacksInput, skipsStack }: HostRoutingState,
  unforwarded: string[],
  { tracked, most }: ReturnType<HostRouting['usage']>,
): api.Component {
  const passes = skipsStack ? FLOATING_PASSES : PASSES;
  if (problem !== undefined)
    return {
      state: 'failure',
      message: `${passes}, which may drop it: ${problem}${skipsStack ? '' : NEEDS_DIRECT}`,
    };
  if (unforwarded.length > 0)
    return {
      state: 'warning',
      message: `${passes}, which does not forward from ${unforwarded.join(', ')}: start dockerd, or set net.ipv4.ip_forward=1`,
    };
  if (lacksFirewalldZone(chains))
    return {
      state: 'warning',
      message: `${passes}, where firewalld rejects it without the zone weir and the policy weir-forwarding: run \`firewall-cmd --reload\`, or create them (docs/reference/host.md#firewalld)`,
    };
  if (most > 0 && tracked >= most * NEARLY_FULL)
    return {
      state: 'warning',
      message: `${passes}, where netfilter has ${tracked} of at most ${most} connections and then drops new ones: raise net.netfilter.nf_conntrack_max`,
    };
  if (lacksInput && !skipsStack)
    return {
      state: 'warning',
      message: `${passes}, but IPv6 clients do not reach containers without IPv6: install the kernel modules nft_dup_ipv4 and nft_dup_ipv6`,
    };
  return { state: 'ok', message: passes };
}

/** The host's rules are the administrator's, so nothing is repaired. */
export function hostRulesComparison(routing: Pick<HostRouting, 'survey'>): Comparison {
  return {
    name: "the host's firewall rules",
    differences: () => {
      const { chains, families, asked, hasPorts } = routing.survey();
      return [
        ...closedChains(chains, families, hasPorts),
        ...bridgeRules(chains, families),
        ...closedPorts(chains, asked),
      ];
    },
  };
}
