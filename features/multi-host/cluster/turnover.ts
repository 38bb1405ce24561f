/**
 * Lets hosts come and go without an operator. It evicts a dead host in two cases: a "successor" wants to join with its name
 * or address, or it has joined as temporary and has been silent for its time.
 *
 * For example, a cloud replaces the machine web-3. The new one asks to join as web-3, and is told to wait. When the old one
 * has been silent for 30 seconds, the host that was asked evicts it, and admits the new one at its next attempt.
 *
 * Evictions take turns across the cluster. Otherwise a slow one could remove the successor that a faster one has made room for.
 */
import { describeError, KeyedLock, type Log, UserError } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { firstWithName, type Silence, SILENT, TEMPORARY, type Turn } from '../../../cluster/index.ts';

/** The silence after which a successor may replace a host. A reboot of a virtual machine usually takes less. */
const REPLACE_SECONDS = 30;

export interface TurnoverOptions {
  store: Store;
  /** The name of this host. */
  node: string;
  silence: Silence;
  /** Returns the hosts of the cluster, also those that are off or still joining, with their address if it is known. */
  hosts: () => ReadonlyMap<string, string | undefined>;
  turn: Pick<Turn, 'take' | 'release'>;
  evict: (name: string, cause: string) => Promise<void>;
  log: Log;
}

export class Turnover {
  readonly #options: TurnoverOptions;
  readonly #lock = new KeyedLock();
  /** The hosts that are being evicted, or wait for that. */
  readonly #leaving = new Map<string, Promise<void>>();

  constructor(options: TurnoverOptions) {
    this.#options = options;
  }

  /**
   * Throws unless no other host has the name or the address of one that wants to join. With `mayReplace`, it begins to
   * evict such a host if that is dead.
   * @error JOIN_PENDING `weir cluster join` cannot join yet, and tries again for five minutes. For example, the host that it
   * replaces has not been silent for 30 seconds. With a lasting token, it also waits for a cluster that does not answer.
   */
  requireRoom({ name, address }: { name: string; address: string }, mayReplace: boolean): void {
    const { hosts, silence, node } = this.#options;
    const rivals = [...hosts()]
      .filter(([other, at]) => other === name || at === address)
      .map(([other]) => other);
    const has = (other: string): string =>
      other === name ? `a host ${name}` : `the host ${other} at ${address}`;
    const living = rivals.find((other) => other === node || silence.isAlive(other));
    // A host that has just failed still counts as alive, so a successor tries again.
    if (living !== undefined)
      throw new UserError(
        mayReplace && living !== node ? 'JOIN_PENDING' : 'JOIN_REFUSED',
        `the cluster has ${has(living)} already; ${living === name ? 'start the agent with --node-name' : 'give this one another address'}`,
      );
    const [first] = this.#leaving.has(name) ? [name] : rivals;
    if (first === undefined) return;
    if (!mayReplace)
      throw new UserError(
        'JOIN_REFUSED',
        `the cluster has ${has(first)} that does not run; if it is lost, join with --replace, or run \`weir cluster evict ${first}\` and \`weir cluster token\` on another one`,
      );
    for (const rival of rivals)
      void this.#evictIfSilent(rival, REPLACE_SECONDS, `${name} at ${address} replaces it`);
    throw new UserError(
      'JOIN_PENDING',
      `it replaces ${first} when that has been silent for ${REPLACE_SECONDS} s`,
    );
  }

  /** Evicts the temporary hosts that have been silent for their time. */
  async removeTemporary(): Promise<void> {
    const { store, hosts, silence } = this.#options;
    if (![...hosts().keys()].some((name) => silence.hasLasted(name, 0))) return;
    for (const { key, value } of await store.list(TEMPORARY)) {
      const { seconds } = value as { seconds: number };
      await this.#evictIfSilent(
        key.slice(TEMPORARY.length),
        seconds,
        `it is temporary, and was silent for ${seconds} s`,
        true,
      );
    }
  }

  /** Never rejects: both callers try again. */
  #evictIfSilent(name: string, seconds: number, cause: string, mayReturn = false): Promise<void> {
    const { silence, log } = this.#options;
    if (this.#leaving.has(name) || !silence.hasLasted(name, seconds)) return Promise.resolve();
    const done = this.#lock
      .run('', () => this.#evictInTurn(name, seconds, cause, mayReturn))
      .catch((error: unknown) =>
        log.warn('cannot evict a dead host yet', { host: name, reason: describeError(error) }),
      )
      .finally(() => this.#leaving.delete(name));
    this.#leaving.set(name, done);
    return done;
  }

  async #evictInTurn(name: string, seconds: number, cause: string, mayReturn: boolean): Promise<void> {
    const { store, silence, turn, evict, hosts } = this.#options;
    const id = await firstWithName(store, name);
    if (!(await turn.take())) return;
    try {
      // Another host may have evicted it meanwhile, and a successor may have its name.
      const isSame = id === (await firstWithName(store, name)) && hosts().has(name);
      if (!isSame || !silence.hasLasted(name, seconds)) return;
      if (mayReturn) await store.put(SILENT + name, true);
      await evict(name, cause);
    } finally {
      await turn.release();
    }
  }
}
