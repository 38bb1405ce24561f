/**
 * Implements `weir allow --ask`, with which a user builds up a container's egress rules while it runs. It follows the
 * flows of one container or of all, and shows each new denial once, with the entry that would allow it. The user
 * answers yes or no, or types another rule, and the agent adds the chosen entry to the running container.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, CommandError, type Io } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { addAllows, addedText, requireContainer } from './allow-calls.ts';
import { NARROWER } from './confirm-opening.ts';
import { denialText, inert, shellWord } from './denial-text.ts';
import { type Denial, describeDenial } from './denial.ts';
import { FlowFollower } from './follow-flows.ts';
import { Lookups } from './lookups.ts';
import { withOffer } from './numbered-hosts.ts';
import { localhostEntry } from './report.ts';

/** The polling interval. It is also long enough for the other queries of the same lookup to arrive. */
const POLL_MS = 100;
/** The limit of waiting denials for each container. A further denial is offered when it occurs again. */
const MAX_WAITING = 50;
/** The most denials that are remembered as offered. The oldest is then forgotten, and can be offered again. */
const MAX_OFFERED = 10_000;
/** The most containers whose lookups are remembered. The oldest is then forgotten. */
const MAX_CONTAINERS = 1_000;

interface Offer {
  container: string;
  denial: Denial;
}

/** The denials that have not been offered yet. */
class Offers {
  readonly #waiting: Offer[] = [];
  readonly #offered = new Set<string>();
  readonly #lookups = new Map<string, Lookups>();

