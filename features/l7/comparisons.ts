/**
 * Defines two health checks for weir's proxy processes. One keeps `weir status` from being Ok while a process hangs,
 * until it is replaced (base/process/process.ts). The other warns if a system update has replaced the program or
 * libraries of a process, which then still runs the old code. The agent calls such a check a `Comparison`, and shows its
 * findings (`differences`) in `weir status` (base/core/drift.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Comparison, replacedFilesWarning } from '../../base/core/index.ts';
import type { ProxyProcess } from '../../base/process/index.ts';

/**
 * If the check for a hang has no result after this time, the proxy counts as only slow. The check continues for the
 * next run.
 */
const VERDICT_MS = 15_000;

/**
 * Returns the two checks, with `what` (such as "the proxies") in their names. `processes` returns the processes that
 * have to run.
 */
export function proxyComparisons(what: string, processes: () => ProxyProcess[]): Comparison[] {
  const hangOf = async (process: ProxyProcess, signal: AbortSignal): Promise<string[]> => {
    const isHung = await Promise.race([process.hangs(), sleep(VERDICT_MS, false, { signal })]);
    return isHung ? [`${process.name} does not answer: run \`kill -KILL ${process.pid}\``] : [];
  };
  return [
    {
      name: `the answers of ${what}`,
      differences: async (signal) =>
        (await Promise.all(processes().map((each) => hangOf(each, signal)))).flat(),
      repair: async () => void (await Promise.all(processes().map((each) => each.replaceHung()))),
    },
    {
      name: `the programs of ${what}`,
      differences: () => processes().flatMap(({ name, pid }) => replacedFilesWarning(name, pid)),
    },
  ];
}
