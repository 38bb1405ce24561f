/**
 * Measures what it costs a container without rules that weir copies the answers of Docker's DNS server. Docker forwards the
 * queries from the host to a server on a loopback address.
 */
import { compare, type Comparison, pairedClosely } from './paired.ts';
import type { RatioRow, Report } from './report.ts';
import { NETWORKS, SHORT_MS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const ANY_CPU = '-1';
const CPU = '1';
const ECHO_PORT = '5000';
const US_PER_NS = 0.001;

export async function dnsLookups(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const resolvConf = await host.run(['cat', '/etc/resolv.conf']);
  const server = host.machine.background([testbed.traffic, 'answer', ANY_CPU, '53']);
  const row = async (what: Comparison, ...command: string[]): Promise<RatioRow> => {
    const medianOf = (from: string) => async (): Promise<number> =>
      (await testbed.measure<{ p50: number }>(from, ...command)).p50 * US_PER_NS;
    const { watched, ...bases } = await pairedClosely(rounds, {
      base: medianOf('base'),
      watched: medianOf('watched'),
      again: medianOf('again'),
    });
    return compare(what, watched, bases);
  };
  try {
    await host.setResolvConf('nameserver 127.0.0.1\n');
    for (const name of ['watched', 'base', 'again'])
      await testbed.start(name, NETWORKS.weir, ['traffic', 'echo', CPU, ECHO_PORT]);
    for (const name of ['base', 'again'])
      await host.run([
        'nsenter',
        '-t',
        testbed.pidOf(name),
        '-n',
        'tc',
        'qdisc',
        'delete',
        'dev',
        'lo',
        'clsact',
      ]);
    return {
      title: "Lookups of a container without rules, through Docker's DNS server",
      sides: ['without filters', 'with filters'],
      ratios: [
        await row(
          { what: 'one query at a time', unit: 'µs' },
          'resolve',
          ANY_CPU,
          '127.0.0.11',
          '53',
          SHORT_MS,
          '1',
        ),
        await row(
          { what: "TCP round trip on the container's loopback", unit: 'µs' },
          'rr',
          CPU,
          '127.0.0.1',
          ECHO_PORT,
          SHORT_MS,
        ),
      ],
      figures: [],
    };
  } finally {
    server.kill();
    await host.setResolvConf(`${resolvConf}\n`);
  }
}
