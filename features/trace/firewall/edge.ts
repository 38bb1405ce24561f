/** Adds what this host decides before container policy to a trace: block lists and the host firewall. */
import type { api } from '../../../base/core/index.ts';
import type { Frontend } from '../../../network/datapath/index.ts';
import { PROTOCOLS } from '../../../policy/index.ts';
import type { Contact } from '../../block/index.ts';
import type { TraceSources } from '../sources.ts';
import { type FirewallState, traceFirewall } from './firewall-trace.ts';
import {
  fitsFamily,
  hasPort,
  isLoopback,
  listFrontends,
  partyAddress,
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
  relay?: string | undefined;
  /** Whether the destination is on a network of the cluster, so that other hosts can relay clients to it. */
  isSpanned: boolean;
}

export function readFirewallState({ hostFirewall, datapath }: TraceSources): FirewallState {
  const { host, policy, mode } = hostFirewall;
  const { compiled, context } = datapath.enforcement;
  return { host, policy, mode, compiled, context };
}

export function withEdge(sources: TraceSources, query: EdgeQuery, result: api.TraceResult): api.TraceResult {
  const { source, destination, dports, isRouted, relay } = query;
  const isBehind = destination.join() !== 'reserved:host' && !isRouted;
  const blocks = [
    // the host with the published port has checked its lists by that port
    ...(relay === sources.config.nodeName ? [] : sourceBlocks(sources, source, dports, isBehind)),
    ...blockSteps(sources, destination, ['outgoing'], 'its replies are dropped'),
  ];
  return blocks.reduce(withStep, withHostFirewall(sources, query, result));
}

/** Returns a step if the lists of this host drop a client's packets to one of these ports, or without any to all. */
export function sourceBlocks(
  sources: TraceSources,
  source: readonly string[],
  dports: readonly api.TracePort[],
  isBehind: boolean,
): Step[] {
  const contacts = dports.map(({ port, protocol }) => ({
    port,
    protocol: PROTOCOLS[protocol][0] ?? 0,
    isBehind,
  }));
  return blockSteps(
    sources,
    source,
    contacts.length > 0 ? contacts : [{ port: 0, protocol: 0 }],
    'its packets are dropped',
  );
}

function blockSteps(
  { blockLists, config, hosts }: TraceSources,
  labels: readonly string[],
  contacts: readonly Contact[],
  effect: string,
): Step[] {
  const address = partyAddress({ labels: [...labels] });
  const entries =
    address === undefined ? [] : contacts.flatMap((contact) => blockLists.blockers(address, contact));
  if (entries.length === 0) return [];
  const lists = [...new Set(entries.map(({ list, entry }) => `${list} (${entry})`))].join(' and ');
  const where = hosts === undefined ? '' : ` of ${config.nodeName}`;
  return [
    {
      verdict: 'denied',
      reason: `${address} is on the block list ${lists}${where}: ${effect} whatever the rules say`,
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
    const leading = frontends.filter(leadsThere);
    const [mildest] = leading
      .map((frontend) => traceFirewall(state, { source, dport: toTracePort(frontend, frontend.port) }))
      .toSorted(byStrictness);
    if (mildest?.verdict !== 'denied' && mildest?.verdict !== 'audited') return [];
    if (query.isSpanned && leading.some((frontend) => isRelayed(sources, frontend)))
      return {
        verdict: 'none',
        reason: `this host closes the published port of ${dport.port}/${dport.protocol}, but other hosts relay clients too: trace the address that the client uses`,
      };
    return {
      ...mildest,
      reason: `the published port of ${dport.port}/${dport.protocol} is closed: ${mildest.reason}`,
    };
  });
}

/** Whether other hosts have this port of a service too. */
function isRelayed({ questions, floatingHolders, config }: TraceSources, frontend: Frontend): boolean {
  if (frontend.isFloating) return floatingHolders(frontend.address).some((node) => node !== config.nodeName);
  return frontend.affinitySeconds !== undefined && questions.others.length > 0;
}
