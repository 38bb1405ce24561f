/**
 * Keeps containers working across hosts while etcd is down. Normally a host learns of other hosts' containers from the
 * shared store, so one that starts during an outage would be unreachable.
 *
 * Instead, a host sends all its own containers over the "peer channel", a direct TCP connection between agents, to each
 * host that may lack them: to all hosts if it cannot write to the store itself, and otherwise to those that cannot read
 * from it. When the store is back, its records replace the sent ones.
 *
 * For example, `web` starts on host a while etcd is down. a sends its containers to b with `isCutOff`, and b sends its
 * own back. a repeats the message every 10 s. Once a has published `web`, it sends an empty message, and b lists the
 * store again.
 */
import type { Server } from 'node:net';
import {
  backgroundTasks,
  describeError,
  yieldToEventLoop,
  KeyedLock,
  monotonicClock,
} from '../../base/core/index.ts';
import type { Subsystem } from '../../base/core/index.ts';
import { PEER_CHANNEL_PORT as PORT, PeerChannel, type Questions } from '../../cluster/index.ts';
import type { ClusterContainers } from './containers/containers.ts';
import type { SharedContainer } from './containers/shared-container.ts';
import type { ClusterHosts } from './hosts.ts';
import type { MultiHostOptions } from './options.ts';

const SEND_MS = 1_000;
/**
 * The interval at which an unchanged message is repeated. A receiver that gets none for three times as long uses the
 * shared store's records again.
 */
const REPEAT_MS = 10_000;
/**
 * The number of messages per turn of the event loop. Opening a connection takes a millisecond or two, and hundreds of
 * hosts may need a message.
 */
const SENDS_PER_TURN = 5;

/** A message to another host. One without `containers` means that the shared store has them again. */
interface Message {
  containers?: [string, SharedContainer][];
  /** Whether the sender cannot reach the shared store, so that it needs the receiver's containers too. */
  isCutOff?: boolean;
}

/** Sends this host's containers to the hosts that cannot get them from the shared store. */
export class Sender {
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

  /**
   * Sends the present state to the hosts that do not have it. Never rejects. Without `retries`, it skips the hosts whose
   * last message has failed, so that the start of a container does not wait for them.
   */
  async send({ retries }: { retries: boolean }): Promise<void> {
    const { isUnpublished: isCutOff } = this.#containers;
    const behind = new Set([...this.#hosts.peers.keys()].filter((node) => isCutOff || this.#isBehind(node)));
    const message: Message =
      behind.size > 0 ? { containers: [...this.#containers.ownRecords()], isCutOff } : {};
    // Unreachable hosts are skipped, because their timeout would delay the next message to the others.
    const isDead = (node: string): boolean => this.#hosts.health.isUnreachable(node);
    for (const node of this.failures.keys()) if (isDead(node)) this.failures.delete(node);
    // This makes the message due at once when the host returns.
    for (const [node, last] of this.#sent) if (isDead(node)) last.at = -Infinity;
    const nodes = [...new Set([...behind, ...this.#sent.keys()])].filter(
      (node) => !isDead(node) && (retries || !this.failures.has(node)),
    );
    let turn = Promise.resolve();
    await Promise.all(
      nodes.map((node, at) => {
        if (at > 0 && at % SENDS_PER_TURN === 0) turn = turn.then(() => yieldToEventLoop());
        const own = turn;
        return this.#sending.run(node, () =>
          own.then(() => this.#sendTo(node, behind.has(node) ? message : {})),
        );
      }),
    );
  }

  /** Whether a host may lack this host's containers: it does not confirm them, or has recently reported `isCutOff`. */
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

interface Options extends Pick<MultiHostOptions, 'cluster' | 'store' | 'supervisor'> {
  containers: ClusterContainers;
  hosts: ClusterHosts;
  /** The remote calls between agents, which use the same port. */
  questions: Pick<Questions, 'reply'>;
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
    const channel = await PeerChannel.open({
      local,
      node: cluster.node,
      peers: () => hosts.peers,
      roundTripTo: (node) => hosts.roundTripTo(node),
      outageOf: (node) => hosts.health.outageOf(node),
    });
    hosts.channel = channel;
    sender ??= new Sender(channel, containers, hosts);
    server = await channel.listen(
      PORT,
      (node, message) => options.questions.reply(message as object) ?? receive(node, message as Message),
    );
  };
  const send = async (): Promise<void> => {
    await sender?.send({ retries: true });
    const [failure] = sender?.failures ?? [];
    // If this host reaches the store, a failure is not reported: the other host is probably switched off.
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
