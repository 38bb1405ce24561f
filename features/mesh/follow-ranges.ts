/**
 * Reacts when `weir mesh connect` or `disconnect` adds or removes another cluster. Each cluster of a mesh has its own
 * address ranges. This file updates the routes to these ranges inside running containers, ends the open connections
 * with a disconnected ("former") cluster, and warns in `weir status` if a range overlaps a route or subnet of this
 * host.
 *
 * `meshPrefixes` (cluster/mesh-prefixes.ts) lists the ranges of this cluster (`own`) and of the others (`foreign`). It
 * keeps those of a former cluster blocked ("closed") for a while, until `closedUntil`.
 */
import { existsSync } from 'node:fs';
import {
  type api,
  cidrContains,
  parseAddress,
  parseCidr,
  type Subsystem,
  type Task,
  type TaskOptions,
} from '../../base/core/index.ts';
import { defineSubsystem } from '../../base/feature/index.ts';
import {
  type ConnectionEnd,
  establishedSockets,
  inNetworkNamespace,
  KernelError,
  selectConnections,
} from '../../base/kernel/index.ts';
import type { MeshPrefixes } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints, Runtime } from '../../network/endpoint/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  networksSubsystem,
  readySubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { laterOverlaps } from '../../network/index.ts';

const CHECK_MS = 1_000;
const MAX_RETRY_MS = 5_000;

interface Sources {
  meshPrefixes: MeshPrefixes;
  datapath: Datapath;
  endpoints: Endpoints;
  runtime: Runtime;
}

export const meshNetworksSubsystem = defineSubsystem({
  name: 'mesh networks',
  needs: [networksSubsystem, datapathSubsystem, endpointsSubsystem, runtimeSubsystem, readySubsystem],
  open: (inputs): Subsystem => {
    const { supervisor, meshPrefixes, overlapSources } = inputs;
    let tasks: Task[] = [];
    // The tasks start only when there is a range of another cluster. Later changes wake them.
    const follow = (): void => {
      if (tasks.length > 0) for (const task of tasks) task.wake();
      else if (meshPrefixes.foreign.length > 0)
        tasks = rangeTasks(inputs).map((task) => supervisor.start(task));
    };
    const status = (): api.Component | undefined => {
      if (meshPrefixes.own.length + meshPrefixes.foreign.length === 0) return undefined;
      // This finds routes and subnets that have come to overlap a mesh range since it was checked.
      const message = laterOverlaps(meshPrefixes, overlapSources()).join('; ');
      return message === '' ? undefined : { state: 'warning', message };
    };
    return {
      status: { 'mesh ranges': status },
      serve: () => {
        meshPrefixes.onChange.add(follow);
        follow();
      },
      close: async () => void (await Promise.all(tasks.map((task) => task.stop()))),
    };
  },
});

function rangeTasks(sources: Sources): TaskOptions[] {
  const { meshPrefixes, datapath, endpoints } = sources;
  const retry = { maxRetryMs: MAX_RETRY_MS };
  const close = (): void => datapath.updateNetworks();
  return [
    { ...retry, name: 'store the ranges of other clusters', run: () => meshPrefixes.save() },
    { ...retry, isVital: true, name: 'close the ranges of other clusters', run: close },
    { ...retry, name: 'route containers to other clusters', run: () => endpoints.updateMeshRoutes() },
    {
      ...retry,
      everyMs: CHECK_MS,
      name: 'end connections with a former cluster',
      run: () => (meshPrefixes.due().length > 0 ? endConnectionsToFormerRanges(sources) : undefined),
    },
  ];
}

/**
 * Ends the connections to the ranges of disconnected clusters that `meshPrefixes.due` lists. A range stays in that list
 * while the datapath has containers in it, so this runs again until they are gone.
 */
async function endConnectionsToFormerRanges({
  meshPrefixes,
  datapath,
  endpoints,
  runtime,
}: Sources): Promise<void> {
  for (const range of meshPrefixes.due()) {
    const connected = meshPrefixes.foreign.filter(({ closedUntil }) => closedUntil === undefined);
    const isFormer = formerAddresses(
      range.cidr,
      connected.map(({ cidr }) => cidr),
    );
    // As long as the cluster's containers are in the datapath, new connections can begin.
    const isUnreachable = ![...datapath.overlay.list().keys()].some(isFormer);
    const namespaces = [...endpoints.meshSandboxes()].flatMap(
      (sandbox) => runtime.namespaceOf(sandbox) ?? [],
    );
    const hasSockets = await endFormerConnections({ datapath, namespaces, isFormer });
    if (isUnreachable) meshPrefixes.noteEnded(range, hasSockets);
  }
}

// Ends the connections with a cluster that was disconnected.

export interface FormerConnections {
  datapath: Pick<Datapath, 'conntrack' | 'ipcache'>;
  /** Paths of the network namespaces of the containers on mesh networks. */
  namespaces: readonly string[];
  /** Whether an address belongs to the disconnected cluster. */
  isFormer: (address: string) => boolean;
}

/** Returns a test for the addresses of a range that no connected cluster has taken over. */
export function formerAddresses(range: string, connected: readonly string[]): (address: string) => boolean {
  const [former, others] = [parseCidr(range), connected.map(parseCidr)];
  return (address) => cidrContains(former, address) && !others.some((other) => cidrContains(other, address));
}

/**
 * Destroys the sockets in containers and those of the proxies, and removes the tracked connections. Resolves to whether TCP
 * sockets are left, as on a kernel without CONFIG_INET_DIAG_DESTROY.
 */
export async function endFormerConnections(options: FormerConnections): Promise<boolean> {
  const { datapath, namespaces, isFormer } = options;
  // Clients are found by connection tracking, because the socket of a service's client has the service's address, not that
  // of the backend.
  const clients = new Set<string>();
  for await (const { source, destination } of datapath.conntrack.flows())
    if (isFormer(destination.address)) clients.add(addressAndPort(source));
  const { services } = datapath.ipcache;
  const shouldEnd = (local: ConnectionEnd, remote: ConnectionEnd): boolean =>
    isFormer(endAddress(remote)) || (services.has(endAddress(remote)) && clients.has(addressAndPort(local)));
  const end = (): boolean => {
    for (const transport of ['tcp', 'udp'] as const) selectConnections(shouldEnd, transport);
    return establishedSockets(() => true).some(({ remote }) => isFormer(endAddress(remote)));
  };
  const hasSocketsLeft = [end(), ...namespaces.map((path) => runInNamespace(path, end))];
  await datapath.conntrack.sweep(isFormer);
  return hasSocketsLeft.includes(true);
}

/** Runs `end` in a container's network namespace. Returns its result, or false if the namespace is gone. */
function runInNamespace(namespace: string, end: () => boolean): boolean {
  try {
    return inNetworkNamespace(namespace, end);
  } catch (error) {
    // the container has stopped
    if (!existsSync(namespace) || (error instanceof KernelError && error.errno === 'EINVAL')) return false;
    throw error;
  }
}

/** Returns the address of one end of a connection. An IPv6 socket shows an IPv4 peer as ::ffff:10.0.0.1. */
function endAddress({ address }: ConnectionEnd): string {
  return parseAddress(address.replace(/^::ffff:(?=.*\.)/, ''));
}

function addressAndPort(end: ConnectionEnd): string {
  return `${endAddress(end)} ${end.port}`;
}
