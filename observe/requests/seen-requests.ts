/**
 * Remembers which HTTP and Kafka requests one client has sent to one port of a server, so that `weir policy suggest`
 * can write L7 rules that allow them. `RequestLog` keeps one `SeenHttp` or `SeenKafka` for each such client and port,
 * and their method `since` returns the rules. Memory is bounded: beyond a limit, the rules become wider instead of
 * more.
 */
import { pathWithoutTokens } from '../../base/core/index.ts';
import { decideKafka, KAFKA_API_KEYS, kafkaApiName } from '../../policy/index.ts';
import type { HttpRequest, HttpRule, KafkaRequest, KafkaRule } from '../../policy/index.ts';
import { type Entry, SeenPaths } from './seen-paths.ts';

/** The most methods that are kept apart. Further ones, and those with unusual names, get rules for any method. */
const MAX_METHODS = 12;
/** The most pairs of an API key and a topic. Further ones get rules for any topic. */
const MAX_PAIRS = 500;
const TOPIC = /^[-\w.]{1,255}$/;
const ANY_TOPIC = '*';
const ROLES: Record<string, KafkaRule['role']> = {
  produce: 'produce',
  fetch: 'consume',
  sharefetch: 'consume',
};

export type SavedPaths = [method: string, entries: Entry[]][];

export class SeenHttp {
  readonly #methods = new Map<string, SeenPaths>();

  get size(): number {
    return [...this.#methods.values()].reduce((sum, { size }) => sum + size, 0);
  }

  add({ method, path }: HttpRequest, now: number): void {
    this.#methodPaths(method).add(pathWithoutTokens(path), now);
  }

  saved(): SavedPaths {
    return [...this.#methods].map(([method, paths]) => [method, paths.entries()]);
  }

  restore(saved: SavedPaths): void {
    for (const [method, entries] of saved)
      for (const entry of entries) this.#methodPaths(method).restore(entry);
  }

  #methodPaths(method: string): SeenPaths {
    const hasRoom = this.#methods.has(method) || this.#methods.size < MAX_METHODS;
    const key = hasRoom && /^[A-Z]{1,16}$/.test(method) ? method : '';
    const paths = this.#methods.get(key) ?? new SeenPaths();
    this.#methods.set(key, paths);
    return paths;
  }

  since(time: number): HttpRule[] {
    return [...this.#methods].flatMap(([method, paths]) =>
      paths.since(time).map((path) => ({ ...(method !== '' && { method }), ...(path !== '' && { path }) })),
    );
  }
}

/** A kind of Kafka request that was seen. The API key is the number of its operation, such as 0 for produce. */
export interface Pair {
  apiKey: number;
  /** The topic; undefined if the request has none. */
  topic: string | undefined;
  lastSeen: number;
}

/** Returns a rule that allows a pair: the role `produce` or `consume` for those requests, and else just its API key. */
function ruleFor({ apiKey, topic }: Pair): KafkaRule {
  const name = kafkaApiName(apiKey);
  const role = ROLES[name];
  return {
    ...(role ? { role } : { apiKey: name }),
    ...(topic !== undefined && topic !== ANY_TOPIC && { topic }),
  };
}

/** Ranks pairs for `since`. Roles with topics come first, because they allow most other requests too. */
function pairRank(pair: Pair): number {
  if (pair.topic === undefined) return 2;
  return ruleFor(pair).role === undefined ? 1 : 0;
}

export class SeenKafka {
  readonly #pairs = new Map<string, Pair>();

  get size(): number {
    return this.#pairs.size;
  }

  add({ apiKey, topics }: KafkaRequest, lastSeen: number): void {
    if (!KAFKA_API_KEYS.has(kafkaApiName(apiKey))) return;
    if (topics.length === 0) this.#pairs.set(`${apiKey}`, { apiKey, topic: undefined, lastSeen });
    for (const name of topics) {
      const hasRoom = this.size < MAX_PAIRS || this.#pairs.has(`${apiKey} ${name}`);
      const topic = hasRoom ? name : ANY_TOPIC;
      if (TOPIC.test(name)) this.#pairs.set(`${apiKey} ${topic}`, { apiKey, topic, lastSeen });
    }
  }

  saved(): Pair[] {
    return [...this.#pairs.values()];
  }

  restore(pairs: readonly Pair[]): void {
    for (const pair of pairs) {
      const key = pair.topic === undefined ? `${pair.apiKey}` : `${pair.apiKey} ${pair.topic}`;
      if (pair.lastSeen > (this.#pairs.get(key)?.lastSeen ?? 0)) this.#pairs.set(key, pair);
    }
  }

  /** Returns rules that allow the pairs seen since a time. A pair gets no rule if an earlier one already allows it. */
  since(time: number): KafkaRule[] {
    const pairs = [...this.#pairs.values()].filter(({ lastSeen }) => lastSeen >= time);
    const rulesSoFar: { rule: number; match: KafkaRule }[] = [];
    for (const pair of pairs.toSorted((a, b) => pairRank(a) - pairRank(b))) {
      const topics = pair.topic === undefined ? [] : [pair.topic];
      const request = { kind: 'kafka' as const, apiKey: pair.apiKey, apiVersion: 0, clientID: '', topics };
      if (!decideKafka([rulesSoFar], request).isAllowed) rulesSoFar.push({ rule: 0, match: ruleFor(pair) });
    }
    return rulesSoFar.map(({ match }) => match);
  }
}
