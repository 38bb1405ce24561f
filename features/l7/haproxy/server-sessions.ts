/**
 * Lets the proxy resume TLS sessions with servers. HAProxy keeps a session for each `server` line, so the lines of its
 * configuration, which all clients share, keep none. An identity whose container connects repeatedly gets copies for
 * itself. They stay until the process ends, because HAProxy 2 would delete a line that idle connections still refer to.
 */
import { describeError } from '../../../base/core/index.ts';
import type { EngineOptions, RequestRecord } from '../engine.ts';
import { SHARED } from '../process.ts';
import type { Control } from './control.ts';
import { pemDigest } from './pem.ts';
import { CLIENTS_MAP, RULE_MAPS } from './site-maps.ts';
import { resumingServer } from './sites-config.ts';
import type { TlsSetup } from './tls-setup.ts';

/** Adding the lines stops all threads for some milliseconds, which fewer connections would not repay. */
const MIN_CONNECTIONS = 8;
/** A line takes about 20 kB. Further identities make full handshakes. */
const MAX_LINES = 512;
/** Each address is checked for its identity every second. */
const MAX_CLIENTS = 256;

interface Client {
  identity: string;
  /** The ports of its first connections. */
  ports: Set<number>;
}

export class ServerSessions {
  readonly #options: Pick<EngineOptions, 'identityAt' | 'log'>;
  /** By address. */
  readonly #clients = new Map<string, Client>();
  #isStale = true;

  constructor(options: Pick<EngineOptions, 'identityAt' | 'log'>) {
    this.#options = options;
  }

  /** Call it for each process that starts or is taken over. */
  forget(): void {
    this.#isStale = true;
  }

  /** Whether a container has earned lines, or the address of one has lost its identity. */
  get isDue(): boolean {
    for (const [address, client] of this.#clients) {
      if (this.#options.identityAt?.(address) === client.identity) continue;
      this.#clients.delete(address);
      this.#isStale ||= isRegular(client);
    }
    return this.#isStale;
  }

  count({ client: { address, port }, serverName, verdict }: RequestRecord): void {
    if (serverName === undefined || verdict === 'denied') return;
    const known = this.#clients.get(address);
    if (known === undefined ? this.#clients.size === MAX_CLIENTS : isRegular(known)) return;
    const identity = known?.identity ?? this.#options.identityAt?.(address);
    if (identity === undefined) return;
    const client = { identity, ports: (known?.ports ?? new Set<number>()).add(port) };
    this.#clients.set(address, client);
    this.#isStale ||= isRegular(client);
  }

  /** The map's file stays empty: a process that starts has no such lines, and a request fails if its line is missing. */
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

  /** Returns the entries of the map: each address with the suffix of its lines. */
  async #addLines(control: Control, origins: TlsSetup['origins']): Promise<string[]> {
    const regulars = [...this.#clients].filter(([, client]) => isRegular(client));
    if (regulars.length === 0) return [];
    const present = new Set((await control.ask('show servers conn')).match(/^\S+-own\S+/gm));
    const entries: string[] = [];
    for (const [address, { identity }] of regulars) {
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

function isRegular({ ports }: Client): boolean {
  return ports.size === MIN_CONNECTIONS;
}

function linesWith(suffix: string, origins: TlsSetup['origins']): { name: string; options: string }[] {
  return origins
    .map((origin) => resumingServer(origin, suffix))
    .flatMap(({ name, options }) => RULE_MAPS.map((backend) => ({ name: `${backend}/${name}`, options })));
}
