/**
 * Keeps the last use of each rule of `weir protect`, and marks those that are unused for long. The history is too short
 * for that: a certificate is renewed only every two months. Each host keeps the uses by its own containers.
 */
import { type api, inTurns } from '../../../base/core/index.ts';
import type { Seen } from '../../suggest/index.ts';
import { afterWatching, type Outage } from '../auto/outages.ts';
import type { HostQuestions } from '../host-reports.ts';
import { type Line, timeText } from '../protection.ts';
import type { StateFile } from '../state-file.ts';
import { findUses, useKey } from './matching.ts';

/** @limit policy | days without a use after which `weir protect` offers to remove a rule | The rule stays in force. */
const UNUSED_DAYS = 90;
const UNUSED_MS = UNUSED_DAYS * 86_400_000;
const QUESTION = 'rule-uses';
/** The page asks every few seconds, so an update is reused for this many times as long as it took. */
const REUSE_TIMES = 20;

/** Since when a host has had a rule, and its last use there or 0. */
export type Use = [key: string, since: number, lastUsed: number];

export interface UseSources {
  file: StateFile<Use[]>;
  questions: HostQuestions;
  lines(): readonly Line[];
  /** Returns what this host has recorded. */
  observe(): Promise<Pick<Seen, 'seen' | 'lookups' | 'running'>>;
  outages(): Outage[];
  now(): number;
}

interface Answer {
  uses: Use[];
  outages: Outage[];
}

export class RuleUses {
  readonly #sources: UseSources;
  #uses: Use[] = [];
  #last: { update: Promise<void>; lines: readonly Line[]; until: number } | undefined;

  constructor(sources: UseSources) {
    this.#sources = sources;
    sources.questions.handle(QUESTION, () => this.#answer());
  }

  async load(): Promise<void> {
    this.#uses = (await this.#sources.file.load((uses) => uses.every((use) => use.length === 3))) ?? [];
  }

  /** Call it far more often than the history forgets. Rejects if the file cannot be written. */
  async save(): Promise<void> {
    if (this.#uses.length + this.#sources.lines().length === 0) return;
    await this.#sources.file.save((await this.#answer()).uses);
  }

  /** Adds the uses on all hosts. No rule counts as unused while a host does not answer. */
  async annotate(rules: readonly api.ProtectedRule[]): Promise<api.ProtectedRule[]> {
    if (rules.length === 0) return [];
    const [own, others] = await Promise.all([
      this.#answer(),
      this.#sources.questions.askAll<Answer>(QUESTION, {}),
    ]);
    const answers = [own, ...others.answers.values()];
    const byKey = Map.groupBy(
      answers.flatMap((answer) => answer.uses),
      ([key]) => key,
    );
    const outages = answers.flatMap((answer) => answer.outages);
    const all = rules.map((rule): api.ProtectedRule => {
      const uses = rule.action === 'allow' ? byKey.get(useKey(rule)) : undefined;
      if (uses === undefined) return rule;
      const lastUsed = Math.max(...uses.map((use) => use[2]));
      const idleSince = Math.max(lastUsed, Math.min(...uses.map((use) => use[1])));
      const isUnused =
        others.unavailable.length === 0 &&
        afterWatching(idleSince, UNUSED_MS, outages) <= this.#sources.now();
      return {
        ...rule,
        ...(lastUsed > 0 && { lastUsed: timeText(lastUsed) }),
        ...(isUnused && { isUnused }),
      };
    });
    // `--remove` takes an entry from both directions.
    const needed = new Set(
      all.flatMap(({ subject, entry, isUnused }) => (isUnused ? [] : `${subject} ${entry}`)),
    );
    return all.map(({ isUnused, ...rule }) =>
      isUnused && !needed.has(`${rule.subject} ${rule.entry}`) ? { ...rule, isUnused } : rule,
    );
  }

  async #answer(): Promise<Answer> {
    const [lines, began] = [this.#sources.lines(), performance.now()];
    if (this.#last?.lines !== lines || this.#last.until < began) {
      const last = { lines, until: Infinity, update: this.#update(lines) };
      last.update = last.update.finally(
        () => (last.until = began + (performance.now() - began) * REUSE_TIMES),
      );
      this.#last = last;
    }
    await this.#last.update;
    return { uses: this.#uses, outages: this.#sources.outages() };
  }

  async #update(lines: readonly Line[]): Promise<void> {
    const found = await inTurns(findUses(lines, await this.#sources.observe()));
    const known = new Map(this.#uses.map((use) => [use[0], use]));
    this.#uses = Array.from(found, ([key, time]): Use => {
      const [, since = this.#sources.now(), lastUsed = 0] = known.get(key) ?? [];
      return [key, since, Math.max(lastUsed, time)];
    });
  }
}
