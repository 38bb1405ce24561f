/** The line `firewall` of `weir status`: the way of traffic to and from the world, and what hinders it. */
import type { api } from '../../base/index.ts';
import type { HostRouting, HostRoutingState } from './host-routing.ts';
import { closedChains, lacksFirewalldZone } from './obstacles.ts';

const NEARLY_FULL = 0.9;
const PASSES = "traffic to and from the world passes the host's stack";
const DIRECT =
  "--host-routing direct: the host's firewall and IPsec policies do not apply to traffic to and from the world";

export function hostRoutingStatus(
  routing: Pick<HostRouting, 'update' | 'unforwarded' | 'usage'>,
): api.Component {
  const state = routing.update();
  const found = state.isDirect ? direct(state) : throughStack(state, routing.unforwarded(), routing.usage());
  return { ...found, details: { hostRouting: state.isDirect ? 'direct' : 'kernel' } };
}

function direct({ problem }: HostRoutingState): api.Component {
  if (problem === undefined) return { state: 'ok', message: DIRECT };
  return {
    state: 'warning',
    message: `${DIRECT}; large datagrams and connections to virtual machines may fail: ${problem}`,
  };
}

function throughStack(
  { chains, problem, lacksInput }: HostRoutingState,
  unforwarded: string[],
  { tracked, most }: ReturnType<HostRouting['usage']>,
): api.Component {
  if (problem !== undefined)
    return {
      state: 'failure',
      message: `${PASSES}, which may drop it: ${problem}; a kernel without nf_tables needs --host-routing direct (docs/reference/host.md#direct-host-routing)`,
    };
  if (unforwarded.length > 0)
    return {
      state: 'warning',
      message: `${PASSES}, which does not forward from ${unforwarded.join(', ')}: start dockerd, or set net.ipv4.ip_forward=1`,
    };
  if (lacksFirewalldZone(chains))
    return {
      state: 'warning',
      message: `${PASSES}, where firewalld rejects it without the zone weir and the policy weir-forwarding: run \`firewall-cmd --reload\`, or create them (docs/reference/host.md#firewalld)`,
    };
  if (most > 0 && tracked >= most * NEARLY_FULL)
    return {
      state: 'warning',
      message: `${PASSES}, where netfilter has ${tracked} of at most ${most} connections and then drops new ones: raise net.netfilter.nf_conntrack_max`,
    };
  if (lacksInput)
    return {
      state: 'warning',
      message: `${PASSES}, but IPv6 clients do not reach containers without IPv6: install the kernel modules nft_dup_ipv4 and nft_dup_ipv6`,
    };
  const notes = closedChains(chains).map(
    (chain) => `; ${chain} drops by default and has no rule for "weir*" (docs/guides/firewalls.md#nftables)`,
  );
  return { state: 'ok', message: `${PASSES}${notes.join('')}` };
}
