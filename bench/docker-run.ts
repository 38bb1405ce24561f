/**
 * Measures the time of `docker run` until the command in the container starts, and until the container is removed. Also with
 * rules in labels, compared with a container without them.
 */
import { compare, paired } from './paired.ts';
import type { Bar, Report } from './report.ts';
import { median } from './spread.ts';
import { IMAGE, NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const NS_PER_MS = 1e6;
const RULES = ['-l', 'weir.ingress=web:80', '-l', 'weir.egress=db:5432, 192.0.2.0/24:443'];
/** The network and further flags of each kind of container. */
const RUNS = {
  bridge: [NETWORKS.bridge],
  again: [NETWORKS.again],
  weir: [NETWORKS.weir],
  weirAgain: [NETWORKS.weir],
  rules: [NETWORKS.weir, ...RULES],
} as const;
type Run = keyof typeof RUNS;

/** Returns a target in ms: a percentage of the time of one `docker run` on this machine, until the command runs. */
export async function shareOfRun({ host }: Testbed, percent: number): Promise<Bar> {
  const run = async (): Promise<number> => {
    const start = process.hrtime.bigint();
    const ran = await host.docker('run', '--rm', '--network', NETWORKS.weir, IMAGE, 'traffic', 'now');
    return Number(BigInt(ran) - start) / NS_PER_MS;
  };
  const times = await paired(5, { run });
  return { atMost: Math.round((median(times.run) * percent) / 100) };
}

export async function dockerRun(testbed: Testbed, rounds: number): Promise<Report> {
  const until: Record<Run, number[]> = { bridge: [], again: [], weir: [], weirAgain: [], rules: [] };
  const once = async (name: Run): Promise<number> => {
    const start = process.hrtime.bigint();
    const ran = await testbed.host.docker('run', '--rm', '--network', ...RUNS[name], IMAGE, 'traffic', 'now');
    until[name].push(Number(BigInt(ran) - start) / NS_PER_MS);
    return Number(process.hrtime.bigint() - start) / NS_PER_MS;
  };
  const gone = await paired(rounds, {
    bridge: () => once('bridge'),
    weir: () => once('weir'),
    again: () => once('again'),
    rules: () => once('rules'),
    weirAgain: () => once('weirAgain'),
  });
  for (const times of Object.values(until)) times.shift(); // removes the warm-up round
  const runs = { what: 'until the command runs', unit: 'ms', bar: { atMost: 1 } };
  const ruled = { what: 'with rules in labels / without', unit: 'ms', bar: { atMost: 1.02 } };
  return {
    title: testbed.titled('docker run'),
    ratios: [
      compare(runs, until.weir, { base: until.bridge, again: until.again }),
      compare(ruled, until.rules, { base: until.weir, again: until.weirAgain }),
      compare({ what: 'until the container is gone', unit: 'ms' }, gone.weir, {
        base: gone.bridge,
        again: gone.again,
      }),
    ],
  };
}
