/**
 * Sends this host's containers to the other hosts while either cannot reach the shared store, so that containers that start
 * meanwhile work across hosts. Each host sends only its own, and the store replaces them when it is back.
 */
import type { Server } from 'node:net';
import { backgroundTasks, describeError, KeyedLock, monotonicClock } from '../../base/core/index.ts';
import type { Subsystem } from '../../base/core/index.ts';
import { PEER_CHANNEL_PORT as PORT, PeerChannel } from '../../cluster/index.ts';
import type { ClusterContainers } from './containers/containers.ts';
import type { SharedContainer } from './containers/shared-container.ts';
import type { ClusterHosts } from './hosts.ts';
import type { SpanOptions } from './options.ts';

const SEND_MS = 1_000;
/** Interval for unchanged messages. Receivers return to the shared store after three times as long. */
const REPEAT_MS = 10_000;

/** Without containers: the shared store has them again. */
interface Message {
  containers?: [string, SharedContainer][];
  /** Whether the sender cannot reach the shared store, so that it needs the receiver's containers too. */
  isCutOff?: boolean;
}

class Sender {
  readonly #channel: PeerChannel;
  readonly #containers: ClusterContainers;
  readonly #hosts: ClusterHosts;
  /** The last message to each host during this outage. */
  readonly #sent = new Map<string, { text: string; at: number }>();
  /** Keeps the messages to each host in order. */
  readonly #sending = new KeyedLock();
  /** Hosts whose last message had `isCutOff`, with its time. */
  readonly cutOff = new Map<string, number>();
  /** Why hosts have not received the last message. */
  readonly failures = new Map<string, string>();

  constructor(channel: PeerChannel, containers: ClusterContainers, hosts: ClusterHosts) {
    this.#channel = channel;
    this.#containers = containers;
    this.#hosts = hosts;
  }

  /** Whether all hosts have this host's containers from the shared store. */
  get isIdle(): boolean {
    if (this.#containers.isUnpublished || this.#sent.size + this.failures.size > 0) return false;
    return ![...this.#hosts.peers.keys()].some((node) => this.#isBehind(node));
  }

  /** Sends the present state to the hosts that do not have it. Never rejects. */
  async send({ retries }: { retries: boolean }): Promise<void> {
    const { isUnpublished: isCutOff } = this.#containers;
    const behind = new Set([...this.#hosts.peers.keys()].filter((node) => isCutOff || this.#isBehind(node)));
    const message: Message =
      behind.size > 0 ? { containers: [...this.#containers.ownRecords()], isCutOff } : {};
    // the timeout of a dead host would delay the next message to the others
    const isDead = (node: string): boolean => this.#hosts.health.isUnreachable(node);
    for (const node of this.failures.keys()) if (isDead(node)) this.failures.delete(node);
    for (const [node, last] of this.#sent) if (isDead(node)) last.at = -Infinity;
    const nodes = [...new Set([...behind, ...this.#sent.keys()])].filter(
      (node) => !isDead(node) && (retries || !this.failures.has(node)),
    );
    await Promise.all(
      nodes.map((node) => this.#sending.run(node, () => this.#sendTo(node, behind.has(node) ? message : {}))),
    );
  }

  #isBehind(node: string): boolean {
    const since = this.cutOff.get(node) ?? -Infinity;
    return this.#containers.isBehind(node) || monotonicClock.now() < since + 2 * REPEAT_MS;
  }

  async #sendTo(node: string, message: Message): Promise<void> {
    const [text, at, last] = [JSON.stringify(message), monotonicClock.now(), this.#sent.get(node)];
    if (last?.text === text && at < last.at + REPEAT_MS && !this.failures.has(node)) return;
    this.#sent.set(node, { text, at });
    await this.#channel.send(node, PORT, message).then(
      () => this.failures.delete(node),
      (error: unknown) => this.failures.set(node, describeError(error)),
    );
    if (message.containers === undefined) for (const map of [this.#sent, this.failures]) map.delete(node);
  }
}

interface Options extends Pick<SpanOptions, 'cluster' | 'store' | 'supervisor'> {
  containers: ClusterContainers;
  hosts: ClusterHosts;
  /** Answers another host's query for the connections that this one has seen. */
  observe: (query: unknown) => Promise<unknown>;
}

export function openOutageExchange(options: Options): Subsystem {
  const { cluster, containers, hosts, store: local, supervisor } = options;
  let sender: Sender | undefined;
  let server: Server | undefined;
  const receive = (node: string, message: Message): void => {
    containers.receive(node, message.containers);
    const isNew = message.isCutOff === true && sender?.cutOff.has(node) === false;
    if (message.isCutOff === true) sender?.cutOff.set(node, monotonicClock.now());
    else sender?.cutOff.delete(node);
    if (isNew) void sender?.send({ retries: false });
  };
  const listen = async (): Promise<void> => {
    const channel = await PeerChannel.open({ local, node: cluster.node, peers: () => hosts.peers });
    hosts.channel = channel;
    sender ??= new Sender(channel, containers, hosts);
    server = await channel.listen(PORT, (node, message) => {
      const { observe } = message as { observe?: unknown };
      return observe === undefined ? receive(node, message as Message) : options.observe(observe);
    });
  };
  const send = async (): Promise<void> => {
    await sender?.send({ retries: true });
    const [failure] = sender?.failures ?? [];
    // otherwise, the other host is probably switched off
    if (failure !== undefined && containers.isUnpublished)
      throw new Error(`TCP port ${PORT} of ${failure.join(': ')}`);
  };
  containers.beforeStart.push(() => sender?.send({ retries: false }));
  const tasks = backgroundTasks(supervisor, [
    { name: 'receive containers from other hosts', run: listen },
    {
      name: 'send containers to other hosts',
      everyMs: SEND_MS,
      maxRetryMs: SEND_MS,
      run: () => (sender?.isIdle === false ? send() : undefined),
    },
  ]);
  const close = async (): Promise<void> => {
    await tasks.close();
    server?.close();
  };
  return { serve: tasks.serve, close };
}
