/** Questions to the agents of other hosts. */
import { PEER_CHANNEL_PORT, type PeerChannel } from './nodes/peer-channel.ts';

/** As it travels. An agent that knows no questions takes it as a query for connections, and has no `answer`. */
export interface Question {
  question: string;
  body: unknown;
  seconds: 0;
}

interface OtherHosts {
  /** Undefined until the agent serves. */
  readonly channel: Pick<PeerChannel, 'request'> | undefined;
  readonly peers: ReadonlyMap<string, { address: string }>;
}

export class Questions {
  #hosts: OtherHosts | undefined;
  readonly #handlers = new Map<string, (body: never) => unknown>();

  /** Called in a cluster, before the agent restores its state. */
  connect(hosts: OtherHosts): void {
    this.#hosts = hosts;
  }

  addressOf(node: string): string | undefined {
    return this.#hosts?.peers.get(node)?.address;
  }

  /** Names of the other hosts, also of those that are switched off. */
  get others(): string[] {
    return [...(this.#hosts?.peers.keys() ?? [])];
  }

  /** Answers a kind of question from now on. Body and answer are sent as JSON; the answer may take up to 15 s. */
  handle(question: string, handler: (body: never) => unknown): void {
    this.#handlers.set(question, handler);
  }

  /** Resolves to the answer of a host. Rejects with the reason why there is none, as a part of a sentence. */
  async ask(node: string, question: string, body: unknown, timeoutMs?: number): Promise<unknown> {
    const answer = await this.askIfKnown(node, question, body, timeoutMs);
    if (answer === undefined) throw new Error('it has an older version of weir');
    return answer;
  }

  /** The same as `ask`, but resolves to undefined if the host's version does not know the question. */
  async askIfKnown(node: string, question: string, body: unknown, timeoutMs?: number): Promise<unknown> {
    const observe: Question = { question, body, seconds: 0 };
    const channel = this.#hosts?.channel;
    if (channel === undefined) throw new Error('this agent is still starting');
    const reply = await channel.request(node, PEER_CHANNEL_PORT, { observe }, timeoutMs);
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
