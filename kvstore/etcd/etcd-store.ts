/** The store of a cluster: etcd. All hosts see the same entries. */
import { handleWhen, retry } from 'cockatiel';
import { Etcd3, isRecoverableError, GRPCDeadlineExceededError, GRPCUnavailableError } from 'etcd3';
import type { IOptions, Namespace } from 'etcd3';
import { describeError, HostError, KeyedLock, UserError } from '../../base/index.ts';
import type { Log } from '../../base/index.ts';
import type { Entry, Lease, Operation, Store, Watch, WatchEvent } from '../store.ts';
import { checkedKey, encodeOperations, encodeValue } from '../value.ts';
import { entryOf } from './entry.ts';
import { EtcdLease } from './lease.ts';
import { Members } from './members.ts';
import { Recovery } from './recovery.ts';
import { EtcdWatch } from './watch.ts';

export interface EtcdOptions {
  /** URLs of members, such as "https://10.0.0.5:2379". */
  urls: string[];
  /** The one of `urls` on this host, if there is one. It is preferred, because other hosts may become unreachable. */
  nearest?: string;
  /** Prefix of all keys, such as "/weir/". */
  prefix: string;
  /** PEM texts. */
  certificates?: { authority: Buffer; key: Buffer; certificate: Buffer };
  /** Host name in the certificates of the members, if it differs from the URLs. */
  serverName?: string;
  log: Log;
}

/** Timeout of a request. Members answer within milliseconds, or within seconds during an election. */
const CALL_MS = 3_000;
/** Timeout of a request that can be repeated. If the leader fails, its pending requests are never answered. */
const SHORT_CALL_MS = 1_000;
/** Time that a request waits for etcd to answer again, if the previous one has failed. */
const RECOVERY_MS = 1_000;
const PROBE_MS = 300;
/** Detects a broken connection. etcd disconnects clients that send more than one keepalive in five seconds. */
const KEEPALIVE = { 'grpc.keepalive_time_ms': 6_000, 'grpc.keepalive_timeout_ms': 2_000 };
/** Attempts for a request, each with another member. */
const ATTEMPTS = 3;
const REPEATED = retry(handleWhen(isRecoverableError), { maxAttempts: ATTEMPTS });
/** Entries in one response. A response must not exceed 4 MB. */
const PAGE = 500;

/**
 * Whether a request was certainly not sent. Only then a write can be repeated, because other failed writes may have
 * taken effect.
 */
function isUnsent(error: unknown): boolean {
  const { message } = error as Error;
  return (
    (error instanceof GRPCUnavailableError && message.includes('No connection established')) ||
    (error instanceof GRPCDeadlineExceededError && /Waiting for (LB pick|name resolution)$/i.test(message))
  );
}

/** Returns the options of the client library. */
export function clientOptions({
  urls,
  nearest,
  certificates,
  serverName,
}: Omit<EtcdOptions, 'prefix' | 'log'>): IOptions {
  const members = new Members(urls, nearest);
  return {
    hosts: urls,
    grpcOptions: {
      ...KEEPALIVE,
      ...(serverName && { 'grpc.ssl_target_name_override': serverName }),
      // the client opens a channel after each failure, but channels with equal options share their connection
      get 'weir.connection'() {
        return members.connection;
      },
    },
    faultHandling: {
      global: retry(handleWhen(isUnsent), { maxAttempts: ATTEMPTS }),
      host: (url) => members.policyOf(url),
    },
    defaultCallOptions: ({ isStream }) => (isStream ? {} : { deadline: Date.now() + CALL_MS }),
    ...(certificates && {
      credentials: {
        rootCertificate: certificates.authority,
        privateKey: certificates.key,
        certChain: certificates.certificate,
      },
    }),
  };
}

/** Each attempt gets the whole time. */
function within(ms: number): { deadline: number } {
  return {
    get deadline() {
      return Date.now() + ms;
    },
  };
}

export class EtcdStore implements Store {
  readonly #client: Etcd3;
  readonly #keys: Namespace;
  readonly #options: EtcdOptions;
  /** Keeps the order of writes to one key. */
  readonly #writes = new KeyedLock();
  readonly #leases = new Set<EtcdLease>();
  readonly #watches = new Set<EtcdWatch>();
  readonly #recovery = new Recovery(() => this.#keys.get('probe').options(within(PROBE_MS)).exec());
  #isClosed = false;

  constructor(options: EtcdOptions) {
    this.#options = options;
    this.#client = new Etcd3(clientOptions(options));
    this.#keys = this.#client.namespace(options.prefix);
  }

  async get(key: string): Promise<Entry | undefined> {
    const { kvs } = await this.#read(`read ${key}`, () => this.#keys.get(key).exec());
    return kvs[0] && entryOf({ ...kvs[0], key: Buffer.from(key) });
  }

