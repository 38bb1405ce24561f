/**
 * Runs `weir policy trace` for a connection to a port of this host. If the port is published, the verdict combines the
 * block lists and the host firewall on that port with the policy of the containers behind it.
 */
import { type api, ipFamily } from '../../../base/core/index.ts';
import { strictness } from '../cluster/merge.ts';
import { traceContainers } from '../cluster/trace-policy.ts';
import { labelsOfParty } from '../host/party.ts';
import { traceHere } from '../host/trace-here.ts';
import { type Trace, withReason } from '../result.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { traceBridgedPort } from './bridge-ports.ts';
import { readFirewallState, sourceBlocks } from './edge.ts';
import { traceFirewall } from './firewall-trace.ts';
import {
  fitsFamily,
  hasPort,
  type HostFrontend,
  isLoopback,
  isWildcard,
  listFrontends,
  partyAddress,
  partyRange,
  toTracePort,
} from './host-ports.ts';
import { withFirewall, withStep } from './steps.ts';

/** The most backends that are traced for one port. */
const MAX_TARGETS = 16;
const ECHO_REQUESTS = new Set(['8 ICMP', '128 ICMPv6']);

export interface PortQuery extends ParsedTrace {
  /**
   * Whether the source is this host or one of its containers. The host firewall does not apply when these connect to a
   * published port.
   */
  isInside: boolean;
}

export const strictestResult = (results: readonly Trace[]): Trace =>
  results.toSorted((a, b) => strictness(b) - strictness(a))[0]!;

export function isFloating({ datapath }: TraceSources, destination: api.TraceParty): boolean {
  return datapath.ipcache.sources.floating.includes(partyAddress(destination) ?? '');
}

/**
 * Returns the published ports that a connection reaches. A port that is bound to one address takes precedence over the
 * same port on all addresses.
 */
function frontendsAt(sources: TraceSources, query: PortQuery, dport: api.TracePort): HostFrontend[] {
  const address = partyAddress(query.destination);
  const family = address === undefined ? partyRange(query.source)?.family : ipFamily(address);
  const all = listFrontends(sources).filter((each) => hasPort(each, dport) && fitsFamily(each, family));
  const exact = all.filter((each) => each.address === address);
  if (exact.length > 0 || isFloating(sources, query.destination)) return exact;
  const wildcards = all.filter((each) => isWildcard(each.address));
  if (wildcards.length > 0 || address !== undefined) return wildcards;
  return all.filter((each) => !isLoopback(each.address) && each.isFloating !== true);
}

/** Traces each port of the query, and returns the strictest result. Rejects with the same errors as `tracePolicy`. */
export async function tracePort(sources: TraceSources, query: PortQuery): Promise<Trace> {
  const isOrdinaryHostPort =
    !isFloating(sources, query.destination) &&
    query.dports.every((dport) => frontendsAt(sources, query, dport).length === 0);
  const dependsOnProtocol =
    sources.hostFirewall.policy.isEnforced && query.dports.some(({ protocol }) => protocol === 'ANY');
  // One trace suffices unless a port is published, or the firewall may treat the protocols of ANY differently.
  if (isOrdinaryHostPort && !dependsOnProtocol) return traceContainers(sources, query);
  if (query.dports.length === 0) return traceUnpublished(sources, query);
  const results: Trace[] = [];
  for (const dport of query.dports) results.push(await traceOne(sources, query, dport));
  return strictestResult(results);
}

/**
 * Traces one port. For the protocol ANY, it returns the most permissive result: among the protocols for which the port is
 * published, or among all if it is not published.
 */
async function traceOne(sources: TraceSources, query: PortQuery, dport: api.TracePort): Promise<Trace> {
  const frontends = frontendsAt(sources, query, dport);
  const results: Trace[] = [];
  for (const frontend of frontends) results.push(await tracePublished(sources, query, frontend));
  const triesAllProtocols = dport.protocol === 'ANY' && query.request === undefined;
  const protocols = triesAllProtocols ? (['TCP', 'UDP', 'SCTP'] as const) : [dport.protocol];
  for (const protocol of frontends.length === 0 ? protocols : [])
    results.push(await traceUnpublished(sources, { ...query, dports: [{ ...dport, protocol }] }));
  return results.toSorted((a, b) => strictness(a) - strictness(b))[0]!;
}

