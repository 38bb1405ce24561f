/**
 * Implements weir's key-value `Store` on etcd, for the state that all hosts of a cluster share, such as the policy.
 *
 * The etcd servers, called members, can fail at any time, and most of this file deals with that. A read without an
 * answer is repeated, but a write only if it certainly has not arrived (failure.ts). `Members` avoids a member that has
 * failed, and `Recovery` holds back all requests until etcd answers again. Leases and watches survive such outages
 * (lease.ts, watch.ts). The timeouts are for a LAN, and grow with the measured round trip.
 */
import { handleWhen, retry } from 'cockatiel';
import { Etcd3, GRPCDeadlineExceededError, type IOptions, type Namespace } from 'etcd3';
import { distantTimeout, KeyedLock, type Log, monotonicClock, UserError } from '../../core/index.ts';
import type { Entry, Lease, Operation, Store, Watch, WatchEvent } from '../store.ts';
import { checkedKey, encodeOperations, encodeValue } from '../value.ts';
import { decodeEntry } from './entry.ts';
import { isUnanswered, isUnsent, storeError } from './failure.ts';
import { EtcdLease } from './lease.ts';
import { Members } from './members.ts';
import { Recovery } from './recovery.ts';
import { EtcdWatch } from './watch.ts';

export interface EtcdOptions {
  /** URLs of members, such as "https://10.0.0.5:2379". Open clients follow a change of this array. */
  urls: string[];
  /** The URL that a member on this host has. While it is in `urls`, it is preferred, because other hosts may become unreachable. */
  nearest?: string;
  /** Prefix of all keys, such as "/weir/". */
  prefix: string;
  /** The certificates and the key for TLS, in PEM format. */
  certificates?: { authority: Buffer; key: Buffer; certificate: Buffer };
  /** Host name in the certificates of the members, if it differs from the URLs. */
  serverName?: string;
  log: Log;
}

/** Timeout of a request. Members answer within milliseconds, or within seconds during an election. */
const CALL_MS = 3_000;
/** Timeout of a request that can be repeated. If the leader fails, its pending requests are never answered. */
const SHORT_CALL_MS = 1_000;
/** Longest timeout of a read on a slow link. */
const SLOW_CALL_MS = 48_000;
/** Time that a request waits for etcd to answer again, if the previous one has failed. */
const RECOVERY_MS = 1_000;
/**
 * The times of gRPC's keepalives, which detect a broken connection. etcd disconnects clients that send more than one keepalive in five
 * seconds.
 */
const KEEPALIVE = { everyMs: 6_000, timeoutMs: 2_000, distantTimeoutMs: 8_000 };
/** From this round trip on, two lost packets in a row can take longer than the usual timeout of a keepalive. */
const DISTANT_MS = 200;
/** Attempts for a request, each with another member. */
const ATTEMPTS = 3;
const REPEATED = retry(handleWhen(isUnanswered), { maxAttempts: ATTEMPTS });
/** The number of entries that one request lists. It is reduced if the response would be too large. */
const PAGE = 500;
/**
 * The maximum size of a message, in bytes. etcd sends up to 1,000 missed changes in one message. If that is too large,
 * the watch lists all entries instead.
 */
const MAX_MESSAGE = 32 << 20;
/** gRPC's size limits. The send limit is the lower one, so that every entry that can be written can also be read. */
const SIZES = {
  'grpc.max_receive_message_length': MAX_MESSAGE,
  'grpc.max_send_message_length': MAX_MESSAGE / 2,
};

/** The part of gRPC's description of a call that is used here. */
interface Call {
  methodDefinition: { path: string };
  metadata: { set(key: string, value: string): void };
}

/**
 * Adds the header that makes etcd end a watch when its member has no leader. A member that is cut off from the others
 * gets no changes, and would otherwise keep its watches open without any event.
 */
function requireLeader(call: Call): Call {
  if (call.methodDefinition.path.endsWith('/Watch')) call.metadata.set('hasleader', 'true');
  return call;
}

