/**
 * A direct, authenticated channel between the agents of two hosts ("peers") of a cluster. Agents use it for remote
 * calls (questions.ts), and to tell each other about their containers while etcd is down. Each connection is a link
 * (../link.ts) that carries one message and its answer.
 *
 * The channel uses TLS with a pre-shared key that only the two hosts can derive (X25519), from the public keys that
 * they publish in etcd. So it needs no certificates, which a cluster on the user's own etcd may not have, and it
 * refuses a host as soon as that host's entry in etcd is deleted.
 */
import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
} from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Server, TLSSocket } from 'node:tls';
import { distantTimeout } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { connectWithKey, Link, listenWithKeys, remoteAddress } from '../link.ts';
import { CHECK_MS, DeadHostCheck, type Outage } from './dead-host.ts';

export const PEER_CHANNEL_PORT = 2482;
/** The name of the entry in the local store that has the private key. It is deleted when the host leaves its cluster. */
const KEY = 'cluster/trust/peer-key';
/** The maximum length of a message, in characters. It is high, because one message can have a whole policy or history. */
const MAX_LINE = 128 << 20;
const TIMEOUT_MS = 2_000;
/** Time that the receiver of a request has for its answer, and that it gives a sender at any distance for the request. */
export const MAX_ANSWER_MS = 15_000;
/**
 * The limit for connections from one address. A host has one at a time, but its containers can open more with its
 * address.
 */
const MAX_CONNECTIONS = 64;

/**
 * How long a request waits for a nearby host, in ms. With a number, it ends earlier if the host is dead (dead-host.ts).
 * Use `fullMs` where a missing answer permits or loses something, so that a wrong guess cannot do that. With
 * `connectMs`, such a request still ends if the host is `down` and has accepted no connection in that time.
 */
export type RequestTimeout = number | { fullMs: number; connectMs?: number };

export interface Peer {
  address: string;
  /** Further addresses from which it may connect. */
  addresses?: readonly string[];
  /** Its X25519 public key. Hosts of earlier versions publish none. */
  publicKey?: string;
}

export interface PeerChannelOptions {
  local: Pick<Store, 'get' | 'put'>;
  /** Name of this host. */
  node: string;
  /** Returns the other hosts by name. */
  peers: () => ReadonlyMap<string, Peer>;
  /** Returns the round trip to a host in ms, by which the timeouts of requests grow. */
  roundTripTo?: (node: string) => number;
  /** Returns what the probes show of a host; undefined if it runs, or if they show nothing. */
  outageOf?: (node: string) => Outage | undefined;
}

export class PeerChannel {
  readonly publicKey: string;
  readonly #options: PeerChannelOptions;
  readonly #privateKey: KeyObject;
  /** The open connections from each address, oldest first. */
  readonly #connections = new Map<string, Set<Socket>>();

  private constructor(options: PeerChannelOptions, key: string) {
    this.#options = options;
    this.#privateKey = createPrivateKey(key);
    this.publicKey = createPublicKey(key).export({ type: 'spki', format: 'pem' });
  }

