/**
 * Stores what the `weir mesh` commands decide, in this cluster's etcd, from which all its hosts read it: the cluster's
 * own name and address range in the mesh, the tokens with which other clusters can connect, and its "peers", which are
 * the connected clusters. It also has the lock that lets only one such command run in the cluster.
 *
 * This host's copy of these keys (`MeshSettings`) follows etcd through a watch, so it lags behind a write. A change
 * therefore resolves only when that copy shows it.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError } from '../../base/core/index.ts';
import { MESH_KEYS, revokeMeshTokens } from '../../cluster/index.ts';
import type { MeshMember, MeshPeer, MeshSettings } from '../../cluster/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { nextIndex, withDistinctIndexes } from './indexes.ts';
import { messageFields } from './member.ts';
import type { StoredToken } from './token.ts';

/** The key prefix of the lock. It is outside of `mesh/`, because all hosts watch that prefix. */
const LOCKS = 'locks/mesh/';
const LOCK_TTL_SECONDS = 10;
const SETTLE_MS = 10_000;
const POLL_MS = 25;
/**
 * @limit cluster | time for which a token from `weir mesh init` or `weir mesh token` is valid | With an older token,
 * `weir mesh connect` fails (TOKEN_INVALID). `weir mesh token` prints a new one.
 */
const TOKEN_MS = 24 * 3_600_000;

/** The mesh as the shared store has it. `self` is this cluster, with the index that it has last given to a peer. */
export interface Registered {
  self: (MeshMember & { lastIndex?: number }) | undefined;
  /** The revision of the store's entry for `self`. */
  revision: number;
  peers: MeshPeer[];
}

/** Returns the token in a stored value, unless it has expired. */
export function validToken(value: unknown): StoredToken | undefined {
  const { secret, expires } = messageFields(value);
  if (typeof secret !== 'string' || typeof expires !== 'number' || expires <= Date.now()) return undefined;
  return { secret, expires };
}

export function newSecret(): string {
  return randomBytes(32).toString('base64url');
}

/**
 * @error MESH_BUSY A cluster runs only one `weir mesh init` or `weir mesh connect` at a time. Another one is running in
 * this cluster, or in the cluster that you are connecting with. Try again.
 */
function busy(): HostError {
  return new HostError('MESH_BUSY', 'another `weir mesh` command is running', { hint: 'try again' });
}

export class Registry {
  readonly #store: Store;
  readonly #settings: MeshSettings;

  constructor(store: Store, settings: MeshSettings) {
    this.#store = store;
    this.#settings = settings;
  }

