/** Asks all hosts for their open entries and their containers. */
import { type api, HostError } from '../../base/core/index.ts';
import type { Questions, RequestTimeout } from '../../cluster/index.ts';
import { ownEntitiesIn, type Rule } from '../../policy/index.ts';
import type { Outage } from './auto/outages.ts';
import type { Member } from './protection.ts';
import type { OpenEntry } from './review/open-entries.ts';

const QUESTION = 'review';
/** Shorter than the default, because each change and each end of a deadline waits for it. */
const REPORT_MS = 2_000;
/** The format of the stored rules that this release reads. weir 0.5.0 sends none, and refuses the field `protect`. */
export const FORMAT = 2;

export interface Report {
  entries: OpenEntry[];
  members: Member[];
  outages?: Outage[];
  format?: number;
}

export interface Reports extends Report {
  unavailable: api.UnavailableHost[];
  /** The hosts whose release cannot read these rules. */
  earlier: string[];
}

export type HostQuestions = Pick<Questions, 'others' | 'askAll' | 'handle'>;

export class HostReports {
  readonly #questions: HostQuestions;
  readonly #own: () => Promise<Report>;
  /** The hosts whose last answer has shown a release that can enforce these rules. */
  readonly #upToDate = new Set<string>();

  constructor(questions: HostQuestions, own: () => Promise<Report>) {
    this.#questions = questions;
    this.#own = own;
    questions.handle(QUESTION, own);
  }

  /** A host that does not answer passes `requireRelease`, so before a change, a host whose release is unknown gets the full timeout. */
  async collect(purpose: 'read' | 'change'): Promise<Reports> {
    const timeout = (node: string): RequestTimeout =>
      purpose === 'read' || this.#upToDate.has(node) ? REPORT_MS : { fullMs: REPORT_MS };
    const [own, { answers, unavailable }] = await Promise.all([
      this.#own(),
      this.#questions.askAll<Report>(QUESTION, {}, { timeout }),
    ]);
    for (const [node, { format }] of answers)
      if (format === FORMAT) this.#upToDate.add(node);
      else this.#upToDate.delete(node);
    const all = [own, ...answers.values()];
    return {
      entries: all.flatMap(({ entries }) => entries),
      members: all.flatMap(({ members }) => members),
      outages: all.flatMap(({ outages = [] }) => outages),
      unavailable,
      earlier: [...answers.keys()].filter((node) => !this.#upToDate.has(node)),
    };
  }
}

/** Whether weir 0.5.0 would refuse a rule. */
export function needsRelease(rule: Rule): boolean {
  return rule.protect !== undefined || ownEntitiesIn(rule).length > 0;
}

/** An earlier release would refuse these rules, and with them every later change of the policy. */
export function requireRelease({ earlier }: Pick<Reports, 'earlier'>): void {
  if (earlier.length > 0)
    throw new HostError(
      'CLUSTER_UNREACHABLE',
      `${earlier.join(', ')} cannot enforce this version's rules of weir protect, or rules with internet, hidden or broadcast`,
      {
        hint: 'upgrade weir on all hosts first',
      },
    );
}
