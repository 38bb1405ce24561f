/**
 * Measures DNS queries of a container with DNS rules, which pass the resolver, compared with those of a container without.
 * The resolver needs a CPU of its own.
 */
import { compare, paired } from './paired.ts';
import type { Report } from './report.ts';
import { ratios, spread } from './spread.ts';
import { MS, NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = '53';
const START_MS = '5000';
const US_PER_NS = 0.001;
const LABEL = 'weir.egress=*.example:443';

export async function dnsRules(testbed: Testbed, rounds: number): Promise<Report> {
  const server = await testbed.start('server', NETWORKS.weir, ['traffic', 'answer', CPU, PORT]);
  testbed.flags = ['--dns', server];
  await testbed.start('free', NETWORKS.weir, ['sleep', '1d']);
  await testbed.start('ruled', NETWORKS.weir, ['sleep', '1d'], [LABEL]);
  const onBridge = await testbed.start('bridge-server', NETWORKS.bridge, ['traffic', 'answer', CPU, PORT]);
  await testbed.start('bridge', NETWORKS.bridge, ['sleep', '1d']);
  const resolve = (from: string, open: string): Promise<{ p50: number; perSecond: number }> =>
    testbed.measure(from, 'resolve', CPU, from === 'bridge' ? onBridge : server, PORT, MS, open);
  const medianOf = (from: string) => async (): Promise<number> => (await resolve(from, '1')).p50 * US_PER_NS;
  const rateOf = (from: string) => async (): Promise<number> => (await resolve(from, '64')).perSecond;
  // the first answer waits for the start of the proxy
  await testbed.enter('ruled', 'traffic', 'resolve', CPU, server, PORT, START_MS, '1');
  const times = await paired(rounds, {
    free: medianOf('free'),
    ruled: medianOf('ruled'),
    again: medianOf('free'),
    bridge: medianOf('bridge'),
  });
  const rates = await paired(rounds, { free: rateOf('free'), ruled: rateOf('ruled'), again: rateOf('free') });
  return {
    title: 'DNS queries of a container with DNS rules',
    sides: ['without rules', 'with rules'],
    ratios: [
      compare({ what: 'one query at a time', unit: 'µs' }, times.ruled, {
        base: times.free,
        again: times.again,
      }),
      compare({ what: '64 queries at a time', unit: '/s', bar: { atLeast: 0.8 } }, rates.ruled, {
        base: rates.free,
        again: rates.again,
      }),
    ],
    figures: [
      {
        what: 'additional time with rules',
        unit: 'µs',
        rounds,
        bar: { atMost: 1000 },
        value: spread(times.ruled.map((time, at) => time - times.free[at]!)),
      },
      {
        what: 'queries with rules',
        unit: '/s',
        rounds,
        bar: { atLeast: 10_000 },
        value: spread(rates.ruled),
      },
      {
        what: 'time without rules / on a bridge',
        unit: '×',
        rounds,
        bar: { atMost: 1 },
        value: spread(ratios(times.free, times.bridge)),
      },
    ],
  };
}
