/**
 * Writes to the audit log which container has used which secret. A use is an HTTP request into which weir's proxy has
 * put a secret, such as an API key, for the container.
 *
 * A line for each request would let a container push all other lines out of the log. So only the first use for each DNS
 * name is logged at once. Further uses are counted, and logged as one line for each secret and client every five
 * minutes.
 */
import { type AuditChange, backgroundTasks, pairText, type Supervisor } from '../../base/core/index.ts';
import type { AuditLog } from '../../base/feature/index.ts';
import { cachedForBatch, type Monitor } from '../../observe/index.ts';
import type { Requests } from './requests.ts';

/**
 * The limit of DNS names that are counted separately for one secret and client. If the secret is for a pattern such as
 * `*.example.com`, a container can choose any number of names.
 */
const MAX_NAMES = 16;
/** The name under which the uses for all further names are counted. */
const OTHER_NAMES = '*';

export interface SecretUse {
  secret: string;
  /** The container, or else the address of the client. */
  client: { container: string } | { address: string };
  /** The DNS name to which the secret was sent. */
  name: string;
  /** Milliseconds since 1970. */
  time: number;
}

/** The uses of one secret by one client. A series ends when the client makes none between two calls of `flush`. */
interface Series extends Pick<SecretUse, 'secret' | 'client'> {
  /** Uses that are not written yet, by name. */
  counts: Map<string, number>;
  /** The times of the first and the last use that is not written yet. */
  first: number | undefined;
  last: number;
  /** Whether there was no use since the last `flush`. */
  isIdle: boolean;
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}

export class SecretUses {
  readonly #write: (change: AuditChange) => void;
  readonly #series = new Map<string, Series>();

  constructor(write: (change: AuditChange) => void) {
    this.#write = write;
  }

  /** Writes the first use for a name at once, and counts the others. */
  add({ secret, client, name, time }: SecretUse): void {
    const key = pairText(secret, 'container' in client ? client.container : client.address);
    const series = this.#series.get(key) ?? {
      secret,
      client,
      counts: new Map(),
      first: undefined,
      last: 0,
      isIdle: false,
    };
    this.#series.set(key, series);
    series.isIdle = false;
    const { counts } = series;
    if (!counts.has(name) && counts.size < MAX_NAMES) {
      counts.set(name, 0);
      this.#write({
        event: 'secret.use',
        secret,
        ...client,
        requests: { [name]: 1 },
        first: timeText(time),
        last: timeText(time),
      });
      return;
    }
    const counted = counts.has(name) ? name : OTHER_NAMES;
    counts.set(counted, (counts.get(counted) ?? 0) + 1);
    series.first ??= time;
    series.last = time;
  }

  /** Writes one line for each secret and client with counted uses. */
  flush(): void {
    for (const [key, series] of this.#series) {
      const { secret, client, counts, last, first = last } = series;
      const used = [...counts].filter(([, count]) => count > 0);
      if (used.length > 0)
        this.#write({
          event: 'secret.use',
          secret,
          ...client,
          requests: Object.fromEntries(used),
          first: timeText(first),
          last: timeText(last),
        });
      for (const [name] of used) counts.set(name, 0);
      if (series.isIdle) this.#series.delete(key);
      Object.assign(series, { first: undefined, isIdle: true });
    }
  }
}

const FLUSH_MS = 5 * 60_000;

interface Sources {
  supervisor: Supervisor;
  requests: Requests;
  monitor: Monitor;
}

/** Writes the uses of secrets by containers to the audit log. */
export function auditSecretUses(parts: Sources, log: AuditLog): ReturnType<typeof backgroundTasks> {
  const uses = new SecretUses((change) => log.write({ origin: 'agent' }, change));
  const clientOf = cachedForBatch((address: string) => clientAt(parts, address));
  const nameOf = cachedForBatch((host: string) => host.slice(0, 260).toLowerCase().replace(/:\d+$/, ''));
  parts.requests.onRequest.add(({ secrets, client, request, time }) => {
    if (secrets === undefined || request.kind !== 'http') return;
    const name = nameOf(request.host);
    for (const secret of secrets) uses.add({ secret, client: clientOf(client.address), name, time });
  });
  const task = {
    name: 'log the uses of secrets',
    afterMs: FLUSH_MS,
    everyMs: FLUSH_MS,
    run: () => uses.flush(),
  };
  const { serve, close } = backgroundTasks(parts.supervisor, [task]);
  return {
    serve,
    close: async () => {
      await close();
      uses.flush();
    },
  };
}

/** Returns the container with an address, or the last one that had it: a record can arrive after its container has ended. */
function clientAt({ monitor: { names } }: Sources, address: string): SecretUse['client'] {
  const { endpoint, identity } = names.partyAt(address);
  const found = names.container(endpoint, address, identity) ?? names.lastContainer(address);
  return found === undefined ? { address } : { container: found.name };
}
