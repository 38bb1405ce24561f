/**
 * A UDP socket for IPv4 that receives and sends many datagrams in one system call. It is faster than Node's own socket,
 * which for each datagram makes a system call, allocates 64 KiB, calls into JavaScript, and wakes the receiver. The
 * agent's DNS proxy uses it.
 */
import { EventEmitter } from 'node:events';
import { closeSync } from 'node:fs';
import { lastErrno, libc, onReadable, writePointer } from '../ebpf/libbpf.ts';
import { ERRNO, KernelError } from '../failure.ts';
import {
  AF_INET,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
  SOCK_NONBLOCK,
  socketAddress,
} from '../netlink/socket-address.ts';

/** Datagrams per system call. Node also reads this many from a socket before it turns to the next one. */
const BATCH = 32;
const MAX_DATAGRAM = 2 ** 16;
/** The sizes of struct mmsghdr, iovec and sockaddr_in. */
const SIZE = { header: 64, vector: 16, address: 16 } as const;
/** Offsets in struct mmsghdr and, for `length`, in struct iovec. */
const AT = { nameLength: 8, vectors: 16, vectorCount: 24, received: 56, length: 8 } as const;

interface DatagramPeer {
  address: string;
  port: number;
}

interface Outgoing {
  message: Buffer;
  /** Undefined for the peer of a connected socket. */
  to: DatagramPeer | undefined;
}

/** The arguments of recvmmsg and sendmmsg. Only the pages that datagrams have touched take memory. */
class Batch {
  readonly headers = Buffer.alloc(BATCH * SIZE.header);
  readonly #vectors = Buffer.alloc(BATCH * SIZE.vector);
  readonly #addresses = Buffer.alloc(BATCH * SIZE.address);
  readonly #data = Buffer.allocUnsafeSlow(BATCH * MAX_DATAGRAM);
  /** The last address and its text, cached because most datagrams have the address of the one before. */
  #last = { number: 0, text: '0.0.0.0' };

