/** The commands that change the mesh. They work on any host of a cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, HostError, UserError } from '../../base/core/index.ts';
import type { MeshMember } from '../../cluster/index.ts';
import { checkHosts } from './admission.ts';
import { connect, type ConnectOptions } from './connect.ts';
import { isSameMember, parseAddresses, parseMember, parseName } from './member.ts';
import type { PeerState } from './peer-view.ts';
import type { Registered } from './registry.ts';
import { describeMember } from './report.ts';
import { decodeToken, encodeToken } from './token.ts';

const LOCK_WAIT_MS = 20_000;
const POLL_MS = 50;

/** This host's part in the mesh. */
export interface RunningMesh {
  states(): PeerState[];
  farewell(peer: string): Promise<boolean>;
}

export interface CommandsOptions extends ConnectOptions {
  /** Resolves to undefined if this host knows no name of the cluster. */
  started: () => Promise<RunningMesh | undefined>;
  /** Returns the names of the cluster's mesh networks. */
  meshNetworks: () => Promise<string[]>;
  /** How long `connect` waits until all hosts are reachable. */
  connectWaitMs: number;
}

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

  /** Gives this cluster a name and a range, and returns a token. */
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

  /** With `rotate`, all earlier tokens become invalid. */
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

  /** Resolves when all hosts of the other cluster are reachable, or with the faults after some seconds. */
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

  /** Removes a peer, also one that does not answer. */
  async disconnect(text: string): Promise<api.MeshDisconnection> {
    const { registry, started } = this.#options;
    const name = parseName(text);
    const registered = await registry.read();
    const self = requireSelf(registered);
    const peer = registered.peers.find((each) => each.name === name);
    if (peer === undefined)
      throw new UserError('MESH_PEER_NOT_FOUND', `cluster ${self.name} is not connected with ${name}`, {
        hint: `connected: ${registered.peers.map((each) => each.name).join(', ') || 'none'}`,
      });
    const validTokens = (await registry.validTokens()).length;
    const isMutual = (await (await started())?.farewell(name)) ?? false;
    await registry.removePeer(peer);
    return { name, cidr: peer.cidr, self: self.name, isMutual, validTokens };
  }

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
