/**
 * A socket for netlink, the message protocol with which processes configure the kernel's networking. It sends single
 * requests, transactions of netfilter and dumps (requests for all objects of a kind), and receives notifications of
 * changes. The clients for routes and links, nf_tables and socket diagnostics are built on it.
 */
import { BugError } from '../../core/index.ts';
import { ERRNO, KernelError } from '../failure.ts';
import { callAsync, lastErrno, libc, onReadable } from '../ebpf/libbpf.ts';
import {
  decodeAcknowledgement,
  decodeMessages,
  encodeMessage,
  FLAG,
  isInterrupted,
  NLMSG,
} from './message.ts';
import type { Message } from './message.ts';
import { closeFd } from '../ebpf/pin.ts';

const AF_NETLINK = 16;
const SOCK_RAW_CLOEXEC = 3 | 0o2000000;
const SOL_SOCKET = 1;
const SO_RCVTIMEO = 20;
const SO_SNDBUFFORCE = 32;
const SOL_NETLINK = 270;
/** NETLINK_CAP_ACK, NETLINK_EXT_ACK, NETLINK_GET_STRICT_CHK (filters of dumps are honoured) */
const OPTIONS = [10, 11, 12] as const;
export const MSG_DONTWAIT = 0x40;
/** Buffer size. The kernel sends at most 32 KiB per datagram of a dump. */
export const DATAGRAM = 1 << 16;
/** Responses are available when `send` returns. The timeout only prevents a kernel bug from blocking the agent. */
const RESPONSE_TIMEOUT_S = 10n;
const DUMP_ATTEMPTS = 5;

/** Receives the responses of all sockets. Each is copied before the next request begins. */
const response = Buffer.allocUnsafeSlow(DATAGRAM);

export interface Request {
  type: number;
  /** In addition to request and acknowledge: create, replace, exclusive. */
  flags?: number;
  body: Buffer;
  /** Description of the request for error messages. */
  action: string;
}

function integer(value: number): Buffer {
  const word = Buffer.alloc(4);
  word.writeUInt32LE(value);
  return word;
}

export interface SocketOptions {
  /** NETLINK_ROUTE (0) and others. */
  protocol: number;
  /** The notifications that the socket receives, as bits. */
  groups: number;
}

/** Opens and binds a socket. */
export function openSocket({ protocol, groups }: SocketOptions): number {
  const fd = libc().socket(AF_NETLINK, SOCK_RAW_CLOEXEC, protocol);
  if (fd < 0) throw new KernelError('open a netlink socket', lastErrno());
  const at = Buffer.alloc(12); // struct sockaddr_nl: family, port (0: the kernel chooses), groups
  at.writeUInt16LE(AF_NETLINK);
  at.writeUInt32LE(groups, 8);
  if (libc().bind(fd, at, at.length) < 0) {
    const error = new KernelError('bind a netlink socket', lastErrno());
    closeFd(fd);
    throw error;
  }
  // errors are ignored, because the options are not essential: error texts, filtered dumps
  for (const option of OPTIONS) libc().setsockopt(fd, SOL_NETLINK, option, integer(1), 4);
  const timeout = Buffer.alloc(16);
  timeout.writeBigUInt64LE(RESPONSE_TIMEOUT_S);
  libc().setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, timeout, timeout.length);
  return fd;
}

/**
 * A socket for synchronous requests. The kernel processes a request inside `send`, so there is no waiting for a
 * response.
 */
export class NetlinkSocket {
  readonly #fd: number;

  #sequence = 0;
  #open = true;

  constructor(protocol = 0) {
    this.#fd = openSocket({ protocol, groups: 0 });
  }

  /** The descriptor, for a child process that keeps the socket open. */
  get fd(): number {
    return this.#fd;
  }

