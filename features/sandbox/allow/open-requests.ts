/**
 * Ends connections through the proxy after a change of allows. The proxy checks only new handshakes and requests, and the
 * datapath only addresses, which sites share. So a stream of a removed allow would go on beside the allowed ones.
 */
import { type api, UserError } from '../../../base/core/index.ts';
import {
  type ConnectionEnd as End,
  inNetworkNamespace,
  selectConnections,
} from '../../../base/kernel/index.ts';
import type { Runtime } from '../../../network/endpoint/index.ts';
import { cachedForBatch } from '../../../observe/index.ts';
import { mayCover } from '../../../policy/index.ts';
import type { RequestRecord, Requests } from '../../l7/index.ts';
import type { AllowRecord } from './allow-table.ts';
import type { Trace } from './checks.ts';
import { type ContainerEndpoints, ownersIn } from './running-container.ts';

const MAX_CONNECTIONS = 10_000;
/** Of one HTTP/2 connection, any of which may still be in progress. */
const MAX_REQUESTS = 32;

export interface Sources {
  datapath: { redirect: { readonly path: string | undefined } };
  learnedNames: { list(): readonly { address: string; name: string }[] };
  endpoints: ContainerEndpoints;
  runtime: Pick<Runtime, 'namespaceOf'>;
  requests: Pick<Requests, 'onRequest'>;
  trace: Trace;
  /** Default: those of the kernel. */
  endConnections?: typeof endConnectionsIn;
}

/** Visits the TCP connections of a network namespace, and ends those for which `shouldEnd` says so. */
function endConnectionsIn(namespace: string, shouldEnd: (local: End, remote: End) => boolean): void {
  inNetworkNamespace(namespace, () => selectConnections(shouldEnd));
}

/** What a connection may be busy with. Undefined if that is not known. */
type Activity = readonly RequestRecord[] | undefined;

function endKey(client: End, server: End): string {
  return `${client.address} ${client.port} ${server.address} ${server.port}`;
}

function remember<T>(map: Map<string, T>, key: string, value: T): void {
  map.delete(key);
  if (map.set(key, value).size > MAX_CONNECTIONS) map.delete(map.keys().next().value!);
}

function isMultiplexed({ protocol }: RequestRecord): boolean {
  return protocol === 'HTTP/2' || protocol === 'gRPC';
}

function toTracedRequest({ request, serverName }: RequestRecord): api.TracedRequest | undefined {
  if (request.kind === 'kafka') return undefined;
  if (request.kind === 'tls') return { serverName: request.serverName };
  const { method, path, host } = request;
  return { method, path, host, ...(serverName !== undefined && { serverName }) };
}

export class OpenRequests {
  readonly #parts: Sources;
  /** By connection of a container with allows. */
  readonly #activities = new Map<string, Activity>();
  /** The connections of any container that are idle after a 403. */
  readonly #refused = new Map<string, true>();

  constructor(parts: Sources, hasAllows: (address: string) => boolean) {
    this.#parts = parts;
    const isWatched = cachedForBatch(hasAllows);
    parts.requests.onRequest.add((record) => {
      const { client, server, verdict } = record;
      if (verdict === 'denied' && !isMultiplexed(record))
        remember(this.#refused, endKey(client, server), true);
      else if (this.#refused.size > 0) this.#refused.delete(endKey(client, server));
      if (isWatched(client.address)) this.#note(record);
    });
  }

  /** Call it before the first allow. The connections that are open then owe nothing to one. */
  noteExisting(container: AllowRecord): void {
    this.#endWhere(container, (key) => (remember(this.#activities, key, []), false));
  }

  /** Ends the connections that only the removed items have allowed, or may have. */
  endDenied(container: AllowRecord, removed: readonly string[]): void {
    const covers = this.#coverageCheck(removed);
    this.#endWhere(container, (key, server) => {
      if (!covers(server.address)) return false;
      return this.#activities.get(key)?.some((record) => this.#isDenied(container, record)) ?? true;
    });
  }

  /**
   * For a container whose older connections keep their rules: ends those on which the client would repeat a denied
   * request. Returns a warning if other connections to the added sites are open.
   */
  endRefused(container: AllowRecord, added: readonly string[]): string[] {
    const covers = this.#coverageCheck(added);
    let isOpen = false;
    this.#endWhere(container, (key, server) => {
      if (!covers(server.address)) return false;
      isOpen ||= !this.#refused.has(key);
      return this.#refused.has(key);
    });
    return isOpen
      ? [
          'connections from before the first allow keep their rules on requests, which another container shares',
        ]
      : [];
  }

  #note(record: RequestRecord): void {
    const key = endKey(record.client, record.server);
    const isKnown = this.#activities.has(key);
    const earlier = isKnown && isMultiplexed(record) ? this.#activities.get(key) : [];
    const text = JSON.stringify(record.request);
    const others = earlier?.filter(({ request }) => JSON.stringify(request) !== text);
    const all = record.verdict === 'denied' ? others : others && [...others, record];
    remember(this.#activities, key, (all?.length ?? 0) > MAX_REQUESTS ? undefined : all);
  }

  /** Returns a test of whether one of the items may allow connections to an address. */
  #coverageCheck(items: readonly string[]): (address: string) => boolean {
    const learned = this.#parts.learnedNames.list();
    return cachedForBatch((address: string) => {
      const names = learned.flatMap((each) => (each.address === address ? each.name : []));
      return names.length === 0 || items.some((item) => mayCover(item, names));
    });
  }

  #isDenied({ containerId }: AllowRecord, record: RequestRecord): boolean {
    const request = toTracedRequest(record);
    if (request === undefined) return false; // the proxy checks each request of Kafka
    const { address, port } = record.server;
    try {
      const ends = { source: { endpoint: `container-id:${containerId}` }, destination: { address } };
      return (
        this.#parts.trace({ ...ends, dports: [{ port, protocol: 'TCP' }], request }).verdict === 'denied'
      );
    } catch (error) {
      if (error instanceof UserError) return true;
      throw error;
    }
  }

  /** Also ends the container's own socket, because the datapath may drop the proxy's reset. */
  #endWhere({ sandbox }: AllowRecord, shouldEnd: (key: string, server: End) => boolean): void {
    const { datapath, runtime, endConnections = endConnectionsIn } = this.#parts;
    const [proxy, own] = [datapath.redirect.path, runtime.namespaceOf(sandbox)];
    if (proxy === undefined) return;
    const addresses = new Set(ownersIn(this.#parts, sandbox).flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]));
    const open: [client: End, server: End][] = [];
    endConnections(
      proxy,
      (server, client) => (addresses.has(client.address) && open.push([client, server]), false),
    );
    const ended = new Set(
      open.flatMap(([client, server]) =>
        shouldEnd(endKey(client, server), server) ? endKey(client, server) : [],
      ),
    );
    if (ended.size === 0) return;
    endConnections(proxy, (server, client) => ended.has(endKey(client, server)));
    if (own !== undefined) endConnections(own, (client, server) => ended.has(endKey(client, server)));
  }
}
