/**
 * The agent's side of `weir mesh init`, `token`, `connect`, `disconnect` and `status`. These commands connect separate
 * weir clusters to a mesh, so that their containers reach each other. Each cluster gets a name and an address range
 * (`init`), one prints a token, and the other connects with it. A "peer" is a connected cluster.
 *
 * The commands work on any host of a cluster: they change the cluster's etcd (registry.ts), and every host then follows
 * that change (mesh.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, HostError, UserError } from '../../base/core/index.ts';
import type { MeshMember, Questions } from '../../cluster/index.ts';
import { checkHosts } from './admission.ts';
import { connect, type ConnectOptions } from './connect.ts';
import { isSameMember, parseAddresses, parseMember, parseName } from './member.ts';
import type { PeerState } from './peer-view.ts';
import type { Registered } from './registry.ts';
import { decodeToken, encodeToken } from './token.ts';

const LOCK_WAIT_MS = 20_000;
const POLL_MS = 50;

/** This host's part in the mesh. */
export interface RunningMesh {
  states(): PeerState[];
  /** Requests that the named cluster removes this one. Resolves to whether it has. */
  farewell(peer: string): Promise<boolean>;
}

export interface CommandsOptions extends ConnectOptions {
  /** Returns the running mesh, or undefined if this host does not know a mesh name of its cluster yet. */
  started: () => Promise<RunningMesh | undefined>;
  /** Returns the names of the cluster's mesh networks. */
  meshNetworks: () => Promise<string[]>;
  /** How long `connect` waits until all hosts are reachable. */
  connectWaitMs: number;
}

/**
 * @error MESH_NOT_FOUND The command needs a name for this cluster in a [mesh](mesh.md), and the cluster has none. Run
 * `weir mesh init NAME --cidr RANGE` first.
 */
function requireSelf({ self }: Registered): MeshMember {
  if (self !== undefined) return { name: self.name, cidr: self.cidr };
  throw new UserError('MESH_NOT_FOUND', 'this cluster has no name in a mesh', {
    hint: 'run `weir mesh init NAME --cidr RANGE` first',
  });
}

export class MeshCommands {
  readonly #options: CommandsOptions;

  constructor(options: CommandsOptions) {
    this.#options = options;
  }

  /**
   * Gives this cluster a name and a range, and returns a token. `unchecked` in the result lists the hosts that did not
   * answer the check.
   */
  async init(wanted: MeshMember): Promise<api.MeshToken> {
    const { registry, hosts } = this.#options;
    const self = parseMember(wanted);
    const unchecked = await registry.locked(LOCK_WAIT_MS, async (registered) => {
      if (registered.self !== undefined && isSameMember(registered.self, self)) return [];
      if (registered.self !== undefined) await this.#requireUnused(registered.self, registered.peers);
      const silent = await checkHosts(hosts, { self });
      await registry.setSelf(self, registered);
      return silent;
    });
    return { ...(await this.token({ rotate: false })), unchecked };
  }

