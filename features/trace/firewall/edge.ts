/** Adds what this host decides before container policy to a trace: block lists and the host firewall. */
import type { api } from '../../../base/core/index.ts';
import type { Frontend } from '../../../network/datapath/index.ts';
import type { TraceSources } from '../sources.ts';
import { type FirewallState, traceFirewall } from './firewall-trace.ts';
import {
  partyAddress,
  fitsFamily,
  listFrontends,
  hasPort,
  isLoopback,
  partyRange,
  toTracePort,
} from './host-ports.ts';
import { byStrictness, type Step, withFirewall, withStep } from './steps.ts';

/** A connection whose parties are known by their labels. */
export interface EdgeQuery {
  source: readonly string[];
  destination: readonly string[];
  dports: readonly api.TracePort[];
  /** Of the destination, if it is a container of this host. */
  addresses: readonly string[];
  /** Whether clients outside can use these addresses themselves. */
  isRouted: boolean;
  isMasqueraded?: boolean | undefined;
  /** Set if the caller traces the port of the host that leads to the destination. */
  isPublished?: boolean | undefined;
}

export function readFirewallState({ hostFirewall, datapath }: TraceSources): FirewallState {
  const { host, policy, mode } = hostFirewall;
  const { compiled, context } = datapath.enforcement;
  return { host, policy, mode, compiled, context };
}

export function withEdge(sources: TraceSources, query: EdgeQuery, result: api.TraceResult): api.TraceResult {
  const blocks = [
    ...blockSteps(sources, query.source, 'its packets are dropped'),
    ...blockSteps(sources, query.destination, 'its replies are dropped'),
  ];
  return blocks.reduce(withStep, withHostFirewall(sources, query, result));
}

function blockSteps({ blockLists }: TraceSources, labels: readonly string[], effect: string): Step[] {
  const address = partyAddress({ labels: [...labels] });
  const { blocked = false, entries = [] } = address === undefined ? {} : blockLists.check(address);
  if (!blocked) return [];
  const lists = entries.map(({ list, entry }) => `${list} (${entry})`).join(' and ');
  return [
    {
      verdict: 'denied',
      reason: `${address} is on the block list ${lists}: ${effect} whatever the rules say`,
    },
  ];
}

function withHostFirewall(sources: TraceSources, query: EdgeQuery, result: api.TraceResult): api.TraceResult {
  if (!sources.hostFirewall.policy.isEnforced) return result;
  const isToHost = query.destination.join() === 'reserved:host';
  // the agent sends such a query itself
  if (isToHost && result.verdict === 'redirected' && query.dports.every(({ port }) => port === 53))
    return result;
  const steps = isToHost ? hostSteps(sources, query) : closedPorts(sources, query);
  if (steps.length === 0) return result;
  const traced = withFirewall(result, steps, sources.config.nodeName);
  return isToHost ? { ...traced, ingress: traced.firewall?.verdict ?? 'none' } : traced;
}

function hostSteps(sources: TraceSources, { source, dports, isMasqueraded }: EdgeQuery): Step[] {
  const state = readFirewallState(sources);
  const ports = dports.length === 0 ? [undefined] : dports;
  return ports.map((dport) => traceFirewall(state, { source, dport, isMasqueraded }));
}

/** Returns a step for each port of a container whose published ports are all closed to a client outside. */
function closedPorts(sources: TraceSources, query: EdgeQuery): Step[] {
  const { source, dports, addresses, isRouted, isPublished } = query;
  if (isPublished === true || isRouted || !/^(cidr:|fqdn:|reserved:world)/.test(source[0] ?? '')) return [];
  const [state, family] = [readFirewallState(sources), partyRange({ labels: [...source] })?.family];
  const frontends = listFrontends(sources).filter(
    (each) => fitsFamily(each, family) && !isLoopback(each.address),
  );
  return dports.flatMap((dport) => {
    const leadsThere = ({ targets, protocol }: Frontend): boolean =>
      targets.some(({ address, port }) => addresses.includes(address) && hasPort({ port, protocol }, dport));
    const [mildest] = frontends
      .filter(leadsThere)
      .map((frontend) => traceFirewall(state, { source, dport: toTracePort(frontend, frontend.port) }))
      .toSorted(byStrictness);
    if (mildest?.verdict !== 'denied' && mildest?.verdict !== 'audited') return [];
    return {
      ...mildest,
      reason: `the published port of ${dport.port}/${dport.protocol} is closed: ${mildest.reason}`,
    };
  });
}
