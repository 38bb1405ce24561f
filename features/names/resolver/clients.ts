/**
 * Finds the rules for a query by the address of its client. The agent sends them in advance, but some reach the resolver
 * a moment after the query, and it cannot foresee every server that a container will ask. `prepare` covers both cases.
 */
import { monotonicClock } from '../../../base/core/index.ts';
import type { NameRules } from '../proxy/name-rules.ts';
import type { ResolverParts } from './answers.ts';
import { ClientRules } from './client-rules.ts';
import { type Client, pathKey, type QueryPath } from './protocol.ts';
import { BRIEF_MS, LONG_MS } from './questions.ts';

/** The agent is asked for the same client and path at most this often. */
const REFRESH_MS = 100;
/** The rules for a query about which nothing is known. */
const UNKNOWN: NameRules = { isAllowed: () => false, isTemporary: () => true, onAnswer: () => undefined };

export class Clients {
  readonly #parts: ResolverParts;
  readonly #byKey = new Map<string, ClientRules>();
  readonly #byAddress = new Map<string, ClientRules>();
  /** The recent questions, by client, patience and path. */
  readonly #asked = new Map<string, { at: number; reply: Promise<unknown> | undefined }>();

  constructor(parts: ResolverParts) {
    this.#parts = parts;
  }

  at(address: string): ClientRules | undefined {
    return this.#byAddress.get(address);
  }

  all(): Iterable<ClientRules> {
    return this.#byKey.values();
  }

  /** Sets the client for an endpoint, or deletes it. */
  set(key: string, client: Client | undefined): void {
    const known = this.#byKey.get(key);
    for (const address of known?.client.addresses ?? [])
      if (this.at(address) === known) this.#byAddress.delete(address);
    if (client === undefined) return void this.#byKey.delete(key);
    const rules = known ?? new ClientRules(this.#parts, client);
    if (rules.client.identity !== client.identity) rules.forget();
    rules.client = client;
    this.#byKey.set(key, rules);
    for (const address of client.addresses) this.#byAddress.set(address, rules);
  }

  /**
   * Returns the rules for a query that a container has sent to `server` itself. Returns undefined if the container has
   * neither secrets nor rules with DNS names.
   */
  direct(address: string, server: string, protocol: number): NameRules | undefined {
    const rules = this.at(address);
    return rules?.client.hasNames === false
      ? undefined
      : (rules?.on({ server, protocol, isOfDocker: false }) ?? UNKNOWN);
  }

  /** Returns the rules for a query that a container has sent to Docker's server or its gateway, and that goes to `server`. */
  forwarded(address: string, server: string, protocol: number): NameRules {
    return this.at(address)?.on({ server, protocol, isOfDocker: true }) ?? UNKNOWN;
  }

  /** Returns a promise if the agent should first send the rules for a query that a container has sent to `server` itself. */
  prepare(
    address: string,
    server: string,
    protocol: number,
    { expectsRules = false } = {},
  ): Promise<unknown> | undefined {
    const rules = this.at(address);
    if (rules === undefined) return this.refresh(address, LONG_MS);
    const path = { server, protocol, isOfDocker: false };
    const { hasNames, gateways, paths, namespace } = rules.client;
    if (!(hasNames || expectsRules) || gateways.has(server) || paths.has(pathKey(path)))
      return namespace === undefined ? this.refresh(address, BRIEF_MS) : undefined;
    return this.refresh(address, rules.on(path) === undefined ? LONG_MS : BRIEF_MS, path);
  }

  /**
   * Returns a promise if a query to Docker's server lacks its rules. That happens while a container starts: the agent
   * describes it before Docker has stored its servers.
   */
  prepareForwarded(address: string, server: string, protocol: number): Promise<unknown> | undefined {
    const path = { server, protocol, isOfDocker: true };
    return this.at(address)?.on(path) === undefined ? this.refresh(address, LONG_MS, path) : undefined;
  }

  /** Asks the agent for the current items of a client, unless it has just sent them. */
  refresh(client: string, patienceMs: number, path?: QueryPath): Promise<unknown> | undefined {
    const [key, now] = [`${client} ${patienceMs} ${path && pathKey(path)}`, monotonicClock.now()];
    for (const [each, { at, reply }] of this.#asked) {
      if (now - at < REFRESH_MS) break;
      if (reply === undefined) this.#asked.delete(each);
    }
    const known = this.#asked.get(key);
    if (known !== undefined) return known.reply;
    const asked = { at: now, reply: this.#parts.ask('refresh', { client, path }, patienceMs) };
    if (asked.reply === undefined) return undefined;
    this.#asked.set(key, asked);
    void asked.reply.then(() => (asked.reply = undefined));
    return asked.reply;
  }
}
