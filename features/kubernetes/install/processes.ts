/**
 * Finds running programs such as kubelet and kube-proxy in /proc, and reads flags from a command line. With these,
 * `weir kubernetes install` and `weir status` find kubelet's container runtime, and detect a kube-proxy that would
 * conflict with weir.
 */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

/**
 * Returns the IDs of the processes whose name matches. Skips those in another network namespace, which belong to a
 * cluster inside a container.
 */
export function findProcesses(name: RegExp): string[] {
  return readdirSync('/proc').filter((pid) => {
    try {
      return (
        /^\d+$/.test(pid) &&
        name.test(readFileSync(`/proc/${pid}/comm`, 'utf8').trimEnd()) &&
        readlinkSync(`/proc/${pid}/ns/net`) === readlinkSync('/proc/self/ns/net')
      );
    } catch {
      return false; // the process has ended
    }
  });
}

/** Returns the last value of a flag in a command line, written as `--name=value` or `--name value`. */
export function flagValue(words: readonly string[], name: string): string | undefined {
  const at = words.findLastIndex((word) => word === `--${name}` || word.startsWith(`--${name}=`));
  if (at < 0) return undefined;
  return words[at] === `--${name}` ? words[at + 1] : words[at]?.slice(`--${name}=`.length);
}
