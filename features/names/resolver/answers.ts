/**
 * Allows the addresses in the answers that one container gets, with one write to a BPF map for each
 * (bpf/lib/policy/named.h). The map itself says which grants an address has so far, so a new process needs no history.
 *
 * An answer waits for the agent only if the policy lacks a peer for its grants (policy/resolve/named-peers.ts), or if the
 * proxy has to learn the address, to intercept TLS.
 */
import { monotonicClock } from '../../../base/core/index.ts';
import type { ResolverMaps } from '../../../bpf/index.ts';
import type { Grants } from '../../../policy/index.ts';
import type { Client, LoggedAnswer, LogRecord } from './protocol.ts';
import { type Ask, BRIEF_MS, LONG_MS } from './questions.ts';
import type { ResolverState, SubjectIndex } from './state.ts';

/**
 * The addresses that one container can add while the agent does not read the log, so that it cannot fill the map. The agent
 * has the same limit, and also evicts (learned/learned-names.ts).
 */
const MAX_UNREAD = 8192;
/** An equal answer within this time needs no write and no record. */
const RECENT_MS = 1000;
/** The proxy keeps the certificate of a name for longer than this. */
const PREPARED_MS = 30_000;
const MAX_PREPARED = 4096;

export interface ResolverParts {
  state: ResolverState;
  named: Pick<ResolverMaps['named'], 'get' | 'set'>;
  log: (record: LogRecord) => void;
  ask: Ask;
}

/** What an answer still needs from the agent: nothing, the proxy's preparation, or a peer. */
type Lack = 'nothing' | 'proxy' | 'peer';

export class Answers {
  readonly #parts: ResolverParts;
  readonly #client: () => Client;
  #unread = 0;
  #recent = { answers: new Set<string>(), until: 0, version: 0 };
  /** The time at which the proxy was last known to have an answer. */
  readonly #prepared = new Map<string, number>();

  constructor(parts: ResolverParts, client: () => Client) {
    this.#parts = parts;
    this.#client = client;
  }

  /** Call it when the agent has read the log. */
  noteRead(): void {
    this.#unread = 0;
  }

  /**
   * Allows addresses under these names. Returns a promise if they cannot be used yet. It resolves to whether the container
   * may get them.
   */
  allow(names: string[], addresses: string[], ttl: number): Promise<boolean> | undefined {
    const key = `${names.join()} ${addresses.join()}`;
    const recent = this.#recentAnswers();
    if (recent.has(key)) return undefined;
    const lacks = names.map((name) => this.#allow(name, addresses, ttl));
    if (lacks.includes('peer')) return this.#ask(key, names, LONG_MS) ?? Promise.resolve(false);
    const preparedAt = this.#prepared.get(key);
    if (!lacks.includes('proxy') || monotonicClock.now() - (preparedAt ?? -Infinity) < PREPARED_MS) {
      recent.add(key);
      return undefined;
    }
    // Without the agent, the container gets the addresses all the same: the proxy may know them, or else refuses them.
    return this.#ask(key, names, preparedAt === undefined ? LONG_MS : BRIEF_MS)?.then(() => true);
  }

  /** Call it when the container's rules have changed. */
  forget(): void {
    this.#prepared.clear();
  }

  #ask(key: string, names: string[], patienceMs: number): Promise<boolean> | undefined {
    return this.#parts.ask('prepare', { names }, patienceMs)?.then((reply) => {
      if (reply === undefined) return false;
      if (this.#prepared.size >= MAX_PREPARED) this.#prepared.clear();
      this.#prepared.set(key, monotonicClock.now());
      return true;
    });
  }

  #recentAnswers(): Set<string> {
    const [now, { version }] = [monotonicClock.now(), this.#parts.state];
    if (now > this.#recent.until || version !== this.#recent.version)
      this.#recent = { answers: new Set(), until: now + RECENT_MS, version };
    return this.#recent.answers;
  }

  #allow(name: string, addresses: string[], ttl: number): Lack {
    const { state, log } = this.#parts;
    const {
      container,
      number,
      identity,
      addresses: [client = ''],
    } = this.#client();
    const [subject, written] = [state.subject(identity), [] as LoggedAnswer['written']];
    const lack = subject === undefined ? 'nothing' : this.#writeAll(subject, name, addresses, written);
    log({ type: 'learned', container, number, identity, client, name, addresses, ttl, written });
    return lack;
  }

  #writeAll(
    subject: SubjectIndex,
    name: string,
    addresses: string[],
    written: LoggedAnswer['written'],
  ): Lack {
    const { isExternal, site } = this.#parts.state.host;
    const selectors = subject.grants.selecting(name);
    let lack: Lack = 'nothing';
    for (const address of selectors.length === 0 ? [] : addresses) {
      const grants = subject.grants.of(subject.grants.at(address, selectors, site));
      const needsProxy = subject.grants.needsProxy(grants);
      if ((grants === 0n && !needsProxy) || !isExternal(address)) continue;
      if (grants !== 0n && !this.#write(subject, address, grants, written)) lack = 'peer';
      else if (lack === 'nothing' && (subject.isLoading || needsProxy)) lack = 'proxy';
    }
    return lack;
  }

  /** Adds grants to those of an address. Returns false if only the agent can do that. */
  #write(subject: SubjectIndex, address: string, grants: Grants, written: LoggedAnswer['written']): boolean {
    const { named } = this.#parts;
    const { number: container, identity } = this.#client();
    const key = { address, container, subject: identity };
    const present = named.get(key)?.identity ?? 0;
    const before = present === 0 ? 0n : subject.grantsOf.get(present);
    const peer = before === undefined ? undefined : subject.peers.get(before | grants);
    if (peer === present) return true;
    if (peer === undefined || (present === 0 && this.#unread >= MAX_UNREAD)) return false;
    try {
      named.set(key, { identity: peer, former: 0, since: 0 });
    } catch {
      return false; // The map is full, and the agent can evict addresses.
    }
    this.#unread++;
    written.push([address, peer]);
    return true;
  }
}
