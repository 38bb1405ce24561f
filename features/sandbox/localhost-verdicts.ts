/**
 * Decides on the connections to the ports of `weir.localhost` (localhost.ts). They bypass the datapath, so the agent
 * traces each one itself. It leads those with HTTP rules through the proxy, and publishes the flow of the others.
 */
import { type api, TCP } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { Datapath, Endpoint } from '../../network/datapath/index.ts';
import type { Monitor } from '../../observe/index.ts';
import { loopbackSlot } from '../l7/index.ts';
import { refusedEvent, relayedEvent } from '../names/index.ts';
import { traceLocalhostPort, type TraceSources } from '../trace/index.ts';
import { mayRelay, type Route } from './localhost.ts';

type Sources = TraceSources & {
  config: { policyLabels: string };
  datapath: Datapath;
  monitor: Pick<Monitor, 'publish'>;
};

/** Returns the route that the rules of a container give its connections to a port; undefined to refuse them. */
export function findRoute(sources: Sources, containerId: string, port: number): Route | undefined {
  const traced = sources.config.policyLabels === 'on' ? trace(sources, containerId, port) : undefined;
  if (traced === undefined || traced.verdict === 'denied') return undefined;
  if (mayRelay(traced)) return 'direct';
  const { owner, addresses: [address] = [] } = findEndpoint(sources, containerId) ?? {};
  const slot = owner && loopbackSlot(sources.datapath, owner, port);
  return slot === undefined || address === undefined ? undefined : { slot, address };
}

export interface Connection {
  containerId: string;
  clientPort: number;
  port: number;
}

/** Publishes the flow of a connection that the agent has relayed, or with `describe` that of another one. */
export function publishFlow(
  sources: Sources,
  { containerId, clientPort, port }: Connection,
  describe = relayedEvent,
): void {
  const endpoint = findEndpoint(sources, containerId);
  if (endpoint === undefined) return;
  const client = { address: endpoint.addresses[0] ?? '', port: clientPort, protocol: TCP, endpoint };
  const event = describe({ client, server: { address: '127.0.0.1', port, identity: RESERVED.host } });
  sources.monitor.publish({ ...event, revision: sources.policy.revision });
}

/** Publishes the flow of a refused connection, if rules have denied it. */
export function publishRefusal(sources: Sources, connection: Connection): void {
  const traced = trace(sources, connection.containerId, connection.port);
  if (traced?.verdict === 'denied') publishFlow(sources, connection, (ends) => refusedEvent(ends, traced));
}

function findEndpoint({ datapath }: { datapath: Datapath }, containerId: string): Endpoint | undefined {
  return datapath.endpoints.list().find(({ owner }) => owner?.containerId === containerId);
}

function trace(sources: Sources, containerId: string, port: number): api.TraceResult | undefined {
  try {
    return traceLocalhostPort(sources, { endpoint: `container-id:${containerId}` }, port);
  } catch {
    return undefined; // The container has ended.
  }
}