  /** Creates the key of this host, if it has none. */
  static async open(options: PeerChannelOptions): Promise<PeerChannel> {
    const known = (await options.local.get(KEY))?.value as string | undefined;
    const key = known ?? generateKeyPairSync('x25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
    if (known === undefined) await options.local.put(KEY, key);
    return new PeerChannel(options, key);
  }

  /** Receives messages until the caller closes the server. `onMessage` returns the answer. Rejects if the port is in use. */
  listen(port: number, onMessage: (node: string, message: unknown) => unknown): Promise<Server> {
    const answer = async (sender: string, link: Link): Promise<void> => {
      const message = await link.receive(MAX_ANSWER_MS);
      if (!(await server).listening) throw new Error('the server is closed');
      link.send(await onMessage(sender, message));
      link.end();
    };
    const server = listenWithKeys(port, {
      handshakeMs: MAX_ANSWER_MS,
      // The client sends its host name as the PSK identity. The handshake succeeds only if it has that host's key.
      keyOf: (sender) => this.#preSharedKey(sender, sender),
      onConnection: (socket) => this.#admitConnection(socket),
      accept: (sender, socket) =>
        void answer(sender, new Link(socket, 0, MAX_LINE)).catch(() => socket.destroy()),
    });
    return server;
  }

  /** Resolves when the other host has handled the message. */
  async send(to: string, port: number, message: unknown): Promise<void> {
    await this.request(to, port, message, { fullMs: TIMEOUT_MS });
  }

  /** Resolves to the answer of the other host; undefined if it has none. */
  async request(
    to: string,
    port: number,
    message: unknown,
    timeout: RequestTimeout = MAX_ANSWER_MS,
  ): Promise<unknown> {
    const { node: identity, peers, roundTripTo } = this.#options;
    const [host, psk] = [peers().get(to)?.address, this.#preSharedKey(to, identity)];
    if (host === undefined || psk === null) throw new Error('it has published no key');
    const socket = connectWithKey(host, port, { psk, identity });
    const link = new Link(socket, roundTripTo?.(to), MAX_LINE);
    link.send(message);
    if (typeof timeout === 'number') this.#closeIfDead(socket, to);
    else if (timeout.connectMs !== undefined) this.#closeIfDown(socket, to, timeout.connectMs);
    return link.receive(typeof timeout === 'number' ? timeout : timeout.fullMs).finally(() => link.close());
  }

  /** Closes an outgoing connection as soon as its host turns out to be dead. */
  #closeIfDead(socket: TLSSocket, node: string): void {
    const { outageOf, roundTripTo } = this.#options;
    const check = new DeadHostCheck(roundTripTo?.(node) ?? 0);
    const timer = setInterval(() => {
      if (check.isDead(outageOf?.(node))) socket.destroy();
    }, CHECK_MS).unref();
    socket
      .once('connect', () => check.reach('accepted'))
      .once('secureConnect', () => check.reach('secured'))
      .once('close', () => clearInterval(timer));
  }

  /** Closes an outgoing connection that is not accepted after `connectMs`, if its host counts as failed by then. */
  #closeIfDown(socket: TLSSocket, node: string, connectMs: number): void {
    const { outageOf, roundTripTo } = this.#options;
    const check = (): void => {
      if (socket.connecting && outageOf?.(node) === 'down') socket.destroy();
    };
    // After a stall, timers fire before the socket is polled, so the check waits for that.
    const timer = setTimeout(
      () => setImmediate(check),
      distantTimeout(connectMs, roundTripTo?.(node)),
    ).unref();
    socket.once('close', () => clearTimeout(timer));
  }

  /** Closes a connection that is not from a host of the cluster, or else the oldest one if its address has too many. */
  #admitConnection(socket: Socket): void {
    const source = remoteAddress(socket);
    const peers = [...this.#options.peers().values()];
    if (!peers.some(({ address, addresses = [] }) => address === source || addresses.includes(source))) {
      socket.destroy();
      return;
    }
    const open = this.#connections.get(source) ?? new Set();
    this.#connections.set(source, open.add(socket));
    socket.once('close', () => open.delete(socket));
    if (open.size > MAX_CONNECTIONS) open.delete([...open][0]!.destroy());
  }

  /**
   * Returns the pre-shared key for connections between this host and `peer` that `sender`, one of the two, opens. Returns
   * null if the peer has no valid public key.
   */
  #preSharedKey(peer: string, sender: string): Buffer | null {
    try {
      const publicKey = createPublicKey(this.#options.peers().get(peer)?.publicKey ?? '');
      return createHmac('sha256', diffieHellman({ privateKey: this.#privateKey, publicKey }))
        .update(sender)
        .digest();
    } catch {
      return null;
    }
  }
}
