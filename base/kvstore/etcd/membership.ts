/**
 * Administers the etcd in which a cluster keeps its shared state. It lists, adds and removes members, which are the
 * etcd servers, reads their state and alarms, and frees space when their databases are full.
 */
import { handleWhen, retry } from 'cockatiel';
import { Etcd3 } from 'etcd3';
import { describeError, HostError } from '../../core/index.ts';
import { clientOptions, openClient } from './etcd-store.ts';
import type { EtcdOptions } from './etcd-store.ts';
import { connectMsOf } from './failure.ts';

export interface EtcdMember {
  id: string;
  /** The member's name. It is empty until the member has started. */
  name: string;
  peerUrl: string;
  /** The URL for clients. It is empty until the member has started. */
  clientUrl: string;
  /** Whether it is a new member, which does not vote yet. */
  isLearner: boolean;
}

export interface EtcdMemberState {
  /**
   * The role in the cluster. "new" is a learner. "alone" means that there is no leader, because the member cannot reach
   * a majority.
   */
  role: 'leader' | 'follower' | 'new' | 'alone';
  version: string;
  bytes: number;
  /** The member's own descriptions of its problems, such as an exhausted quota. */
  errors: string[];
  /** The names of the alarms among them, such as NOSPACE. */
  alarms: string[];
}

export interface EtcdAlarms {
  /** The names of the active alarms, such as NOSPACE and CORRUPT. */
  names: string[];
  /** The latest revision. */
  revision: number;
}

/** The time for a member's state. It includes a new TLS connection to a host that may be distant. */
const STATE_MS = 6_000;
/** Timeout for rewriting a database of 2 GB. */
const REWRITE_MS = 120_000;
/** Repeats a read that has timed out on a new connection. The client knows the distance then, and waits longer. */
const REPEATED_ONCE = retry(
  handleWhen((error) => connectMsOf(error) !== undefined),
  { maxAttempts: 1 },
);

export class EtcdMembership {
  readonly #client: Etcd3;
  readonly #options: Omit<EtcdOptions, 'prefix' | 'log'>;

  constructor(options: Omit<EtcdOptions, 'prefix' | 'log'>) {
    this.#options = options;
    this.#client = openClient(options);
  }

  async list(): Promise<EtcdMember[]> {
    const { members } = await this.#read('list the members', () => this.#client.cluster.memberList({}));
    return members.map(({ ID: id, name, peerURLs, clientURLs, isLearner }) => ({
      id,
      name,
      isLearner,
      peerUrl: peerURLs[0] ?? '',
      clientUrl: clientURLs[0] ?? '',
    }));
  }

  /** Adds a member as a learner. See `promote`. */
  async add(peerUrl: string): Promise<void> {
    const request = { peerURLs: [peerUrl], isLearner: true };
    await this.#call(`add member ${peerUrl}`, () => this.#client.cluster.memberAdd(request));
  }

  /** Promotes a learner to a voting member. Rejects until the learner has all entries. */
  async promote(id: string): Promise<void> {
    await this.#call('promote a member', () => this.#client.cluster.memberPromote({ ID: id }));
  }

  /** Changes the URL at which the other members reach a member. */
  async update(id: string, peerUrl: string): Promise<void> {
    const request = { ID: id, peerURLs: [peerUrl] };
    await this.#call(`move a member to ${peerUrl}`, () => this.#client.cluster.memberUpdate(request));
  }

  /**
   * Also resolves if the member is gone already. A member that removes itself can stop before it answers, and the client
   * then repeats the request at another one.
   */
  async remove(id: string): Promise<void> {
    await this.#call('remove a member', () =>
      this.#client.cluster.memberRemove({ ID: id }).catch((error: unknown) => {
        if (!describeError(error).includes('member not found')) throw error;
      }),
    );
  }

  /** Returns the state of the member at a URL. Rejects if it does not answer. */
  async stateOf(url: string, timeoutMs = STATE_MS): Promise<EtcdMemberState> {
    const client = new Etcd3(clientOptions({ ...this.#options, urls: [url] }));
    try {
      const answer = await client.maintenance.status({ deadline: Date.now() + timeoutMs });
      const { header, leader, isLearner, version, dbSize, errors } = answer;
      const role = isLearner ? 'new' : header.member_id === leader ? 'leader' : 'follower';
      return {
        role: leader === '0' ? 'alone' : role,
        version,
        bytes: Number(dbSize),
        errors,
        alarms: alarmNames(errors),
      };
    } finally {
      client.close();
    }
  }

  /** Returns the alarms of all members, as reported by the member that answers. */
  async alarms(): Promise<EtcdAlarms> {
    const { errors, header } = await this.#read('read the alarms', () => this.#client.maintenance.status());
    return { names: alarmNames(errors), revision: Number(header.revision) };
  }

  /**
   * Frees space in a full etcd: deletes all old revisions, shrinks the database of each member that answers, and ends the
   * alarm NOSPACE.
   */
  async reclaim(): Promise<void> {
    const { kv, maintenance } = this.#client;
    const { revision } = await this.alarms();
    await kv
      .compact({ revision, physical: true }, { deadline: Date.now() + REWRITE_MS })
      .catch((error: unknown) => {
        if (!describeError(error).includes('has been compacted')) throw error;
      });
    for (const { clientUrl } of await this.list()) await this.#defragment(clientUrl);
    const { alarms } = await maintenance.alarm({ action: 'Get' });
    for (const { memberID, alarm } of alarms)
      if (alarm === 'Nospace') await maintenance.alarm({ action: 'Deactivate', memberID, alarm });
  }

  /**
   * Shrinks the database of one member. Skips a learner and a member that does not answer: if its database is still
   * full later, it raises the alarm again.
   */
  async #defragment(url: string): Promise<void> {
    const state = await this.stateOf(url).catch(() => undefined);
    if (state === undefined || state.role === 'new') return;
    const client = new Etcd3(clientOptions({ ...this.#options, urls: [url] }));
    try {
      await client.maintenance.defragment({ deadline: Date.now() + REWRITE_MS });
    } finally {
      client.close();
    }
  }

  /**
   * Returns the entries under a prefix from a single member. Works without a majority, but may miss the latest changes.
   */
  async copy(prefix: string): Promise<{ key: string; value: unknown }[]> {
    const read = this.#client.getAll().prefix(prefix).serializable(true);
    const { kvs } = await this.#read('read a copy', () => read.exec());
    return kvs.map(({ key, value }) => ({
      key: key.toString(),
      value: JSON.parse(value.toString()) as unknown,
    }));
  }

  close(): void {
    this.#client.close();
  }

  #read<T>(what: string, request: () => Promise<T>): Promise<T> {
    return this.#call(what, () => REPEATED_ONCE.execute(request));
  }

  async #call<T>(what: string, request: () => Promise<T>): Promise<T> {
    try {
      return await request();
    } catch (error) {
      throw new HostError('STORE_UNREACHABLE', `${what} of etcd`, {
        cause: new Error(describeError(error)),
        hint: 'check that all of its members run, and try again',
        retryable: true,
      });
    }
  }
}

/** Returns the sorted names of the alarms in etcd's texts, such as "memberID:8 alarm:NOSPACE". */
function alarmNames(errors: readonly string[]): string[] {
  return [...new Set(errors.flatMap((text) => /alarm:\s*(\w+)/.exec(text)?.[1] ?? []))].toSorted();
}