async function traceUnpublished(sources: TraceSources, query: PortQuery): Promise<Trace> {
  const result = await traceContainers(sources, query);
  if (!isFloating(sources, query.destination)) return result;
  const isPing = query.dports.some(({ port, protocol }) => ECHO_REQUESTS.has(`${port} ${protocol}`));
  const reason = `${partyAddress(query.destination)} is a floating address, which answers only ping and its published ports`;
  const traced = withStep(result, { verdict: isPing ? 'none' : 'denied', reason });
  return isPing ? traced : { ...traced, ingress: 'denied' };
}

/** Traces a published port: the policy of its backends and, for an outside client, the block lists and the host firewall. */
async function tracePublished(
  sources: TraceSources,
  query: PortQuery,
  frontend: HostFrontend,
): Promise<Trace> {
  const dport = toTracePort(frontend, frontend.port);
  const place = frontend.isFloating ? `the floating address ${frontend.address}` : 'the host';
  const title = `${dport.port}/${dport.protocol} of ${place} is a published port`;
  const result = await traceTargets(sources, query, frontend);
  if (result === undefined) {
    // Without a backend there is nothing to trace. The host's trace to itself only supplies a result to put the denial in.
    const toHost = traceHere(sources, {
      source: { labels: ['reserved:host'] },
      destination: query.destination,
      dports: [dport],
    });
    return {
      ...withStep(
        { ...toHost, policyReason: '' },
        {
          verdict: 'denied',
          reason: `${title} without a backend${ipFamily(frontend.address) === 6 ? ' for IPv6' : ''}`,
        },
      ),
      ingress: 'denied',
    };
  }
  const source = query.isInside ? [] : labelsOfParty(sources, query.source, []);
  const listed = sourceBlocks(sources, source, [dport], false).reduce(withStep, result);
  if (frontend.isOfDocker && query.isInside)
    return withReason(result, `${title} of Docker; ${result.reason}`);
  if (query.isInside || !sources.hostFirewall.policy.isEnforced)
    return withStep(listed, {
      verdict: 'none',
      reason: `${title}, on which only the policy of containers decides`,
    });
  const step = traceFirewall(readFirewallState(sources), {
    source,
    dport,
    isMasqueraded: query.isMasqueraded,
  });
  return withStep(withFirewall(listed, [step], sources.config.nodeName), { verdict: 'none', reason: title });
}

/** Returns the strictest result for the backends of a published port, or undefined if it has none. */
async function traceTargets(
  sources: TraceSources,
  query: PortQuery,
  frontend: HostFrontend,
): Promise<Trace | undefined> {
  const results: Trace[] = [];
  for (const target of frontend.targets.slice(0, MAX_TARGETS)) {
    const { address, port } = target;
    // docker-proxy relays the clients of the other address family.
    const isHidden = frontend.isOfDocker && ipFamily(frontend.address) !== ipFamily(address);
    const toTarget = {
      ...query,
      destination: { address },
      dports: [{ ...toTracePort(frontend, port), frontend: { kind: 'host' as const, port: frontend.port } }],
      isPublished: true,
      relay: sources.config.nodeName,
      ...(isHidden && { client: 'hidden' as const }),
    };
    const containerName = sources.endpoints
      .list()
      .find(({ ipv4, ipv6 }) => ipv4 === address || ipv6 === address)?.containerName;
    const bridged = query.isInside ? await traceBridgedPort(sources, query, frontend, target) : undefined;
    results.push({
      ...(containerName && { destination: { containerName } }),
      ...(bridged ?? (await traceContainers(sources, toTarget))),
    });
  }
  return results.length === 0 ? undefined : strictestResult(results);
}
