/**
 * Saves TLS handshakes between weir's proxy and servers. When HAProxy intercepts a container's HTTPS, it opens its own
 * TLS connection to the server. Resuming an earlier session is faster than a full handshake, but a container must never
 * resume a session of another identity. (An identity is a group of containers that the policy treats alike.)
 *
 * HAProxy caches sessions for each `server` line of a backend. So the lines in the configuration, which all clients
 * share, have resumption turned off. When a container has connected repeatedly, this file adds copies of these lines
 * for its identity alone, with resumption, to the running process. The names of the copies have a suffix, and
 * `CLIENTS_MAP` leads from a client's address to that suffix.
 *
 * The copies stay until the process ends, because HAProxy 2 would delete a line that idle connections still refer to.
 */
import { describeError } from '../../../base/core/index.ts';
import type { EngineOptions, RequestRecord } from '../engine.ts';
import { SHARED } from '../../../base/process/index.ts';
import type { Control } from './control.ts';
import { pemDigest } from './pem.ts';
import { CLIENTS_MAP, RULE_MAPS } from './interception-maps.ts';
import { resumingServer } from './interception-config.ts';
import type { TlsSetup } from './tls-setup.ts';

/**
 * The number of connections after which a client gets its own lines. Adding them stops all threads for some
 * milliseconds.
 */
const MIN_CONNECTIONS = 8;
/** A line takes about 20 kB. Further identities make full handshakes. */
const MAX_LINES = 512;
/** The limit of tracked clients, because the identity of each address is checked every second. */
const MAX_CLIENTS = 256;

interface Client {
  identity: string;
  /** The source ports of the client's first connections, by which they are counted. */
  ports: Set<number>;
}

export class ServerSessions {
  readonly #options: Pick<EngineOptions, 'identityAt' | 'log'>;
  /** The tracked clients, by address. */
  readonly #clients = new Map<string, Client>();
  /** Whether `CLIENTS_MAP` in the process has to be replaced. */
  #isStale = true;

  constructor(options: Pick<EngineOptions, 'identityAt' | 'log'>) {
    this.#options = options;
  }

  /** Marks the map as outdated. Call it for each process that starts or is taken over. */
  forget(): void {
    this.#isStale = true;
  }

  /**
   * Whether `load` has work: a container has reached `MIN_CONNECTIONS`, or such a container's address has lost its
   * identity.
   */
  get isDue(): boolean {
    for (const [address, client] of this.#clients) {
      if (this.#options.identityAt?.(address) === client.identity) continue;
      this.#clients.delete(address);
      this.#isStale ||= isFrequent(client);
    }
    return this.#isStale;
  }

  /** Counts the connection of a request inside intercepted TLS, until its client has `MIN_CONNECTIONS`. */
  count({ client: { address, port }, serverName, verdict }: RequestRecord): void {
    if (serverName === undefined || verdict === 'denied') return;
    const known = this.#clients.get(address);
    if (known === undefined ? this.#clients.size === MAX_CLIENTS : isFrequent(known)) return;
    const identity = known?.identity ?? this.#options.identityAt?.(address);
    if (identity === undefined) return;
    const client = { identity, ports: (known?.ports ?? new Set<number>()).add(port) };
    this.#clients.set(address, client);
    this.#isStale ||= isFrequent(client);
  }

  /**
   * Adds the lines and replaces the map in the running process. The map's file stays empty, because a new process has
   * none of these lines, and a request fails if its line is missing.
   */
  async load(control: Control, { origins }: TlsSetup): Promise<void> {
    if (!this.isDue) return;
    this.#isStale = false;
    const entries = await this.#addLines(control, origins).catch((error: unknown) => {
      this.#options.log.warn('cannot resume sessions with servers', { reason: describeError(error) });
      return [];
    });
    await control.replaceMap(`${SHARED}/${CLIENTS_MAP}`, entries).catch((error: unknown) => {
      this.#isStale = true;
      throw error;
    });
  }

  /** Adds the missing `server` lines, and returns the entries of the map: each address with the suffix of its lines. */
  async #addLines(control: Control, origins: TlsSetup['origins']): Promise<string[]> {
    const frequentClients = [...this.#clients].filter(([, client]) => isFrequent(client));
    if (frequentClients.length === 0) return [];
    const present = new Set((await control.ask('show servers conn')).match(/^\S+-own\S+/gm));
    const entries: string[] = [];
    for (const [address, { identity }] of frequentClients) {
      const suffix = `-own${pemDigest(identity)}`;
      const missing = linesWith(suffix, origins).filter(({ name }) => !present.has(name));
      if (missing.length > 0 && present.size + missing.length > MAX_LINES) continue;
      for (const { name, options } of missing) {
        await control.expect(`add server ${name} ${options}`, /^New server[^\n]*$/);
        await control.expect(`enable server ${name}`);
        present.add(name);
      }
      entries.push(`${address} ${suffix}`);
    }
    return entries;
  }
}

/** Whether a client has connected often enough to get its own lines. */
function isFrequent({ ports }: Client): boolean {
  return ports.size === MIN_CONNECTIONS;
}

/**
 * Returns the `server` lines of one identity: one for each backend and each origin (set of TLS settings to servers).
 */
function linesWith(suffix: string, origins: TlsSetup['origins']): { name: string; options: string }[] {
  return origins
    .map((origin) => resumingServer(origin, suffix))
    .flatMap(({ name, options }) => RULE_MAPS.map((backend) => ({ name: `${backend}/${name}`, options })));
}
