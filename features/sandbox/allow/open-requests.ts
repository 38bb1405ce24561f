/**
 * Ends the downloads and streams that a container may no longer have, after the user has taken back an "allow": an
 * egress entry that `weir allow` has added to a running container.
 *
 * Without this file they would continue. weir's L7 proxy checks only new handshakes and requests, and the eBPF datapath
 * checks only addresses, which several names can share. So this file records the latest requests on each proxied
 * connection of a container with allows. After a removal, it evaluates ("traces") these requests against the current
 * rules, and closes the connections that are denied now, or whose requests are unknown.
 *
 * For example, a.example.com and b.example.com have the same address, and the allow for the first is removed during a
 * download. That download is ended, and connections to b.example.com stay open.
 *
 * `endDenied` does that after an allow is removed. `endRefused` is for the opposite case, after an allow is added: it
 * closes old connections on which the client's retry would still get a 403, because the new allow does not reach them.
 */
import { type api, UserError } from '../../../base/core/index.ts';
import {
  type ConnectionEnd as End,
  inNetworkNamespace,
  selectConnections,
} from '../../../base/kernel/index.ts';
import type { Runtime } from '../../../network/endpoint/index.ts';
import { cachedForBatch } from '../../../observe/index.ts';
import { mayCover, operationWords } from '../../../policy/index.ts';
import type { RequestRecord, Requests } from '../../l7/index.ts';
import type { AllowRecord } from './allow-table.ts';
import type { Trace } from './checks.ts';
import { type ContainerEndpoints, ownersIn } from './running-container.ts';

const MAX_CONNECTIONS = 10_000;
/** The limit of requests that are remembered for one HTTP/2 connection. Any of them may still be in progress. */
const MAX_REQUESTS = 32;

export interface Sources {
  /** `path` is the network namespace of the L7 proxy. */
  redirect: { readonly path: string | undefined };
  /** The addresses that DNS has answered for allowed names. */
  learnedNames: { list(): readonly { address: string; name: string }[] };
  endpoints: ContainerEndpoints;
  runtime: Pick<Runtime, 'namespaceOf'>;
  requests: Pick<Requests, 'onRequest'>;
  trace: Trace;
  /** Ends connections in a namespace. By default, it does so through the kernel. */
  endConnections?: typeof endConnectionsIn;
}

/** Visits the TCP connections of a network namespace, and ends those for which `shouldEnd` says so. */
function endConnectionsIn(namespace: string, shouldEnd: (local: End, remote: End) => boolean): void {
  inNetworkNamespace(namespace, () => selectConnections(shouldEnd));
}

/**
 * The requests that may be in progress on a connection. Empty means that none depends on an allow. Undefined means that
 * they are not known, so `endDenied` ends the connection to be safe.
 */
type Activity = readonly RequestRecord[] | undefined;

function endKey(client: End, server: End): string {
  return `${client.address} ${client.port} ${server.address} ${server.port}`;
}

/** Sets a key as the newest one, and evicts the oldest if the map is full. */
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
  const { method, path, host, body } = request;
  const operations = body && 'operations' in body ? operationWords(body.operations) : '';
  return {
    method,
    path,
    host,
    ...(operations !== '' && { operations }),
    ...(serverName !== undefined && { serverName }),
  };
}

export class OpenRequests {
  readonly #parts: Sources;
  /** The activity of each connection of a container with allows. */
  readonly #activities = new Map<string, Activity>();
  /** The connections of any container that are idle after a 403. */
  readonly #idleAfterDenial = new Map<string, true>();

  constructor(parts: Sources, hasAllows: (address: string) => boolean) {
    this.#parts = parts;
    const isWatched = cachedForBatch(hasAllows);
    parts.requests.onRequest.add((record) => {
      const { client, server, verdict } = record;
      if (verdict === 'denied' && !isMultiplexed(record))
        remember(this.#idleAfterDenial, endKey(client, server), true);
      else if (this.#idleAfterDenial.size > 0) this.#idleAfterDenial.delete(endKey(client, server));
      if (isWatched(client.address)) this.#recordRequest(record);
    });
  }

  /** Records the open connections as independent of any allow. Call it before the container's first allow. */
  noteExisting(container: AllowRecord): void {
    // `#endWhere` only visits the connections here: the callback returns false, so none is ended.
    this.#endWhere(container, (key) => (remember(this.#activities, key, []), false));
  }

  /** Ends the connections that only the removed entries have allowed, or may have. */
  endDenied(container: AllowRecord, removed: readonly string[]): void {
    const covers = this.#coverageCheck(removed);
    this.#endWhere(container, (key, server) => {
      if (!covers(server.address)) return false;
      return this.#activities.get(key)?.some((record) => this.#isDenied(container, record)) ?? true;
    });
  }