/** Returns the options of the client library. */
export function clientOptions(
  { urls, nearest, certificates, serverName }: Omit<EtcdOptions, 'prefix' | 'log'>,
  members = new Members(urls, nearest),
): IOptions {
  return {
    hosts: urls,
    grpcOptions: {
      'grpc.keepalive_time_ms': KEEPALIVE.everyMs,
      // This has only two values, because each value needs a connection of its own.
      get 'grpc.keepalive_timeout_ms'() {
        return members.roundTripMs < DISTANT_MS ? KEEPALIVE.timeoutMs : KEEPALIVE.distantTimeoutMs;
      },
      ...SIZES,
      callInvocationTransformer: requireLeader,
      ...(serverName && { 'grpc.ssl_target_name_override': serverName }),
      // The client opens a new channel after each failure, but gRPC shares one connection between channels with equal
      // options. Changing this option forces a new connection.
      get 'weir.connection'() {
        return members.connection;
      },
    },
    faultHandling: {
      global: retry(handleWhen(isUnsent), { maxAttempts: ATTEMPTS }),
      host: (url) => members.policyOf(url),
    },
    defaultCallOptions: ({ isStream }) =>
      isStream ? {} : { deadline: Date.now() + distantTimeout(CALL_MS, members.roundTripMs) },
    ...(certificates && {
      credentials: {
        rootCertificate: certificates.authority,
        privateKey: certificates.key,
        certChain: certificates.certificate,
      },
    }),
  };
}

/** The library's private list of its connections, one for each member. It has no call that changes them. */
interface Pool {
  hosts: { resetAllServices(): void }[];
}

function poolOf(client: Etcd3): Pool {
  return (client as unknown as { pool: Pool }).pool;
}

/** Returns a client that follows the changes of `options.urls`. Its watches and leases continue. */
export function openClient(
  options: Omit<EtcdOptions, 'prefix' | 'log'>,
  members = new Members(options.urls, options.nearest),
): Etcd3 {
  const { urls } = options;
  const client = new Etcd3(clientOptions(options, members));
  const known = new Map(poolOf(client).hosts.map((host, at) => [urls[at]!, host]));
  const hosts = (): Pool['hosts'] => {
    for (const [url, host] of known) if (!urls.includes(url) && known.delete(url)) host.resetAllServices();
    // A client connects only at its first request, so this one is just a way to make the entry.
    for (const url of urls.filter((each) => !known.has(each)))
      known.set(url, poolOf(new Etcd3(clientOptions({ ...options, urls: [url] }, members))).hosts[0]!);
    return [...known.values()];
  };
  Object.defineProperty(poolOf(client), 'hosts', { get: hosts });
  return client;
}

export class EtcdStore implements Store {
  readonly #client: Etcd3;
  readonly #members: Members;
  readonly #keys: Namespace;
  readonly #options: EtcdOptions;
  /** Keeps the order of writes to one key. */
  readonly #writes = new KeyedLock();
  readonly #leases = new Set<EtcdLease>();
  readonly #watches = new Set<EtcdWatch>();
  readonly #recovery = new Recovery((ms) => this.#keys.get('probe').options(this.#within(ms)).exec());
  /** The longer timeouts of reads that have timed out before, by the description of the read. */
  readonly #slowReads = new Map<string, number>();
  #isClosed = false;

  constructor(options: EtcdOptions) {
    this.#options = options;
    this.#members = new Members(options.urls, options.nearest);
    this.#client = openClient(options, this.#members);
    this.#keys = this.#client.namespace(options.prefix);
  }

  async get(key: string): Promise<Entry | undefined> {
    const { kvs } = await this.#read(`read ${key}`, (limit) => this.#keys.get(key).options(limit).exec());
    return kvs[0] && decodeEntry({ ...kvs[0], key: Buffer.from(key) });
  }