  constructor() {
    for (let at = 0; at < BATCH; at++) {
      writePointer(this.#vectors, this.#data.subarray(at * MAX_DATAGRAM), at * SIZE.vector);
      writePointer(this.headers, this.#addresses.subarray(at * SIZE.address), at * SIZE.header);
      writePointer(this.headers, this.#vectors.subarray(at * SIZE.vector), at * SIZE.header + AT.vectors);
      this.headers.writeUInt32LE(1, at * SIZE.header + AT.vectorCount);
      this.#setLengths(at, MAX_DATAGRAM, SIZE.address);
    }
  }

  /** Returns a copy of a received datagram. */
  messageAt(at: number): Buffer {
    const length = this.headers.readUInt32LE(at * SIZE.header + AT.received);
    const message = Buffer.allocUnsafe(length);
    this.#data.copy(message, 0, at * MAX_DATAGRAM, at * MAX_DATAGRAM + length);
    return message;
  }

  peerAt(at: number): DatagramPeer {
    const start = at * SIZE.address;
    const number = this.#addresses.readInt32BE(start + 4);
    if (number !== this.#last.number)
      this.#last = { number, text: this.#addresses.subarray(start + 4, start + 8).join('.') };
    return { address: this.#last.text, port: this.#addresses.readUInt16BE(start + 2) };
  }

  set(at: number, { message, to }: Outgoing): void {
    this.#data.set(message, at * MAX_DATAGRAM);
    this.#setLengths(at, message.length, to === undefined ? 0 : SIZE.address);
    if (to === undefined) return;
    if (to.address !== this.#last.text)
      this.#last = { number: socketAddress(to.address, 0).readInt32BE(4), text: to.address };
    const start = at * SIZE.address;
    this.#addresses.writeUInt16LE(AF_INET, start);
    this.#addresses.writeUInt16BE(to.port, start + 2);
    this.#addresses.writeInt32BE(this.#last.number, start + 4);
  }

  #setLengths(at: number, message: number, address: number): void {
    this.#vectors.writeUInt32LE(message, at * SIZE.vector + AT.length);
    this.headers.writeUInt32LE(address, at * SIZE.header + AT.nameLength);
  }
}

/**
 * All sockets share these two batches. They are separate, because a listener may send while received datagrams are
 * still being read.
 */
let [incoming, outgoing]: (Batch | undefined)[] = [];

interface Events {
  message: [message: Buffer, peer: DatagramPeer];
  connect: [];
  /** Sending or connecting has failed, or the peer has refused a datagram. It needs a listener. */
  error: [error: Error];
}

/** What `DatagramSocket` has in common with Node's socket. */
export interface Datagrams {
  on(event: 'message', listener: (...args: Events['message']) => void): this;
  on(event: 'error', listener: () => void): this;
  once(event: 'connect', listener: () => void): this;
  connect(port: number, address: string): void;
  /** A failure is reported either to `done`, or as the event `error`. */
  send(message: Buffer, done: (error: Error | null) => void): void;
  send(message: Buffer, port: number, address: string): void;
  close(): void;
}

/** A UDP socket with batched system calls. It does not keep Node alive. */
export class DatagramSocket extends EventEmitter<Events> implements Datagrams {
  readonly #fd: number;
  /** Undefined when it is closed. */
  #reading: Disposable | undefined;
  #unsent: Outgoing[] = [];

  /** Takes over a descriptor that does not block, or opens one. Throws KernelError. */
  constructor(fd = libc().socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)) {
    super();
    if (fd < 0) throw new KernelError('open a UDP socket', lastErrno());
    this.#fd = fd;
    // Node runs no microtasks after this callback, so promises and sending would wait for another event.
    this.#reading = onReadable(fd, () => setImmediate(() => this.#receive()));
  }

  /** Connects the socket. Emits `connect` or `error` in a microtask. */
  connect(port: number, address: string): void {
    const to = socketAddress(address, port);
    const isConnected = libc().connect(this.#fd, to, to.length) === 0;
    const error = isConnected ? undefined : new KernelError(`connect to ${address}`, lastErrno());
    queueMicrotask(() => {
      if (error !== undefined) this.#fail(error);
      else if (this.#reading !== undefined) this.emit('connect');
    });
  }

  /**
   * Queues a message, which a microtask sends together with all others queued until then. Without a port and an
   * address, it goes to the connected peer. If the socket's buffer is full, the message is lost.
   */
  send(message: Buffer, port?: unknown, address?: string): void {
    if (this.#reading === undefined) return;
    const to = typeof port === 'number' && address !== undefined ? { address, port } : undefined;
    if (this.#unsent.push({ message, to }) === 1) queueMicrotask(() => this.#flush());
  }

  /** Sends the queued messages and closes the socket. Emits nothing afterwards. Idempotent. */
  close(): void {
    if (this.#reading === undefined) return;
    this.#reading[Symbol.dispose]();
    this.#reading = undefined;
    this.#flush();
    closeSync(this.#fd);
  }

  #receive(): void {
    if (this.#reading === undefined) return;
    const batch = (incoming ??= new Batch());
    const count = libc().recvmmsg(this.#fd, batch.headers, BATCH, 0, null);
    if (count < 0) this.#fail(lastError('receive a datagram'));
    for (let at = 0; at < count && this.#reading !== undefined; at++)
      this.emit('message', batch.messageAt(at), batch.peerAt(at));
  }

  /**
   * Sends the queued messages. The kernel stops at a message that fails, and reports the error only if that is the
   * first of a call.
   */
  #flush(): void {
    const unsent = this.#unsent;
    this.#unsent = [];
    let error: Error | undefined;
    for (let done = 0; done < unsent.length;) {
      const batch = (outgoing ??= new Batch());
      const count = Math.min(BATCH, unsent.length - done);
      for (let at = 0; at < count; at++) batch.set(at, unsent[done + at]!);
      const sent = libc().sendmmsg(this.#fd, batch.headers, count, 0);
      if (sent < 0) error ??= lastError('send a datagram');
      // skip a message that has failed
      done += Math.max(sent, 1);
    }
    this.#fail(error);
  }

  #fail(error: Error | undefined): void {
    if (error !== undefined && this.#reading !== undefined) this.emit('error', error);
  }
}

/** Returns the error of the last libc call, or undefined if the call would only have blocked. */
function lastError(action: string): Error | undefined {
  const errno = lastErrno();
  return errno === -ERRNO.EAGAIN ? undefined : new KernelError(action, errno);
}
