/**
 * Finds out through procfs whether a port of the host is in use, and by which process. The error for a port that cannot
 * be published can then name that process, such as "nginx (pid 812)".
 */
import { readdirSync, readlinkSync } from 'node:fs';
import { addressFromBytes, readHostFile } from '../../core/index.ts';

/** A port of the host. `address` is an address of the host, or 0.0.0.0 or :: for all addresses of a family. */
export interface HostPort {
  address: string;
  port: number;
  protocol: 'tcp' | 'udp';
  /** With 0.0.0.0: also for all IPv6 addresses. */
  hasBothFamilies?: boolean;
}

const TIME_WAIT = '06';
const LISTEN = '0A';

interface Socket {
  address: string;
  state: string;
  inode: string;
}

/** Returns the sockets of one family that are bound to a port, in this network namespace. */
function socketsAt(table: string, port: number): Socket[] {
  const suffix = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const rows = readHostFile(`/proc/self/net/${table}`).split('\n').slice(1);
  return rows.flatMap((row) => {
    const [, local = '', , state = '', , , , , , inode = ''] = row.trim().split(/\s+/);
    return local.endsWith(suffix) ? [{ address: local.slice(0, -suffix.length), state, inode }] : [];
  });
}

function socketsOn({ port, protocol }: Omit<HostPort, 'address'>): Socket[] {
  return [...socketsAt(protocol, port), ...socketsAt(`${protocol}6`, port)];
}

/** Whether a socket uses the port, other than closed connections in TIME_WAIT and listeners, which `bind` always detects. */
export function isPortUsed(port: HostPort): boolean {
  return socketsOn(port).some(({ state }) => state !== TIME_WAIT && state !== LISTEN);
}

/** Returns the addresses of the sockets that use a port, in both families. */
export function boundAddresses(port: Omit<HostPort, 'address'>): string[] {
  const used = socketsOn(port).filter(({ state }) => state !== TIME_WAIT);
  const addresses = used.map(({ address }) => {
    const words = Buffer.from(address, 'hex').swap32(); // both supported architectures are little-endian
    return words.length === 4 ? words.join('.') : addressFromBytes(words);
  });
  return [...new Set(addresses)];
}

/** Returns the process that uses a port, such as "nginx (pid 812)", or undefined if there is none. */
export function portUser(port: HostPort): string | undefined {
  const wanted = filesOn(port);
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name)))
    if (opens(pid, wanted)) return `${readHostFile(`/proc/${pid}/comm`).trim()} (pid ${pid})`;
  return undefined;
}

/** Whether a process has a socket on the port. */
export function hasPort(pid: string, port: HostPort): boolean {
  return opens(pid, filesOn(port));
}

function filesOn(port: HostPort): Set<string> {
  return new Set(socketsOn(port).map(({ inode }) => `socket:[${inode}]`));
}

function opens(pid: string, wanted: ReadonlySet<string>): boolean {
  try {
    return readdirSync(`/proc/${pid}/fd`).some((fd) => wanted.has(readlinkSync(`/proc/${pid}/fd/${fd}`)));
  } catch {
    return false; // the process has ended or closed the file
  }
}
