/**
 * The file descriptors that systemd passes to this process, and its store for those that the next process needs:
 * systemd keeps a stored connection open when this process ends. See sd_listen_fds(3) and sd_notify(3). The plugin
 * socket stores its connections there, so that Docker's calls survive a restart of the agent.
 */
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { SOCK_CLOEXEC, SOCK_DGRAM, SOCK_NONBLOCK } from '../netlink/socket-address.ts';
import { messageHeader, rightsMessage, unixAddress } from './descriptor-socket.ts';

const FIRST_FD = 3;
const AF_UNIX = 1;
/** The agent must not wait for a busy systemd. */
const MSG_DONTWAIT = 0x40;

export interface PassedDescriptor {
  fd: number;
  name: string;
}

/** Returns the descriptors that the service manager has passed to this process: first sockets, then stored ones. */
export function passedDescriptors(environment: NodeJS.ProcessEnv = process.env): PassedDescriptor[] {
  const { LISTEN_PID, LISTEN_FDS, LISTEN_FDNAMES = '' } = environment;
  if (Number(LISTEN_PID) !== process.pid) return [];
  const names = LISTEN_FDNAMES.split(':');
  return Array.from({ length: Number(LISTEN_FDS) }, (_, i) => ({ fd: FIRST_FD + i, name: names[i] ?? '' }));
}

/** Connects to the service manager's socket, from `$NOTIFY_SOCKET`, and returns the descriptor. Throws KernelError. */
export function connectToServiceManager(path: string): number {
  const socket = libc().socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  const address = unixAddress(path.replace(/^@/, '\0'));
  if (libc().connect(socket, address, address.length) < 0)
    throw new KernelError(`connect to ${path}`, lastErrno());
  return socket;
}

export class DescriptorStore {
  readonly #socket: number;

  /** Connects as `connectToServiceManager` does. */
  constructor(path: string) {
    this.#socket = connectToServiceManager(path);
  }

  /** Stores a copy of a descriptor. The service manager removes it by itself if the peer closes the connection. */
  add(name: string, fd: number): void {
    this.#send(`FDSTORE=1\nFDNAME=${name}`, rightsMessage([fd]));
  }

  remove(name: string): void {
    this.#send(`FDSTOREREMOVE=1\nFDNAME=${name}`);
  }

  /**
   * Sends a notification to systemd. Ignores errors: without the store, a connection ends with this process, as it does
   * without systemd.
   */
  #send(text: string, control: Buffer = Buffer.alloc(0)): void {
    libc().sendmsg(this.#socket, messageHeader(Buffer.from(text), control), MSG_DONTWAIT);
  }
}