  /** The number that the kernel has given this socket. Notifications name the socket of a change by it. */
  get port(): number {
    const address = Buffer.alloc(12); // struct sockaddr_nl
    if (libc().getsockname(this.#fd, address, integer(address.length)) < 0)
      throw new KernelError('read the address of a netlink socket', lastErrno());
    return address.readUInt32LE(4);
  }

  /**
   * Sends a request and returns the messages before the acknowledgement. Throws KernelError with the kernel's error
   * text.
   */
  request(request: Request): Buffer[] {
    const message = this.#next(request, FLAG.ack | (request.flags ?? 0));
    this.#send(encodeMessage(message), request.action);
    return this.#responses(message, request.action).payloads;
  }

  /**
   * Sends requests as one transaction of netfilter, between the messages `begin` and `end`. Throws KernelError for the
   * first one that fails; the others have no effect then.
   */
  transact([begin, end]: readonly [Request, Request], requests: readonly Request[]): void {
    const first = this.#next(begin, 0);
    // errors are always reported; hundreds of acknowledgements would overflow the socket
    const messages = requests.map((request, at) =>
      this.#next(request, (at === requests.length - 1 ? FLAG.ack : 0) | (request.flags ?? 0)),
    );
    const last = this.#sequence;
    const batch = Buffer.concat([first, ...messages, this.#next(end, 0)].map(encodeMessage));
    // a transaction is one datagram; if this fails, sending reports it
    if (batch.length > DATAGRAM)
      libc().setsockopt(this.#fd, SOL_SOCKET, SO_SNDBUFFORCE, integer(batch.length), 4);
    this.#send(batch, begin.action);
    for (;;) {
      const size = libc().recv(this.#fd, response, DATAGRAM, MSG_DONTWAIT);
      if (size < 0) throw new KernelError(`${begin.action}: no response`, lastErrno());
      for (const message of decodeMessages(response.subarray(0, size))) {
        const { code, text } = decodeAcknowledgement(message);
        if (code < 0) throw new KernelError(begin.action, code, text);
        if (message.sequence === last) return;
      }
    }
  }

  /** Runs a request on a worker thread with its own socket, for slow requests such as deleting a link. */
  async requestAsync(request: Request): Promise<void> {
    const other = new NetlinkSocket();
    try {
      const message = other.#next(request, FLAG.ack | (request.flags ?? 0));
      const encoded = encodeMessage(message);
      const sent = await callAsync(libc().send, other.#fd, encoded, encoded.length, 0);
      if (sent < 0) throw new KernelError(request.action, ERRNO.EIO); // the errno is only available in the worker thread
      other.#responses(message, request.action, MSG_DONTWAIT);
    } finally {
      other.close();
    }
  }

  /** Returns all objects of a kind. Repeats the request if they change meanwhile, at most `DUMP_ATTEMPTS` times. */
  dump(request: Request): Buffer[] {
    for (let attempt = 1; ; attempt += 1) {
      const message = this.#next(request, FLAG.dump);
      this.#send(encodeMessage(message), request.action);
      const { payloads, interrupted } = this.#responses(message, request.action);
      if (!interrupted || attempt === DUMP_ATTEMPTS) return payloads;
    }
  }

  /**
   * Yields the objects of a kind as the kernel sends them, some dozens at a time. Objects that change meanwhile may be
   * missing. The socket takes no other request until the end.
   */
  *dumpInParts(request: Request): Generator<Buffer[]> {
    this.#send(encodeMessage(this.#next(request, FLAG.dump)), request.action);
    for (;;) {
      const size = libc().recv(this.#fd, response, DATAGRAM, 0);
      if (size < 0 && lastErrno() === -ERRNO.EINTR) continue;
      if (size < 0) throw new KernelError(`${request.action}: no response`, lastErrno());
      const messages = [...decodeMessages(Buffer.from(response.subarray(0, size)))];
      const end = messages.find(({ type }) => type === NLMSG.error || type === NLMSG.done);
      const { code = 0, text } = end ? decodeAcknowledgement(end) : {};
      if (code < 0) throw new KernelError(request.action, code, text);
      yield messages.filter((message) => message !== end).map(({ payload }) => payload);
      if (end !== undefined) return;
    }
  }

  /**
   * Calls `onMessages` from the event loop with each datagram that the kernel sends without a request. The messages are
   * valid during the call. Dispose the result before the socket is closed.
   */
  listen(onMessages: (messages: Message[]) => void): Disposable {
    const datagram = Buffer.allocUnsafeSlow(DATAGRAM);
    return onReadable(this.#fd, () => {
      const size = libc().recv(this.#fd, datagram, DATAGRAM, MSG_DONTWAIT);
      if (size > 0) onMessages([...decodeMessages(datagram.subarray(0, size))]);
    });
  }

  close(): void {
    if (this.#open) closeFd(this.#fd);
    this.#open = false;
  }

  #next({ type, body }: Request, flags: number): Message {
    if (!this.#open) throw new BugError('netlink socket is closed');
    this.#sequence = (this.#sequence + 1) >>> 0;
    return { type, flags: FLAG.request | flags, sequence: this.#sequence, payload: body };
  }

  #send(message: Buffer, action: string): void {
    if (libc().send(this.#fd, message, message.length, 0) < 0) throw new KernelError(action, lastErrno());
  }

  #responses(request: Message, action: string, flags = 0): { payloads: Buffer[]; interrupted: boolean } {
    const payloads: Buffer[] = [];
    let interrupted = false;
    for (;;) {
      const size = libc().recv(this.#fd, response, DATAGRAM, flags);
      if (size < 0 && lastErrno() === -ERRNO.EINTR) continue;
      if (size < 0) throw new KernelError(`${action}: no response`, lastErrno());
      for (const message of decodeMessages(response.subarray(0, size))) {
        if (message.sequence !== request.sequence) continue; // response to a request that timed out
        interrupted ||= isInterrupted(message);
        if (message.type === NLMSG.error || message.type === NLMSG.done) {
          const { code, text } = decodeAcknowledgement(message);
          if (code < 0) throw new KernelError(action, code, text);
          return { payloads, interrupted };
        }
        payloads.push(Buffer.from(message.payload));
      }
    }
  }
}