  /**
   * Returns a token. With `rotate`, all earlier ones become invalid.
   * @error MESH_UNREACHABLE `weir mesh connect` has tried the hosts of the other cluster that the token lists, and none
   * answers on TCP port 2483. Open that port and UDP port 8475 on those hosts. Or connect in the other direction, since
   * one is enough: run `weir mesh token` here, and `weir mesh connect` there. If those hosts are behind NAT, set
   * `mesh-address` on them, and create a new token, which then lists these addresses. `weir mesh token` fails with this
   * code if no host of its own cluster has an address; set `mesh-address` in that case too.
   */
  async token({ rotate }: { rotate: boolean }): Promise<api.MeshToken> {
    const { registry } = this.#options;
    const self = requireSelf(await registry.read());
    await this.#options.started();
    const addresses = parseAddresses(this.#options.addresses());
    if (addresses.length === 0)
      throw new HostError('MESH_UNREACHABLE', 'no host of this cluster has an address for other clusters', {
        hint: 'set mesh-address',
      });
    if (rotate) await registry.deleteTokens();
    const created = await registry.createToken();
    const token = encodeToken({ ...self, ...created, addresses });
    return { ...self, token, expires: new Date(created.expires).toISOString() };
  }

  /**
   * Resolves when all hosts of the other cluster are reachable, or with the faults after some seconds. `text` is a token
   * of that cluster.
   */
  async connect(text: string): Promise<api.MeshConnection> {
    const { registry, started, connectWaitMs } = this.#options;
    const token = decodeToken(text);
    const mesh = await started();
    const connected = await registry.locked(LOCK_WAIT_MS, (registered) =>
      connect(this.#options, token, {
        ...registered,
        self: { ...registered.self, ...requireSelf(registered) },
      }),
    );
    const stateOf = (): PeerState | undefined => mesh?.states().find(({ name }) => name === token.name);
    for (let waited = 0; waited < connectWaitMs && stateOf()?.state !== 'connected'; waited += POLL_MS)
      await sleep(POLL_MS);
    return { ...describeMember(token, stateOf(), this.#options.hosts.node), ...connected };
  }

  /**
   * Removes the peer with the name `text`, also one that does not answer. `isMutual` in the result is true if the peer
   * has removed this cluster too.
   * @error MESH_PEER_NOT_FOUND `weir mesh disconnect` has got the name of a cluster that this cluster is not connected
   * with. `weir mesh status` lists the connected ones.
   */
  async disconnect(text: string): Promise<api.MeshDisconnection> {
    const { registry, started } = this.#options;
    const name = parseName(text);
    const registered = await registry.read();
    const self = requireSelf(registered);
    const peer = registered.peers.find((each) => each.name === name);
    // `weir cluster recover` ends all connections, and lists the former peers as "lost" until the user removes them.
    const known = peer ?? (await registry.removeLost(name));
    if (known === undefined)
      throw new UserError('MESH_PEER_NOT_FOUND', `cluster ${self.name} is not connected with ${name}`, {
        hint: `connected: ${registered.peers.map((each) => each.name).join(', ') || 'none'}`,
      });
    const validTokens = (await registry.validTokens()).length;
    const isMutual = (await (await started())?.farewell(name)) ?? false;
    if (peer !== undefined) await registry.removePeer(peer);
    return { name, cidr: known.cidr, self: self.name, isMutual, validTokens };
  }

  /**
   * @error MESH_IN_USE `weir mesh init` cannot change this cluster's name or range while it is connected with other
   * clusters, or has mesh networks. First run `weir mesh disconnect` for each of these clusters, and
   * `weir network delete` for each of these networks.
   */
  async #requireUnused({ name, cidr }: MeshMember, peers: Registered['peers']): Promise<void> {
    const steps = [
      ...peers.map((peer) => `\`weir mesh disconnect ${peer.name}\``),
      ...(await this.#options.meshNetworks()).map((network) => `\`weir network delete ${network}\``),
    ];
    if (steps.length === 0) return;
    throw new UserError(
      'MESH_IN_USE',
      `this cluster is ${name} with the range ${cidr}, and both are in use`,
      {
        hint: `to change them, first run ${steps.join(', ')}`,
      },
    );
  }
}

// The rest of this file builds the report of `weir mesh status`: the state of the other clusters, as all hosts of this
// one see it.

export interface ReportSources {
  node: string;
  peers: readonly MeshMember[];
  /** The states on this host. */
  states: () => readonly PeerState[];
  questions: Pick<Questions, 'askAll'>;
  /** The name of the request that returns `states` of another host. */
  statesQuestion: string;
}

/** Describes a peer as the host `node` sees it. `seen` is undefined until that host has tried to reach it. */
export function describeMember(
  { name, cidr }: MeshMember,
  seen: PeerState | undefined,
  node: string,
): api.MeshCluster {
  const { state = 'unreachable', hosts = [], containers = 0 } = seen ?? {};
  const faults = seen?.faults ?? [{ message: `no connection with cluster ${name} yet` }];
  return {
    name,
    cidr,
    state,
    hosts: hosts.length,
    containers,
    hostDetails: hosts,
    faults: faults.map(({ host, port, message }) => ({
      from: node,
      message,
      ...(host !== undefined && { host }),
      ...(port !== undefined && { port: port.number, protocol: port.protocol }),
    })),
  };
}

/**
 * Merges the views that all hosts have of another cluster. Its state is `connected` or `unreachable` only if all hosts
 * that answer agree.
 */
function mergeViews(own: api.MeshCluster, others: readonly api.MeshCluster[]): api.MeshCluster {
  return {
    ...own,
    state: others.every(({ state }) => state === own.state) ? own.state : 'partial',
    faults: [own, ...others].flatMap(({ faults }) => faults),
  };
}

/** Returns the data of `weir mesh status`, from all hosts of this cluster. `unchecked` lists those that do not answer. */
export async function meshReport(sources: ReportSources): Promise<Omit<api.MeshStatus, 'self'>> {
  const { node, peers, questions, statesQuestion } = sources;
  const { answers, unavailable } = await questions.askAll<PeerState[]>(
    statesQuestion,
    {},
    peers.length === 0 ? { hosts: [] } : {},
  );
  const unchecked = unavailable.map((host) => host.node);
  const clusters = peers.map((peer) => {
    const among = (states: readonly PeerState[]): PeerState | undefined =>
      states.find(({ name }) => name === peer.name);
    const seen = Array.from(answers, ([host, states]) => describeMember(peer, among(states), host));
    return mergeViews(describeMember(peer, among(sources.states()), node), seen);
  });
  const healthy = clusters.every(({ state, faults }) => state === 'connected' && faults.length === 0);
  return { healthy, clusters: clusters.toSorted((a, b) => (a.name < b.name ? -1 : 1)), unchecked };
}
