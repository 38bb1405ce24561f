/**
 * Some commands need data that only another host's agent has, such as `weir policy suggest`. This file provides remote
 * calls for them. A "question" is a named request with a JSON body. A feature registers a handler for it with `handle`,
 * and calls that handler on another host with `ask`. Without a cluster, there are no hosts to call.
 */
import { PEER_CHANNEL_PORT, type PeerChannel, type RequestTimeout } from './nodes/peer-channel.ts';

/**
 * A question in its wire format. `seconds` is for an older agent, which knows only one remote call: the query for the
 * connections of the last `seconds`. It reads a question as that query, and its reply has no `answer`.
 */
export interface Question {
  question: string;
  body: unknown;
  seconds: 0;
}

interface OtherHosts {
  /** The channel to the other hosts. It is undefined until the agent's `serve` step. */
  readonly channel: Pick<PeerChannel, 'request'> | undefined;
  readonly peers: ReadonlyMap<string, { address: string }>;
  roundTripTo?(node: string): number;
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
   * Registers the handler for the question with this name. Body and answer are sent as JSON. The handler may take up to
   * 15 s.
   */
  handle(question: string, handler: (body: never) => unknown): void {
    this.#handlers.set(question, handler);
  }

  /**
   * Sends a question to a host, and resolves to its answer. If there is none, it rejects with a message that can
   * continue a sentence, such as "it has an older version of weir".
   */
  async ask(node: string, question: string, body: unknown, timeout?: RequestTimeout): Promise<unknown> {
    const answer = await this.askIfKnown(node, question, body, timeout);
    if (answer === undefined) throw new Error('it has an older version of weir');
    return answer;
  }

  /** Works like `ask`, but resolves to undefined if the host's version does not know the question. */
  async askIfKnown(
    node: string,
    question: string,
    body: unknown,
    timeout?: RequestTimeout,
  ): Promise<unknown> {
    const observe: Question = { question, body, seconds: 0 };
    const channel = this.#hosts?.channel;
    if (channel === undefined) throw new Error('this agent is still starting');
    // The receiver (features/multi-host/outage.ts) treats a message as a call if it has the field `observe`.
    const reply = await channel.request(node, PEER_CHANNEL_PORT, { observe }, timeout);
    const { answer, error } = (reply ?? {}) as { answer?: unknown; error?: string };
    if (error !== undefined) throw new Error(error);
    return answer;
  }

  /** Returns the reply to a question of another host. */
  async reply({ question, body }: Question): Promise<{ answer?: unknown; error?: string }> {
    try {
      return { answer: await this.#handlers.get(question)?.(body as never) };
    } catch (error) {
      return { error: error instanceof Error ? error.message : String(error) };
    }
  }
}
