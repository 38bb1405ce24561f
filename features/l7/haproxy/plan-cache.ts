/**
 * Remembers the results of the slow functions that interception-plan.ts calls. The plan is computed again for each DNS
 * answer with a new name, while the client waits, and nearly all of it is as before. For 1,000 names, the first plan
 * takes about 100 ms, and the next ones less than 5.
 */
import type { InterceptedGroup } from '../engine.ts';
import { nameLines, patternLine, REFUSED } from './interception-maps.ts';
import { authorityFile, keyPairFile, type PemFile } from './pem.ts';
import { rulesText, type SiteRules, siteRules } from './site-rules.ts';

/** A method that is named after a function returns that function's result. Callers must not change it. */
export class PlanCache {
  readonly #names = new Memo<string[]>();
  readonly #refusals = new Memo<string[]>();
  readonly #rules = new Memo<SiteRules>();
  /** By PEM and then by use, because a key of both would be a long new string for each lookup. */
  readonly #keyPairs = new Memo<Map<string, PemFile | undefined>>();
  readonly #authorities = new Memo<PemFile | undefined>();

  /** Forgets what the last plan has not used. Call it before each plan. */
  nextRound(): void {
    for (const memo of [this.#names, this.#refusals, this.#rules, this.#keyPairs, this.#authorities])
      memo.nextRound();
  }

  nameLines(slot: number, name: string, addresses: readonly string[], value: string): string[] {
    const key = [slot, name, value, ...addresses].join(' ');
    return this.#names.get(key, () => nameLines(slot, name, addresses, value));
  }

  /** Returns a `patternLine` for each pattern, which refuses its names. */
  refusalLines(slot: number, patterns: readonly string[]): string[] {
    const key = [slot, ...patterns].join(' ');
    return this.#refusals.get(key, () => patterns.map((pattern) => patternLine(slot, pattern, REFUSED)));
  }

  /** Sites with equal rules get the same object, by which the plan lists these rules once. */
  siteRules(site: InterceptedGroup): SiteRules {
    return this.#rules.get(rulesText(site), () => siteRules(site));
  }

  keyPairFile(pem: string, use: string): PemFile | undefined {
    const byUse = this.#keyPairs.get(pem, () => new Map());
    if (!byUse.has(use)) byUse.set(use, keyPairFile(pem, use));
    return byUse.get(use);
  }

  authorityFile(pem: string): PemFile | undefined {
    return this.#authorities.get(pem, () => authorityFile(pem));
  }
}

/** A cache that keeps a result for as long as each round uses it. */
export class Memo<Value> {
  readonly #entries = new Map<string, { value: Value; round: number }>();
  #round = 0;

  get(key: string, make: () => Value): Value {
    const entry = this.#entries.get(key) ?? { value: make(), round: -1 };
    if (entry.round < 0) this.#entries.set(key, entry);
    entry.round = this.#round;
    return entry.value;
  }

  nextRound(): void {
    for (const [key, { round }] of this.#entries) if (round < this.#round) this.#entries.delete(key);
    this.#round++;
  }
}