  async read(): Promise<Registered> {
    const { value: self, revision = 0 } = (await this.#store.get(MESH_KEYS.self)) ?? {};
    const peers = (await this.#store.list(MESH_KEYS.peers)).map(({ key, value }) => ({
      ...(value as MeshPeer),
      name: key.slice(MESH_KEYS.peers.length),
    }));
    return { self: self as Registered['self'], revision, peers: withDistinctIndexes(peers) };
  }

  /** Runs a task while no other one runs in the cluster. Rejects with HostError MESH_BUSY after `waitMs`. */
  async locked<T>(waitMs: number, task: (registered: Registered) => Promise<T>): Promise<T> {
    const lease = await this.#store.lease(LOCK_TTL_SECONDS);
    try {
      await this.#store.put(LOCKS + lease.id, {}, { lease });
      const deadline = performance.now() + waitMs;
      while ((await this.#holder()) !== LOCKS + lease.id) {
        if (performance.now() > deadline) throw busy();
        await sleep(4 * POLL_MS);
      }
      return await task(await this.read());
    } finally {
      await lease.revoke().catch(() => {}); // if this fails, the lease expires
    }
  }

  /** Sets this cluster's name and range, and makes all earlier tokens invalid. Call it inside `locked`. */
  async setSelf({ name, cidr }: MeshMember, registered: Registered): Promise<void> {
    await this.deleteTokens();
    await this.#replaceSelf({ name, cidr, lastIndex: registered.self?.lastIndex }, registered);
    await this.#waitUntilShown(({ self: shown }) => shown?.name === name && shown.cidr === cidr);
  }

  /** Stores a new peer with the next free index. Call it inside `locked`. */
  async addPeer(peer: Omit<MeshPeer, 'index'>, registered: Registered): Promise<void> {
    const { name, cidr, secret, addresses } = peer;
    const index = nextIndex(registered);
    await this.#replaceSelf({ ...registered.self, lastIndex: index }, registered);
    await this.#store.put(MESH_KEYS.peers + name, { index, cidr, secret, addresses });
    await this.#store.delete(MESH_KEYS.lost + name);
    await this.#waitUntilShown(({ peers }) => peers.get(name)?.secret === secret);
  }

  /** Forgets a cluster whose connection a recovery has ended. Returns undefined if there is none with this name. */
  async removeLost(name: string): Promise<Pick<MeshMember, 'cidr'> | undefined> {
    const found = await this.#store.get(MESH_KEYS.lost + name);
    if (found !== undefined) await this.#store.delete(found.key);
    return found?.value as Pick<MeshMember, 'cidr'> | undefined;
  }

  /** Replaces the stored addresses of a peer. Call it inside `locked`. */
  async setAddresses({ name, index, cidr, secret }: MeshPeer, addresses: string[]): Promise<void> {
    await this.#store.put(MESH_KEYS.peers + name, { index, cidr, secret, addresses });
    await this.#waitUntilShown(({ peers }) => peers.get(name)?.addresses.join() === addresses.join());
  }

  /** Deletes a peer, after which all hosts end their links with it. */
  async removePeer({ name, secret }: Pick<MeshPeer, 'name' | 'secret'>): Promise<void> {
    await this.#store.delete(MESH_KEYS.peers + name);
    await this.#waitUntilShown(({ peers }) => peers.get(name)?.secret !== secret);
  }

  async createToken(): Promise<StoredToken & { id: string }> {
    const id = randomBytes(8).toString('hex');
    const token: StoredToken = { secret: newSecret(), expires: Date.now() + TOKEN_MS };
    await this.#store.put(MESH_KEYS.tokens + id, token);
    await this.#waitUntilShown((settings) => settings.get(MESH_KEYS.tokens + id) !== undefined);
    return { ...token, id };
  }

  /** Returns the ids of the valid tokens, and deletes the others. */
  async validTokens(): Promise<string[]> {
    const valid: string[] = [];
    for (const { key, value } of await this.#store.list(MESH_KEYS.tokens)) {
      if (validToken(value) === undefined) await this.#store.delete(key);
      else valid.push(key.slice(MESH_KEYS.tokens.length));
    }
    return valid;
  }

  async deleteTokens(): Promise<void> {
    await revokeMeshTokens(this.#store);
  }

  /**
   * Returns the key that holds the lock. Each waiting command has written a key, and the oldest one wins. A key that
   * was lost in an outage is written again as the newest.
   */
  async #holder(): Promise<string | undefined> {
    return (await this.#store.list(LOCKS)).toSorted((a, b) => a.revision - b.revision)[0]?.key;
  }

  /**
   * Writes the entry `self`. Rejects if another command has changed it despite the lock: that command may have got the
   * lock during an outage.
   */
  async #replaceSelf(value: object, { revision }: Registered): Promise<void> {
    if (!(await this.#store.compareAndSwap(MESH_KEYS.self, value, revision))) throw busy();
  }

  /**
   * Waits until this host's settings show a change. It does not fail on timeout, because the change is stored: the
   * watch may be late, or a later change may have replaced it.
   */
  async #waitUntilShown(isShown: (settings: MeshSettings) => boolean): Promise<void> {
    for (let waited = 0; waited < SETTLE_MS && !isShown(this.#settings); waited += POLL_MS)
      await sleep(POLL_MS);
  }
}
