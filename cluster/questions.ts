/**
 * Some commands need data that only another host's agent has, such as `weir policy suggest`. This file provides remote
 * calls for them. A "question" is a named request with a JSON body. A feature registers a handler for it with `handle`,
 * and calls that handler on the other hosts with `askAll`, or on one with `ask`. Without a cluster, there are no hosts
 * to call.
 */
import { type api, describeError } from '../base/core/index.ts';
import { PEER_CHANNEL_PORT, type PeerChannel, type RequestTimeout } from './nodes/peer-channel.ts';

/** The default time for a nearby host's answer. It is longer than that host waits for its Docker. */
export const ANSWER_MS = 6_000;

/** The question for the connections that a host has seen. weir 0.5.0 sends it without a name. */
export const OBSERVATIONS_QUESTION = 'observations';

interface Question {
  question: string;
  body: unknown;
}

interface Reply {
  answer?: unknown;
  error?: string;
}

interface OtherHosts {
  /** The channel to the other hosts. It is undefined until the agent's `serve` step. */
  readonly channel: Pick<PeerChannel, 'request'> | undefined;
  readonly peers: ReadonlyMap<string, { address: string }>;
  roundTripTo?(node: string): number;
}

export interface AskOptions {
  /** The default is `ANSWER_MS`. Say in a comment why a question needs another one. */
  timeout?: RequestTimeout | ((node: string) => RequestTimeout) | undefined;
  /** The default is all other hosts. */
  hosts?: readonly string[];
}

/** The outcome of `askAll`. Both parts are sorted by the name of the host. */
export interface Answers<T> {
  answers: Map<string, T>;
  unavailable: api.UnavailableHost[];
}

export class Questions {
  #hosts: OtherHosts | undefined;
  readonly #handlers = new Map<string, (body: never) => unknown>();

  /** Provides the other hosts and the channel to them. It is called in a cluster, before the agent restores its state. */
  connect(hosts: OtherHosts): void {
    this.#hosts = hosts;
  }

  addressOf(node: string): string | undefined {
    return this.#hosts?.peers.get(node)?.address;
  }

  /** Returns the round trip to a host in ms, or 0 if it is unknown. The timeout of `ask` grows with it. */
  roundTripTo(node: string): number {
    return this.#hosts?.roundTripTo?.(node) ?? 0;
  }

  /** Names of the other hosts, also of those that are switched off. */
  get others(): string[] {
    return [...(this.#hosts?.peers.keys() ?? [])];
  }

  /**
   * Registers the handler for the question with this name. Body and answer are sent as JSON. The handler must return a
   * value, and may take up to `MAX_ANSWER_MS`.
   */
  handle(question: string, handler: (body: never) => unknown): void {
    this.#handlers.set(question, handler);
  }

  /** Sends a question to the other hosts at once. Never rejects: a host without an answer is in `unavailable`. */
  async askAll<T>(question: string, body: unknown, { timeout, hosts }: AskOptions = {}): Promise<Answers<T>> {
    const nodes = (hosts ?? this.others).toSorted();
    const outcomes = await Promise.allSettled(
      nodes.map((node) =>
        this.ask(node, question, body, typeof timeout === 'function' ? timeout(node) : timeout),
      ),
    );
    const all: Answers<T> = { answers: new Map(), unavailable: [] };
    for (const [at, outcome] of outcomes.entries())
      if (outcome.status === 'fulfilled') all.answers.set(nodes[at]!, outcome.value as T);
      else all.unavailable.push({ node: nodes[at]!, reason: describeError(outcome.reason) });
    return all;
  }

  /**
   * Sends a question to a host, and resolves to its answer. If there is none, it rejects with a message that can
   * continue a sentence, such as "it has an older version of weir".
   */
  async ask(
    node: string,
    question: string,
    body: unknown,
    timeout: RequestTimeout = ANSWER_MS,
  ): Promise<unknown> {
    const channel = this.#hosts?.channel;
    if (channel === undefined) throw new Error('this agent is still starting');
    // weir 0.5.0 expects a question in the field `observe`. For observations, it expects and sends the bare values.
    const isBare = question === OBSERVATIONS_QUESTION;
    const observe = isBare ? body : { question, body };
    const reply = await channel.request(node, PEER_CHANNEL_PORT, { observe }, timeout);
    const { answer, error }: Reply = isBare ? { answer: reply } : (reply ?? {});
    if (error !== undefined) throw new Error(error);
    if (answer === undefined) throw new Error('it has an older version of weir');
    return answer;
  }

  /**
   * Returns the reply to a message of another host, or undefined if that is no question. It also reads a question
   * without the field `observe`, so the next release can leave that out.
   */
  reply(message: object): Promise<unknown> | undefined {
    const { observe = message } = message as { observe?: object };
    if ('question' in observe) return this.#run(observe as Question);
    if (observe === message) return undefined;
    return this.#run({ question: OBSERVATIONS_QUESTION, body: observe }).then(({ answer }) => answer);
  }

  async #run({ question, body }: Question): Promise<Reply> {
    try {
      return { answer: await this.#handlers.get(question)?.(body as never) };
    } catch (error) {
      return { error: error instanceof Error ? error.message : String(error) };
    }
  }
}
