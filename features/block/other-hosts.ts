/**
 * Sends the changes of `weir block --all-hosts` to the other hosts of a cluster: at once for the command, and later to
 * each host that was down or has joined since. Every host sends all changes that it knows, so the one that has run the
 * command may be gone. Without such changes, nothing is sent.
 */
import { type api, describeError, monotonicClock } from '../../base/core/index.ts';
import { MAX_ANSWER_MS, type Questions } from '../../cluster/index.ts';
import type { SharedChange } from './change-log.ts';
import type { ListChange } from './list-change.ts';
import type { SharedChanges } from './shared-changes.ts';

const QUESTION = 'change a block list';
const OUTCOME_QUESTION = 'outcome of the change of a block list';
const MISSING_QUESTION = 'missing changes of block lists';
/** A large import can take longer than a question may. So a host answers `busy` after this time, and is asked again. */
const BUSY_MS = 5_000;
/** The time after which a host forgets the outcome of a change, which also ends the questions about it. */
const KEEP_MS = 600_000;
/** A host that is up to date is asked again after this time, because it may have lost its state folder. */
const RECHECK_MS = 300_000;

/** The warnings of a change, or the IDs of the missing changes. */
type Answer = string[] | 'busy';
type Hosts = Pick<Questions, 'others' | 'ask' | 'handle'>;
/** The files of an import are compressed, and in base64. */
type Question = { change: SharedChange; body: string; isLate: boolean };

const outcomeKey = ({ change, isLate }: Question): string => `${change.id} ${isLate}`;

export class OtherHosts {
  readonly #questions: Hosts;
  readonly #shared: SharedChanges;
  readonly #outcomes = new Map<string, Promise<string[]>>();
  readonly #checkedAt = new Map<string, number>();
  /** The reasons why hosts could not be brought up to date. */
  readonly #failures = new Map<string, string>();
  readonly #catchingUp = new Set<string>();
  /** The number of received changes that are being applied. */
  #applying = 0;

  constructor(questions: Hosts, shared: SharedChanges) {
    this.#questions = questions;
    this.#shared = shared;
    questions.handle(QUESTION, (question: Question) => this.#receive(question));
    questions.handle(OUTCOME_QUESTION, (key: string) => this.#answer(key));
    questions.handle(MISSING_QUESTION, (ids: string[]): Answer => {
      const known = new Set(shared.log.state.changes.map(({ id }) => id));
      // A host that is busy with a large import must not get it again from all others.
      return this.#applying > 0 ? 'busy' : ids.filter((id) => !known.has(id));
    });
  }

  get exist(): boolean {
    return this.#questions.others.length > 0;
  }

  /** Makes a change here with `apply`, and on all hosts if it asks for that. The result has the outcome on each. */
  async change(
    wanted: ListChange,
    apply: () => Promise<api.BlockChange>,
    chunks: readonly Buffer[],
  ): Promise<api.BlockChange> {
    const { others } = this.#questions;
    if (wanted.query.allHosts !== true) {
      const result = await apply();
      if (wanted.how !== 'delete') this.#shared.log.state.localTimes.set(wanted.list, Date.now());
      if (!this.exist) return result;
      return { ...result, otherHosts: others.map((node) => ({ node, state: 'unchanged', messages: [] })) };
    }
    const { result, change, body } = await this.#shared.originate(wanted, apply, chunks);
    const question = { change, body: body.toString('base64'), isLate: false };
    const outcomes = others.map(async (node): Promise<api.BlockHostChange> => {
      try {
        return { node, state: 'changed', messages: await this.#send(node, question) };
      } catch (error) {
        this.#failures.set(node, describeError(error));
        return { node, state: 'unconfirmed', messages: [describeError(error)] };
      }
    });
    return { ...result, otherHosts: await Promise.all(outcomes) };
  }

  /** Sends each host the changes that it lacks. Never rejects. Calls may overlap, so a silent host delays no other. */
  async catchUp(): Promise<void> {
    const [{ others }, { log }] = [this.#questions, this.#shared];
    const { upToDate } = log.state;
    for (const node of upToDate) if (!others.includes(node)) upToDate.delete(node);
    if (log.current().length === 0) return this.#failures.clear();
    const isDue = (node: string): boolean =>
      !upToDate.has(node) || monotonicClock.now() - (this.#checkedAt.get(node) ?? -Infinity) > RECHECK_MS;
    const due = others.filter((node) => isDue(node) && !this.#catchingUp.has(node));
    await Promise.all(due.map((node) => this.#sendMissing(node)));
  }

  /** Returns the lines for `weir status` about changes that this host or another one lacks. */
  warnings(): string[] {
    const behind = this.#questions.others
      .filter((node) => this.#failures.has(node) && !this.#shared.log.state.upToDate.has(node))
      .map(
        (node) =>
          `${node} has not confirmed all changes of --all-hosts (${this.#failures.get(node)}): weir keeps trying`,
      );
    return [...this.#shared.warnings(), ...behind];
  }

  async #sendMissing(node: string): Promise<void> {
    const { log } = this.#shared;
    const [{ changes: before, upToDate }, changes] = [log.state, log.current()];
    this.#catchingUp.add(node);
    try {
      const ids = changes.map(({ id }) => id);
      const answer = await this.#ask(node, MISSING_QUESTION, ids);
      if (answer === 'busy') return;
      const missing = new Set(answer);
      for (const change of changes.filter(({ id }) => missing.has(id))) {
        upToDate.delete(node);
        await this.#send(node, {
          change,
          body: (await log.readBody(change)).toString('base64'),
          isLate: true,
        });
      }
      if (log.state.changes === before) upToDate.add(node);
      this.#checkedAt.set(node, monotonicClock.now());
      this.#failures.delete(node);
    } catch (error) {
      this.#failures.set(node, describeError(error));
    } finally {
      this.#catchingUp.delete(node);
    }
  }

  async #send(node: string, question: Question): Promise<string[]> {
    let answer = await this.#ask(node, QUESTION, question);
    while (answer === 'busy') answer = await this.#ask(node, OUTCOME_QUESTION, outcomeKey(question));
    return answer;
  }

  /** Waits as long as a question may take, because an import can delay the answer `busy`. */
  #ask(node: string, question: string, body: unknown): Promise<Answer> {
    return this.#questions.ask(node, question, body, MAX_ANSWER_MS) as Promise<Answer>;
  }

  #receive(question: Question): Promise<Answer> {
    const key = outcomeKey(question);
    this.#applying++;
    const outcome = this.#shared
      .receive(question.change, Buffer.from(question.body, 'base64'), question.isLate)
      .finally(() => this.#applying--);
    this.#outcomes.set(key, outcome);
    setTimeout(() => this.#outcomes.delete(key), KEEP_MS).unref();
    return this.#answer(key);
  }

  async #answer(key: string): Promise<Answer> {
    const outcome = this.#outcomes.get(key);
    if (outcome === undefined) throw new Error('its agent has restarted, or takes too long');
    const busy = new Promise<Answer>((resolve) => void setTimeout(resolve, BUSY_MS, 'busy').unref());
    return Promise.race([outcome, busy]);
  }
}
