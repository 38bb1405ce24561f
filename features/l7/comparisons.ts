/** Compares proxies with what they should be: they answer, and run the programs that are installed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Comparison, replacedFilesWarning } from '../../base/core/index.ts';
import type { ProxyProcess } from './process.ts';

/** A proxy that has no verdict after this time is slow. Its request stays open for the next run. */
const VERDICT_MS = 15_000;

/** `processes` returns those that have to run. */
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
