/**
 * Repeats a change of a block list on the other hosts of a cluster, for `--all-hosts`. Each host keeps lists of its own,
 * and makes its own checks against lock-out. Nothing is stored for a host that does not answer, so the result names it.
 */
import { randomUUID } from 'node:crypto';
import { promisify } from 'node:util';
import { createGunzip, gzip } from 'node:zlib';
import { type api, describeError } from '../../base/core/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { ListChange } from './list-change.ts';

const QUESTION = 'change a block list';
const OUTCOME_QUESTION = 'outcome of the change of a block list';
/** A large import can take longer than a question may. So a host answers `busy` after this time, and is asked again. */
const BUSY_MS = 5_000;
/** The time after which a host forgets a change, which also ends the questions about it. */
const KEEP_MS = 600_000;

type Answer = api.BlockChange | 'busy';
type Hosts = Pick<Questions, 'others' | 'ask' | 'handle'>;
/** The files of an import are compressed, and in base64. */
type Question = { id: string; change: ListChange; body: string };

export class OtherHosts {
  readonly #questions: Hosts;
  readonly #received = new Map<string, Promise<api.BlockChange>>();

  /** `apply` makes a change that another host has sent. */
  constructor(
    questions: Hosts,
    apply: (change: ListChange, body: AsyncIterableIterator<Buffer>) => Promise<api.BlockChange>,
  ) {
    this.#questions = questions;
    questions.handle(QUESTION, ({ id, change, body }: Question) => {
      this.#remember(id, apply(change, unpack(body)));
      return this.#answer(id);
    });
    questions.handle(OUTCOME_QUESTION, (id: string) => this.#answer(id));
  }

  get exist(): boolean {
    return this.#questions.others.length > 0;
  }

  /** Sends a change to all hosts if it asks for that, and resolves to the outcome on each. */
  async repeat(change: ListChange, chunks: readonly Buffer[]): Promise<api.BlockHostChange[]> {
    const { others } = this.#questions;
    if (change.query.allHosts !== true)
      return others.map((node) => ({ node, state: 'unchanged', messages: [] }));
    const body = (await promisify(gzip)(Buffer.concat(chunks), { level: 1 })).toString('base64');
    return Promise.all(others.map((node) => this.#ask(node, { id: randomUUID(), change, body })));
  }

  #remember(id: string, outcome: Promise<api.BlockChange>): void {
    this.#received.set(id, outcome);
    setTimeout(() => this.#received.delete(id), KEEP_MS).unref();
  }

  async #answer(id: string): Promise<Answer> {
    const outcome = this.#received.get(id);
    if (outcome === undefined) throw new Error('its agent has restarted, or takes too long');
    const busy = new Promise<Answer>((resolve) => void setTimeout(resolve, BUSY_MS, 'busy').unref());
    return Promise.race([outcome, busy]);
  }

  async #ask(node: string, question: Question): Promise<api.BlockHostChange> {
    try {
      let answer = (await this.#questions.ask(node, QUESTION, question)) as Answer;
      while (answer === 'busy')
        answer = (await this.#questions.ask(node, OUTCOME_QUESTION, question.id)) as Answer;
      return { node, state: 'changed', messages: answer.warnings };
    } catch (error) {
      return { node, state: 'unconfirmed', messages: [describeError(error)] };
    }
  }
}

async function* unpack(body: string): AsyncGenerator<Buffer> {
  yield* createGunzip().end(Buffer.from(body, 'base64'));
}
