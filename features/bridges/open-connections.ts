/**
 * Adds the connections that are older than the programs on a container's port. Their packets do not show which end has
 * opened them, so a rule for that direction alone would cut them off, and `weir protect` would not learn them. A pool of
 * database connections, for example, may stay open and idle for weeks.
 *
 * netfilter knows the direction of those that pass the host. For those within a bridge, the server is the end that listens
 * on its port.
 *
 * The programs reset such a connection to the outside if the rules deny it (`ct_is_unresolved` in bpf/lib/policy/verdict.h).
 */
import { isLoopbackServer, TCP } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import {
  type AddressAndPort,
  establishedSockets,
  inNetworkNamespace,
  listeningSockets,
  openTrackedConnections,
} from '../../base/kernel/index.ts';
import { CtFlag } from '../../bpf/index.ts';
import type { Datapath, Endpoint, Traffic } from '../../network/datapath/index.ts';
import type { Endpoints, Runtime } from '../../network/endpoint/index.ts';
import { isOutside } from '../../policy/index.ts';

const ICMP_PROTOCOLS = new Set([1, 58]);

export interface ConnectionSources {
  datapath: Datapath;
  traffic: Traffic;
  endpoints: Endpoints;
  runtime: Runtime;
}

/** A connection as it is at a port. */
interface Open {
  protocol: number;
  source: AddressAndPort;
  destination: AddressAndPort;
  /** Whether NAT has changed it on its way to this port. */
  isTranslated?: boolean;
}

interface End {
  identity: number;
  /** The number of an endpoint on a bridge, or 0. */
  endpoint: number;
}

const HIDDEN: End = { identity: RESERVED.world, endpoint: 0 };

/** Adds the open connections of these endpoints to the connection table and to the history. */
export function addOpenConnections(sources: ConnectionSources, added: readonly Endpoint[]): void {
  for (const open of openAt(sources, added)) add(sources, open);
}

/** Returns the same key for both directions. */
function connectionKey({ protocol, source, destination }: Open): string {
  const ends = [source, destination].map(({ address, port }) => `${address} ${port}`);
  return [protocol, ...ends.toSorted()].join();
}

function* openAt(sources: ConnectionSources, endpoints: readonly Endpoint[]): Generator<Open> {
  const addresses = new Set(endpoints.flatMap((endpoint) => endpoint.addresses));
  if (addresses.size === 0) return;
  const sandboxes = new Set([...addresses].flatMap((address) => sources.endpoints.sandboxOf(address) ?? []));
  const ofSockets = [...sandboxes].flatMap((sandbox) =>
    socketsIn(sources.runtime.namespaceOf(sandbox), addresses),
  );
  const seen = new Set<string>();
  for (const open of [...ofNetfilter(addresses), ...ofSockets]) {
    const key = connectionKey(open);
    if (!seen.has(key)) yield open;
    seen.add(key);
  }
}

/** The client's port has a connection before NAT, and the server's after it. */
function ofNetfilter(addresses: ReadonlySet<string>): Open[] {
  return openTrackedConnections()
    .filter(({ protocol }) => !ICMP_PROTOCOLS.has(protocol))
    .flatMap(({ protocol, source, destination, newSource = source, newDestination = destination }) => [
      ...(addresses.has(source.address) ? [{ protocol, source, destination }] : []),
      ...(addresses.has(newDestination.address)
        ? [
            {
              protocol,
              source: newSource,
              destination: newDestination,
              isTranslated: newDestination !== destination,
            },
          ]
        : []),
    ]);
}

function socketsIn(namespace: string | undefined, addresses: ReadonlySet<string>): Open[] {
  const list = (): Open[] => {
    const own = establishedSockets(() => true).filter(({ local }) => addresses.has(local.address));
    const served = new Set(own.length === 0 ? [] : listeningSockets('tcp').map(({ local }) => local.port));
    return own.map(({ local, remote }) => {
      const [source, destination] = served.has(local.port) ? [remote, local] : [local, remote];
      return { protocol: TCP, source, destination };
    });
  };
  return inContainer(namespace, list) ?? [];
}

function inContainer<T>(namespace: string | undefined, run: () => T): T | undefined {
  try {
    return namespace === undefined ? undefined : inNetworkNamespace(namespace, run);
  } catch {
    return undefined; // The container has ended, or is still starting.
  }
}

function endAt({ endpoints, object }: Datapath, address: string): End {
  const { owner, endpointId = 0, isBridged } = endpoints.withAddress(address) ?? {};
  const { identity } = owner ?? object.maps.ipcache.get({ prefixLength: 128, address }) ?? HIDDEN;
  return { identity, endpoint: isBridged ? endpointId : 0 };
}

/** Returns the client as the programs see it (bpf/lib/bridge/published.h). */
function clientOf(datapath: Datapath, { protocol, source, destination, isTranslated }: Open): End {
  const client = endAt(datapath, source.address);
  if (client.endpoint !== 0) return isTranslated === true ? HIDDEN : client;
  if (datapath.endpoints.hasAddress(source.address)) return HIDDEN;
  const frontend = datapath.object.maps.published.get({ ...destination, protocol });
  return client.identity === RESERVED.host && frontend && !isLoopbackServer(frontend.address)
    ? HIDDEN
    : client;
}

function add({ datapath, traffic }: ConnectionSources, open: Open): void {
  const [client, server] = [clientOf(datapath, open), endAt(datapath, open.destination.address)];
  const ends = {
    sourceIdentity: client.identity,
    sourceEndpoint: client.endpoint,
    destinationIdentity: server.identity,
    destinationEndpoint: server.endpoint,
  };
  if (!datapath.conntrack.addBridged(open, { ...ends, flags: client === HIDDEN ? CtFlag.CT_HIDDEN : 0 }))
    return;
  traffic.add({
    ...ends,
    source: isOutside(client.identity) ? '' : open.source.address,
    destination: open.destination.address,
    destinationPort: open.destination.port,
    protocol: open.protocol,
    isAudited: false,
    opened: 1,
    accepted: 1,
    refused: 0,
    sent: 0,
    received: 0,
  });
}
