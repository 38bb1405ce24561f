/**
 * Distinguishes a process from a later one with the same ID. weir saves the IDs of processes that outlive its agent,
 * such as proxies, and Linux reuses IDs. So weir also saves the "birth" of the process, which is the boot ID and the
 * start time, and compares it before it trusts a saved ID.
 */
import { readFileSync } from 'node:fs';

/**
 * Returns the fields of /proc/PID/stat after the name of the process, which may contain spaces. Field 0 is the state
 * (Z for a zombie), 6 has the flags, and 19 is the start time.
 */
export function statusFields(pid: number): string[] {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** Returns the boot ID and the start time of a process as one text; undefined if the process has ended. */
export function processBirth(pid: number): string | undefined {
  try {
    const fields = statusFields(pid);
    if (fields[0] === 'Z') return undefined;
    return `${readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()} ${fields[19]}`;
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}