  async list(prefix: string): Promise<Entry[]> {
    return (await this.#list(prefix)).entries;
  }

  async put(key: string, value: unknown, options: { lease?: Lease } = {}): Promise<number> {
    const json = encodeValue(checkedKey(key), value);
    const lease = options.lease as EtcdLease | undefined;
    return this.#write(key, async () => {
      for (const other of this.#leases) if (other !== lease) other.forget(key);
      const { header } =
        lease === undefined ? await this.#keys.put(key).value(json).exec() : await lease.put(key, json);
      return Number(header.revision);
    });
  }

  create(key: string, value: unknown): Promise<boolean> {
    return this.compareAndSwap(key, value, 0);
  }

  async compareAndSwap(key: string, value: unknown, revision: number): Promise<boolean> {
    const json = encodeValue(checkedKey(key), value);
    return this.#write(key, async () => {
      const put = this.#keys.put(key).value(json);
      const { succeeded } = await this.#keys.if(key, 'Mod', '==', revision).then(put).commit();
      return succeeded;
    });
  }

  delete(key: string): Promise<boolean> {
    return this.#write(key, async () => {
      for (const lease of this.#leases) lease.forget(key);
      const { deleted } = await this.#keys.delete().key(key).exec();
      return Number(deleted) > 0;
    });
  }

  async apply(operations: Operation[]): Promise<number> {
    const encoded = encodeOperations(operations);
    const [first] = encoded;
    if (first === undefined) return 0;
    const changes = encoded.map(([key, json]) =>
      json === undefined ? this.#keys.delete().key(key) : this.#keys.put(key).value(json),
    );
    // a transaction needs a condition; this one always holds
    const always = this.#keys.if(first[0], 'Version', '>', -1);
    const { header } = await this.#call('write several keys', () =>
      always
        .then(...changes)
        .options(within(SHORT_CALL_MS))
        .commit(),
    );
    return Number(header.revision);
  }

  async lease(ttlSeconds: number): Promise<Lease> {
    const lease = new EtcdLease(this.#keys, {
      ttlSeconds,
      writes: this.#writes,
      log: this.#options.log,
      onRevoked: () => this.#leases.delete(lease),
    });
    this.#leases.add(lease);
    try {
      await this.#call('start a lease', () => lease.grant());
    } catch (error) {
      this.#leases.delete(lease);
      lease.release();
      throw error;
    }
    return lease;
  }

  watch(prefix: string, onEvent: (event: WatchEvent) => void, fromRevision?: number): Watch {
    const watch: EtcdWatch = new EtcdWatch({
      keys: this.#keys,
      prefix,
      onEvent,
      log: this.#options.log,
      list: () => this.#list(prefix),
      head: () => this.#head(),
      onClose: () => this.#watches.delete(watch),
    });
    this.#watches.add(watch);
    watch.start(fromRevision);
    return watch;
  }

  async probe(): Promise<void> {
    await this.get('probe');
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#recovery.close();
    for (const watch of this.#watches) watch.close();
    for (const lease of this.#leases) lease.release();
    this.#client.close();
  }

  async #head(): Promise<{ revision: number; history: string }> {
    const { header } = await this.#read('read the revision', () => this.#keys.get('head').exec());
    return { revision: Number(header.revision), history: header.cluster_id };
  }

  /** Reads all pages at one revision. */
  async #list(prefix: string): Promise<{ entries: Entry[]; revision: number }> {
    const entries: Entry[] = [];
    let revision = 0;
    let isMore = true;
    while (isMore) {
      const from = entries.at(-1)?.key;
      const range = this.#keys.range({ prefix });
      const start = from === undefined ? range.start : Buffer.from(`${from}\0`);
      const { kvs, header, more } = await this.#read(`list ${prefix}`, () =>
        this.#keys.getAll().inRange({ start, end: range.end }).limit(PAGE).revision(revision).exec(),
      );
      entries.push(...kvs.map(entryOf));
      revision ||= Number(header.revision);
      isMore = more;
    }
    return { entries, revision };
  }

  #write<T>(key: string, write: () => Promise<T>): Promise<T> {
    return this.#writes.run(key, () => this.#call(`write ${key}`, write));
  }

  /** Runs a read. It is repeated after any failure, because it has no side effects. */
  #read<T>(what: string, request: () => Promise<T>): Promise<T> {
    return this.#call(what, () => REPEATED.execute(request));
  }

  async #call<T>(what: string, request: () => Promise<T>): Promise<T> {
    try {
      await this.#recovery.wait(RECOVERY_MS);
      return await request();
    } catch (error) {
      if (isRecoverableError(error as Error)) this.#recovery.start(error);
      if (describeError(error).includes('too large'))
        throw new UserError('ENTRY_TOO_LARGE', `${what} in etcd`, {
          cause: error,
          hint: 'etcd accepts 1.5 MB; start its members with a larger --max-request-bytes',
        });
      throw new HostError('STORE_UNREACHABLE', `${what} in etcd at ${this.#options.urls.join()}`, {
        cause: new Error(describeError(error)),
        hint: 'check that a majority of its members runs and is reachable; running containers are not affected',
        retryable: true,
      });
    }
  }
}
