/**
 * `weir allow web cache:6379` changes only the egress of `web`. This file finds the running containers that such an entry
 * names, on all hosts, and warns of each that still cannot be reached, with the advice of `weir policy trace`.
 */
import { type api, HostError, UserError } from '../../../base/core/index.ts';
import { exampleOfItem, labelValues, parseItem, Selector, STACK_LABEL } from '../../../policy/index.ts';
import type { ParsedTrace } from '../../trace/index.ts';

export interface Sources {
  /** Resolves to the endpoints of all hosts. */
  allEndpoints(): Promise<api.ClusterEndpoints>;
  /** Traces a connection on the hosts of both ends. */
  traceInCluster(query: ParsedTrace): Promise<Pick<api.TraceResult, 'verdict' | 'reason' | 'advice'>>;
}

export function namesContainers(entry: string): boolean {
  return parseItem(entry).endpoints !== undefined;
}

/** Returns the warnings for the entries that a container has just got. None of them may be a preset. */
export async function serverWarnings(
  parts: Sources,
  containerId: string,
  entries: readonly string[],
): Promise<string[]> {
  const named = entries.filter(namesContainers);
  if (named.length === 0) return [];
  const { endpoints, unavailable } = await parts.allEndpoints();
  const client = endpoints.find((each) => each.containerId === containerId);
  if (client === undefined) return [];
  const warnings = await Promise.all(
    named.flatMap((entry) =>
      findServers(entry, client, endpoints).map((server) => checkServer(parts, entry, client, server)),
    ),
  );
  const unchecked = unavailable.map(
    ({ node, reason }) => `containers of host ${node} may still deny it; it cannot be asked: ${reason}`,
  );
  return [...warnings.flat(), ...unchecked];
}

/**
 * Returns one container of each host and identity that an entry selects. If some share a network with the client, the
 * others only have the same name, as the `db` of another project has.
 */
function findServers(
  entry: string,
  client: api.Endpoint,
  endpoints: readonly api.Endpoint[],
): api.Endpoint[] {
  const { labels } = client.identity;
  const selectors = (parseItem(entry, labelValues(labels, STACK_LABEL)[0]).endpoints ?? []).map(
    (each) => new Selector(each),
  );
  const selected = endpoints.filter(({ identity, containerName, containerId }) => {
    // An identity has the name of its container only if a rule of its host uses that name.
    const all = [...identity.labels, `weir:name=${containerName}`];
    return containerId !== client.containerId && selectors.some((each) => each.matchesLabels(all));
  });
  const near = selected.filter(({ network }) => labels.includes(`weir:network=${network}`));
  const servers = near.length > 0 ? near : selected;
  return [...new Map(servers.map((each) => [`${each.node} ${each.identity.id}`, each])).values()];
}

async function checkServer(
  parts: Sources,
  entry: string,
  client: api.Endpoint,
  server: api.Endpoint,
): Promise<string[]> {
  const { port, request } = exampleOfItem(entry);
  const target = `${server.containerName} on ${port.port}/${port.protocol}`;
  try {
    const {
      verdict,
      reason,
      advice = [],
    } = await parts.traceInCluster({
      source: { endpoint: `container-id:${client.containerId}` },
      destination: { endpoint: `container-id:${server.containerId}` },
      dports: [port],
      wantsAdvice: true,
      ...(request && { request }),
    });
    if (verdict !== 'denied') return [];
    return [[`${client.containerName} still cannot reach ${target}: ${reason}`, ...advice].join('. ')];
  } catch (error) {
    if (error instanceof UserError) return []; // The server has ended, or no network leads to its host.
    if (error instanceof HostError) return [`${target} may still deny it: ${error.message}`];
    throw error;
  }
}