  add(flow: api.Flow): void {
    const { containerName: container, cluster } = flow.source;
    if (container === undefined || cluster !== undefined) return;
    const lookups = this.#lookups.getOrInsertComputed(container, () => new Lookups());
    if (this.#lookups.size > MAX_CONTAINERS) this.#lookups.delete(this.#lookups.keys().next().value!);
    const denial = describeDenial(lookups.add(flow));
    if (denial === undefined || denial.isExpected) return;
    const key = `${container} ${flow.source.endpointId} ${denial.allow ?? JSON.stringify(denial)}`;
    if (this.#offered.has(key)) return;
    if (this.#waiting.filter((offer) => offer.container === container).length >= MAX_WAITING) return;
    if (this.#offered.add(key).size > MAX_OFFERED) this.#offered.delete(this.#offered.values().next().value!);
    this.#waiting.push({ container, denial });
  }

  /** Returns the next denial. It skips lookups that only repeat another one, such as with a search domain. */
  take(): Offer | undefined {
    const offer = this.#waiting.shift();
    return offer && this.#lookups.get(offer.container)?.isVariant(offer.denial) ? this.take() : offer;
  }
}

/** The lines of standard input. */
class Answers implements Disposable {
  readonly #lines: string[] = [];
  readonly #io: Io;
  readonly #isTerminal: boolean;
  readonly #close: () => void;
  #hasEnded = false;

  constructor(io: Io) {
    const input = io.openStdin();
    const reader = createInterface({ input, terminal: false });
    reader.on('line', (line) => this.#lines.push(line.trim())).on('close', () => (this.#hasEnded = true));
    [this.#io, this.#isTerminal, this.#close] = [io, input.isTTY === true, () => reader.close()];
  }

  get isOver(): boolean {
    return this.#io.interrupted.aborted || (this.#hasEnded && this.#lines.length === 0);
  }

  /**
   * Asks a question, and resolves to the next line. In a terminal, lines typed before the question are discarded,
   * because a container controls what is asked next.
   */
  async to(question: string): Promise<string> {
    if (this.#isTerminal) this.#lines.length = 0;
    this.#io.out(question);
    while (this.#lines.length === 0 && !this.isOver) await sleep(POLL_MS);
    if (!this.#isTerminal || this.isOver) this.#io.out('\n');
    return this.#lines.shift() ?? '';
  }

  /** Rejects with CommandError unless the user agrees to what a rule opens. A pipe would agree without reading it. */
  async confirm(opened: string): Promise<void> {
    if (!this.#isTerminal)
      throw new CommandError(inert(opened), { hint: 'to confirm, run weir allow CONTAINER RULE --yes' });
    if (!/^y(es)?$/i.test(await this.to(`  ${inert(opened)}\n  Go on? [y/N] `)))
      throw new CommandError(NARROWER);
  }

  [Symbol.dispose](): void {
    this.#close();
  }
}

/** Resolves to the rule to add, or to undefined to keep denying. */
async function ruleFor(answers: Answers, item: string): Promise<string | undefined> {
  for (;;) {
    const answer = await answers.to(`  allow ${shellWord(item)}? [y/N, or another rule] `);
    if (/^y(es)?$/i.test(answer)) return item;
    if (/^(no?)?$/i.test(answer)) return undefined;
    // Anything that looks like a preset, a name or a port is taken as a rule. Other answers repeat the question.
    if (/^@|[.:]\w/.test(answer)) return answer.replace(/^(['"])(.*)\1$/, '$2');
  }
}

/** Offers one denial, and adds the chosen rule. If the agent refuses a rule that the user has typed, it asks again. */
async function offer(
  io: Io,
  answers: Answers,
  { container, denial }: Offer,
  add: (rule: string) => Promise<void>,
): Promise<void> {
  io.out(`${inert(container)}: denied ${denialText(denial)}\n`);
  if (denial.hint !== undefined) io.out(`  hint: ${inert(denial.hint)}\n`);
  const localhost = localhostEntry(denial);
  if (localhost !== undefined)
    return io.out(
      `  no allow helps: the server listens only on localhost; use weir run --allow ${localhost}\n`,
    );
  if (denial.allow === undefined) return io.out(`  no allow helps: ${inert(denial.reason ?? '')}\n`);
  for (const each of denial.alsoOpens ?? []) io.out(`  the rule also opens ${inert(each)}\n`);
  const wider = withOffer(denial).offer;
  if (wider !== undefined)
    io.out(
      `  if the number changes, type ${shellWord(wider.allow)}, which opens ${inert(wider.alsoOpens)}\n`,
    );
  for (let rule; (rule = await ruleFor(answers, denial.allow)) !== undefined;) {
    try {
      return await add(rule);
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      io.err(`  not added: ${error.message}\n`);
      if (rule === denial.allow) return;
    }
  }
}

/** Runs until the user interrupts it, or standard input ends. */
export async function ask(io: Io, client: Client, id: string | undefined, seconds?: number): Promise<void> {
  // Without a container, the call only checks that the agent supports allows.
  const found: Partial<api.ContainerAllows> =
    id === undefined
      ? await client.call('listAllows').then(() => ({}))
      : await client.call('getAllows', { id: requireContainer(id) });
  const offers = new Offers();
  let lastGap = '';
  const follower = new FlowFollower(client, found.container, {
    onFlow: (flow) => (offers.add(flow), void (lastGap = '')),
    onGap: (reason) => {
      if (reason !== lastGap) io.err(`warning: denials may be missing: ${inert((lastGap = reason))}\n`);
    },
  });
  using answers = new Answers(io);
  const add = async (container: string, rule: string): Promise<void> => {
    const request = { rules: [rule], ...(seconds !== undefined && { seconds }) };
    const added = await addAllows(client, found.containerId ?? container, request, (opened) =>
      answers.confirm(opened),
    );
    io.out(`  ${addedText(added, seconds)}`);
    for (const warning of added.warnings) io.err(`  warning: ${inert(warning)}\n`);
  };
  io.out(`Waiting for denials of ${inert(found.container ?? 'all containers')}; Ctrl-C ends it\n`);
  try {
    while (!answers.isOver) {
      await sleep(POLL_MS);
      const next = offers.take();
      if (next !== undefined) await offer(io, answers, next, (rule) => add(next.container, rule));
    }
  } finally {
    follower.stop();
  }
}
