/**
 * Lets a Docker command such as `docker run` succeed although weir's agent dies while dockerd is calling it as a
 * network plugin. dockerd retries such a call, but without its body. So this file saves each call in a file, its
 * record, until the call is answered, and the restarted agent takes the body from there.
 *
 * A retry names only the method, so it is matched to a record only if a mistake is impossible or harmless: if all
 * records of that method have the same body, or if all of them are retried and their responses are empty.
 *
 * Example: two `NetworkDriver.Leave` calls are interrupted, and both retries arrive within 250 ms. Each runs one of the
 * two bodies, because both responses are `{}`. Two different `IpamDriver.RequestAddress` calls are refused instead,
 * because each could get the other's address.
 */
import { randomUUID } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicClock } from './clock.ts';
import type { Clock } from './clock.ts';
import { describeError } from './errors.ts';
import type { Log } from './log.ts';

/**
 * dockerd retries a call 1, 3, 7 and 15 s after the interruption, then gives up. On a busy machine, the last request may
 * wait long for a new agent.
 */
const RETRY_PERIOD_MS = 60_000;
/** The time to wait for further retries. Calls that were interrupted together are retried at about the same time. */
const GATHER_MS = 250;

/** Calls with the response `{}`. If all interrupted ones are retried, any request may run any of them. */
const EMPTY_RESPONSE =
  /\.(ReleaseAddress|ReleasePool|DeleteNetwork|DeleteEndpoint|Leave|(Program|Revoke)ExternalConnectivity)$/;

/** A call that a previous process did not finish. */
interface Interrupted {
  file: string;
  method: string;
  body: string;
  /** When the call was found to be interrupted, on the monotonic clock. */
  since: number;
}

export interface UnfinishedCallsOptions {
  /** Should be on a tmpfs: records are useless after a reboot, and a disk write per call would be slow. */
  folder: string;
  log: Log;
  clock?: Clock;
}

export class UnfinishedCalls {
  readonly #folder: string;
  readonly #log: Log;
  readonly #clock: Clock;
  #interrupted: Interrupted[];
  #isClosed = false;
  /** The calls that `accept` has recorded, and for which `begin` was not called yet. */
  readonly #accepted: { method: string; body: string; file: string }[] = [];
  /** Retried calls by method. They wait until all calls that are retried together have arrived. */
  readonly #gathering = new Map<string, { count: number; bodies: Promise<string[]> }>();

  /** Reads the records of previous processes. Only one process may use a folder. */
  constructor({ folder, log, clock = monotonicClock }: UnfinishedCallsOptions) {
    this.#folder = folder;
    this.#log = log;
    this.#clock = clock;
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    this.#interrupted = readdirSync(folder).map((name) => this.#read(name));
  }

  /**
   * Records a call from the bytes of its HTTP request, before the HTTP server has parsed it. `begin` then takes over this
   * record. Ignores an incomplete request.
   */
  accept(request: Buffer): void {
    const [head = '', body = ''] = request.toString('utf8').split('\r\n\r\n', 2);
    const method = /^POST \/(\S+) /.exec(head)?.[1];
    const length = Number(/^content-length: (\d+)$/im.exec(head)?.[1] ?? 0);
    if (method === undefined || length === 0 || Buffer.byteLength(body) !== length) return;
    this.#accepted.push({ method, body, file: this.#write(method, body) });
  }

  /** Records a call. Call the returned function right before the response is sent: it removes the record. */
  begin(method: string, body: string): () => void {
    const index = this.#accepted.findIndex((call) => call.method === method && call.body === body);
    const file = this.#accepted.splice(index, index < 0 ? 0 : 1)[0]?.file ?? this.#write(method, body);
    return () => {
      if (!this.#isClosed) removeRecord(file);
    };
  }

  #write(method: string, body: string): string {
    const file = join(this.#folder, randomUUID());
    try {
      writeFileSync(file, JSON.stringify({ method, body }), { mode: 0o600 });
    } catch (error) {
      this.#log.debug('cannot record a call of Docker', { method, reason: describeError(error) });
    }
    return file;
  }

  /** Keeps the records of calls that still run, because their responses do not reach Docker any more. */
  close(): void {
    this.#isClosed = true;
  }

  /**
   * Returns the body of the interrupted call that a request without a body retries. Returns undefined if that is not
   * certain: more calls are retried than recorded, or calls with different bodies and responses were interrupted.
   */
  async bodyOf(method: string): Promise<string | undefined> {
    const gathering = this.#gathering.get(method) ?? { count: 0, bodies: this.#gather(method) };
    this.#gathering.set(method, gathering);
    const index = gathering.count++;
    return (await gathering.bodies)[index];
  }

  /** Returns the bodies of all calls that are retried together, or [] if the assignment is not certain. */
  async #gather(method: string): Promise<string[]> {
    await sleep(GATHER_MS);
    const count = this.#gathering.get(method)?.count ?? 0;
    this.#gathering.delete(method);
    this.#forgetOld();
    const candidates = this.#interrupted.filter((call) => call.method === method || call.method === '');
    // an unreadable record has an empty method and an empty body
    const haveSameBody = new Set(candidates.map(({ body }) => body)).size === 1;
    const areAllRetried = count === candidates.length && candidates.every(({ body }) => body !== '');
    const isCertain =
      count <= candidates.length && (haveSameBody || (areAllRetried && EMPTY_RESPONSE.test(method)));
    this.#log.info('Docker retries calls that a restart of the agent interrupted', {
      method,
      retried: count,
      recorded: candidates.length,
      isCertain,
    });
    // if all recorded calls were retried, drop their records even without a match: dockerd does not retry them again
    const bodies = isCertain || count >= candidates.length ? this.#take(candidates.slice(0, count)) : [];
    return isCertain ? bodies : [];
  }

  #take(calls: Interrupted[]): string[] {
    this.#forget(calls);
    return calls.map(({ body }) => body);
  }

  #forgetOld(): void {
    const now = this.#clock.now();
    this.#forget(this.#interrupted.filter(({ since }) => now - since > RETRY_PERIOD_MS || since > now));
  }

  #forget(calls: Interrupted[]): void {
    this.#interrupted = this.#interrupted.filter((call) => !calls.includes(call));
    for (const { file } of calls) removeRecord(file);
  }

  /** Reads a record and adds the time of the interruption, in case this process ends early too. */
  #read(name: string): Interrupted {
    const file = join(this.#folder, name);
    const now = this.#clock.now();
    try {
      const record = JSON.parse(readFileSync(file, 'utf8')) as Pick<Interrupted, 'method' | 'body'> & {
        since?: number;
      };
      const { method, body, since = now } = record;
      writeFileSync(file, JSON.stringify({ method, body, since }));
      return { file, method, body, since };
    } catch {
      // the record is truncated, so it may belong to any method
      return { file, method: '', body: '', since: now };
    }
  }
}

/** Removes a record. It may be missing, if it could not be written. */
function removeRecord(file: string): void {
  try {
    unlinkSync(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
}