  /**
   * Makes a new allow work for a client that retries on a kept-alive connection. Call it only for a container that
   * shared its L7 rules with another one, such as a replica, when it got its first allow (`keepsFormer`).
   *
   * The proxy checks each request against the rule set that the connection got when it was opened. weir cannot add an
   * allow to a shared set, because the other container would get the allow too. So the container gets its own set, but
   * only for new connections. Its older connections stay with the shared set.
   *
   * For example, one of two replicas gets a 403 for `POST /orders`, and the user allows that request. The client would
   * retry on the same connection, and get another 403. So this closes the connections to the added destinations that
   * are idle after a 403, and the retry opens a new one. Other connections to them may be in use and stay open. If
   * there are any, it returns a warning.
   */
  endRefused(container: AllowRecord, added: readonly string[]): string[] {
    const covers = this.#coverageCheck(added);
    let isOpen = false;
    this.#endWhere(container, (key, server) => {
      if (!covers(server.address)) return false;
      isOpen ||= !this.#idleAfterDenial.has(key);
      return this.#idleAfterDenial.has(key);
    });
    return isOpen
      ? [
          'connections from before the first allow keep their rules on requests, because another container has the same rules',
        ]
      : [];
  }

  /**
   * Records a request for its connection. On HTTP/1 it replaces the earlier one, which has finished. A denied request is
   * not in progress, and is not kept.
   */
  #recordRequest(record: RequestRecord): void {
    // A record of the kind `tls` that is allowed and has a `reason` means that the client sent something other than TLS
    // to a port with TLS rules. There is no server name to trace, so it is skipped.
    if (record.request.kind === 'tls' && record.verdict === 'allowed' && record.reason !== undefined) return;
    const key = endKey(record.client, record.server);
    const isKnown = this.#activities.has(key);
    const earlier = isKnown && isMultiplexed(record) ? this.#activities.get(key) : [];
    const text = JSON.stringify(record.request);
    const others = earlier?.filter(({ request }) => JSON.stringify(request) !== text);
    const all = record.verdict === 'denied' ? others : others && [...others, record];
    remember(this.#activities, key, (all?.length ?? 0) > MAX_REQUESTS ? undefined : all);
  }

  /**
   * Returns a test of whether one of the entries may allow connections to an address. An address without a known DNS
   * name passes the test.
   */
  #coverageCheck(items: readonly string[]): (address: string) => boolean {
    const learned = this.#parts.learnedNames.list();
    return cachedForBatch((address: string) => {
      const names = learned.flatMap((each) => (each.address === address ? each.name : []));
      return names.length === 0 || items.some((item) => mayCover(item, names));
    });
  }

  #isDenied({ containerId }: AllowRecord, record: RequestRecord): boolean {
    const request = toTracedRequest(record);
    if (request === undefined) return false; // The proxy checks each Kafka request itself.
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

  /**
   * Ends the container's proxied connections that `shouldEnd` selects. It ends both the proxy's socket and the
   * container's own, because the datapath may drop the proxy's reset. `sandbox` is the container's network namespace.
   */
  #endWhere({ sandbox }: AllowRecord, shouldEnd: (key: string, server: End) => boolean): void {
    const { redirect, runtime, endConnections = endConnectionsIn } = this.#parts;
    const [proxy, containerNamespace] = [redirect.path, runtime.namespaceOf(sandbox)];
    if (proxy === undefined) return;
    const addresses = new Set(ownersIn(this.#parts, sandbox).flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]));
    const open: [client: End, server: End][] = [];
    // The first pass only lists the container's connections. In the proxy's namespace, the local end is the server's.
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
    if (containerNamespace !== undefined)
      endConnections(containerNamespace, (client, server) => ended.has(endKey(client, server)));
  }
}
