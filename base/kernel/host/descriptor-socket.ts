/** Passes open file descriptors to another process over a Unix socket (SCM_RIGHTS), which Node cannot do. */
import { closeSync } from 'node:fs';
import { lastErrno, libc, writePointer } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { SOCK_CLOEXEC, SOCK_NONBLOCK, SOL_SOCKET } from '../netlink/socket-address.ts';

const AF_UNIX = 1;
const SOCK_SEQPACKET = 5;
const SCM_RIGHTS = 1;
const SO_SNDBUFFORCE = 32;
const MSG_NOSIGNAL = 0x4000;
const MSG_CMSG_CLOEXEC = 0x4000_0000;
/** The size of struct cmsghdr, which the descriptors follow. */
const RIGHTS = 16;
/** The most descriptors that Linux takes in one message. */
const MAX_DESCRIPTORS = 253;
/** Space for about 20,000 messages that the receiver has not read. */
const SEND_BUFFER = 2 ** 23;

/** Returns struct sockaddr_un. */
export function unixAddress(path: string): Buffer {
  return Buffer.from(`\u0001\0${path}`);
}

/** Returns the control message that passes these descriptors. */
export function rightsMessage(fds: readonly number[]): Buffer {
  const rights = Buffer.alloc(RIGHTS + 8 * Math.ceil(fds.length / 2));
  rights.writeBigUInt64LE(BigInt(RIGHTS + 4 * fds.length));
  rights.writeInt32LE(SOL_SOCKET, 8);
  rights.writeInt32LE(SCM_RIGHTS, 12);
  for (const [at, fd] of fds.entries()) rights.writeInt32LE(fd, RIGHTS + 4 * at);
  return rights;
}

/** Returns struct msghdr for some bytes and a control message, which may be empty. */
export function messageHeader(bytes: Buffer, control: Buffer): Buffer {
  const part = Buffer.alloc(16); // struct iovec
  writePointer(part, bytes, 0);
  part.writeBigUInt64LE(BigInt(bytes.length), 8);
  const message = Buffer.alloc(56);
  writePointer(message, part, 16);
  message.writeBigUInt64LE(1n, 24);
  if (control.length > 0) writePointer(message, control, 32);
  message.writeBigUInt64LE(BigInt(control.length), 40);
  return message;
}

/** A socket that never blocks. The methods throw KernelError. */
export class DescriptorSocket {
  readonly #fd: number;

  private constructor(fd: number) {
    this.#fd = fd;
  }

  static listen(path: string): DescriptorSocket {
    const at = unixAddress(path);
    const setUp = (fd: number): boolean =>
      libc().bind(fd, at, at.length) === 0 && libc().listen(fd, 16) === 0;
    return DescriptorSocket.#open(`listen on ${path}`, setUp);
  }

  static connect(path: string): DescriptorSocket {
    const [at, size] = [unixAddress(path), Buffer.from(Uint32Array.of(SEND_BUFFER).buffer)];
    return DescriptorSocket.#open(`connect to ${path}`, (fd) => {
      libc().setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, size, size.length);
      return libc().connect(fd, at, at.length) === 0;
    });
  }

  static #open(action: string, setUp: (fd: number) => boolean): DescriptorSocket {
    const fd = libc().socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && setUp(fd)) return new DescriptorSocket(fd);
    const error = new KernelError(action, lastErrno());
    if (fd >= 0) closeSync(fd);
    throw error;
  }

  /** Returns the next connection of a listening socket; undefined if none waits. */
  accept(): DescriptorSocket | undefined {
    const fd = libc().accept4(this.#fd, null, null, SOCK_CLOEXEC | SOCK_NONBLOCK);
    return fd < 0 ? undefined : new DescriptorSocket(fd);
  }

  /** Sends copies of descriptors as one message. The caller still has to close its own. */
  send(fds: readonly number[]): void {
    if (libc().sendmsg(this.#fd, messageHeader(Buffer.alloc(1), rightsMessage(fds)), MSG_NOSIGNAL) < 0)
      throw new KernelError('pass descriptors', lastErrno());
  }

  /** Returns the descriptors of the next message, which must have been sent already. */
  receive(): number[] {
    const rights = Buffer.alloc(RIGHTS + 4 * MAX_DESCRIPTORS);
    const result = libc().recvmsg(this.#fd, messageHeader(Buffer.alloc(1), rights), MSG_CMSG_CLOEXEC);
    if (result < 0) throw new KernelError('receive descriptors', lastErrno());
    const length = Math.max(0, rights.readUInt32LE() - RIGHTS) / 4;
    return Array.from({ length }, (_, at) => rights.readInt32LE(RIGHTS + 4 * at));
  }

  close(): void {
    closeSync(this.#fd);
  }
}
