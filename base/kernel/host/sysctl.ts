/** Reads and writes kernel settings by their sysctl(8) names. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { KernelError } from '../failure.ts';
import { hostProc } from './host-view.ts';

/**
 * Returns the path of a setting. As in sysctl(8), a slash stands for a dot in an interface name:
 * "net.ipv4.conf.eth0/1.rp_filter" is for "eth0.1".
 */
export function sysctlPath(name: string): string {
  const swapped = name.replace(/[./]/g, (separator) => (separator === '.' ? '/' : '.'));
  return `${hostProc()}/sys/${swapped}`;
}

function refuse(action: string, error: unknown): never {
  const { errno } = error as NodeJS.ErrnoException;
  if (errno === undefined) throw error;
  throw new KernelError(action, errno);
}

/** Returns the value, or undefined if the kernel does not have the setting. */
export function readSysctl(name: string): string | undefined {
  try {
    return readFileSync(sysctlPath(name), 'utf8').trimEnd();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    return refuse(`read sysctl ${name}`, error);
  }
}

/** Returns the names below a prefix, such as the devices of "net.ipv6.conf", as they are written in a setting's name. */
export function listSysctls(prefix: string): string[] {
  return readdirSync(sysctlPath(prefix)).map((name) => name.replaceAll('.', '/'));
}

/** Throws KernelError: ENOENT for an unknown setting, EROFS in a container, EINVAL for an invalid value. */
export function writeSysctl(name: string, value: string | number): void {
  try {
    writeFileSync(sysctlPath(name), String(value), { flag: 'r+' });
  } catch (error) {
    refuse(`set sysctl ${name} to ${value}`, error);
  }
}

/**
 * Writes a setting if its value differs, and returns whether it did. So a read-only setting with the right value is
 * not an error. Ignores settings that the kernel does not have.
 */
export function ensureSysctl(name: string, value: string): boolean {
  const present = readSysctl(name);
  if (present === undefined || present === value) return false;
  writeSysctl(name, value);
  return true;
}

/** Whether the kernel has IPv6 enabled. It does not with ipv6.disable=1. */
export function hasIpv6(): boolean {
  return existsSync('/proc/sys/net/ipv6');
}