  async revisionOf(key: string): Promise<number> {
    const request = { key: Buffer.from(this.#options.prefix + key), keys_only: true };
    const { kvs } = await this.#read(`find ${key}`, (limit) => this.#client.kv.range(request, limit));
    return Number(kvs[0]?.mod_revision ?? 0);
  }

  async list(prefix: string): Promise<Entry[]> {
    return (await this.#list(prefix)).entries;
  }

  async put(key: string, value: unknown, options: { lease?: Lease } = {}): Promise<number> {
    const json = encodeValue(checkedKey(key), value);
    const lease = options.lease as EtcdLease | undefined;
    return this.#write(key, async () => {
      this.#forget(key, lease);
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
      if (succeeded) this.#forget(key);
      return succeeded;
    });
  }

  delete(key: string): Promise<boolean> {
    return this.#write(key, async () => {
      this.#forget(key);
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
    for (const [key] of encoded) this.#forget(key);
    // A transaction needs a condition. This one always holds.
    const always = this.#keys.if(first[0], 'Version', '>', -1);
    const { header } = await this.#call('write several keys', () =>
      always
        .then(...changes)
        .options(this.#within(SHORT_CALL_MS))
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

  get isConnected(): boolean {
    return !this.#recovery.isWaiting && [...this.#watches].some((watch) => watch.isConnected);
  }

  get roundTripMs(): number {
    return this.#members.roundTripMs;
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

  /**
   * Returns the latest revision, and as `history` the ID of the etcd cluster. Any read has both, so the key need not exist.
   */
  async #head(): Promise<{ revision: number; history: string }> {
    const { header } = await this.#read('read the revision', () => this.#keys.get('head').exec());
    return { revision: Number(header.revision), history: header.cluster_id };
  }

  /** Reads all pages at one revision. */
  async #list(prefix: string): Promise<{ entries: Entry[]; revision: number }> {
    const entries: Entry[] = [];
    const range = this.#keys.range({ prefix });
    let [revision, size, isMore] = [0, PAGE, true];
    while (isMore) {
      const from = entries.at(-1)?.key;
      // the next page starts at the smallest key after the last one
      const start = from === undefined ? range.start : Buffer.from(`${from}\0`);
      try {
        const { kvs, header, more } = await this.#read(`list ${prefix}`, (limit) =>
          this.#keys
            .getAll()
            .inRange({ start, end: range.end })
            .limit(size)
            .revision(revision)
            .options(limit)
            .exec(),
        );
        entries.push(...kvs.map(decodeEntry));
        revision ||= Number(header.revision);
        isMore = more;
      } catch (error) {
        if (size === 1 || !(error instanceof UserError)) throw error;
        size = Math.ceil(size / 8); // the page was too large
      }
    }
    return { entries, revision };
  }

  /** Returns the deadline of a call. Each attempt gets the whole time. */
  #within(lanMs: number): { deadline: number } {
    const ms = distantTimeout(lanMs, this.roundTripMs);
    return {
      get deadline() {
        return Date.now() + ms;
      },
    };
  }

  #write<T>(key: string, write: () => Promise<T>): Promise<T> {
    return this.#writes.run(key, () => this.#call(`write ${key}`, write));
  }

  /** Removes a key from all leases except `kept`, so that they do not write their old value again after an outage. */
  #forget(key: string, kept?: EtcdLease): void {
    for (const lease of this.#leases) if (lease !== kept) lease.forget(key);
  }

  /**
   * Runs a read. It is repeated if there is no answer, because it has no side effects. After a timeout, the same read gets
   * more time: a large answer on a slow link would never arrive.
   */
  #read<T>(what: string, request: (limit: { deadline: number }) => Promise<T>): Promise<T> {
    return this.#call(what, async () => {
      const [ms, start] = [this.#slowReads.get(what) ?? CALL_MS, monotonicClock.now()];
      try {
        const answer = await REPEATED.execute(() => request(this.#within(ms)));
        if (monotonicClock.now() - start < SHORT_CALL_MS) this.#slowReads.delete(what);
        return answer;
      } catch (error) {
        if (error instanceof GRPCDeadlineExceededError && !isUnsent(error))
          this.#slowReads.set(what, Math.min(4 * ms, SLOW_CALL_MS));
        throw error;
      }
    });
  }

  async #call<T>(what: string, request: () => Promise<T>): Promise<T> {
    try {
      await this.#recovery.wait(distantTimeout(RECOVERY_MS, this.roundTripMs));
      return await request();
    } catch (error) {
      if (isUnanswered(error)) this.#recovery.start(error);
      throw storeError(what, this.#options.urls, error);
    }
  }
}
