/**
 * Measures the lookup of a container on the same network, under rules and on plain Docker. Docker forwards other names from
 * the host, so weir checks each query of the container with rules.
 */
import { compare, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { NETWORKS, SHORT_MS, type Testbed } from './testbed.ts';

const US_PER_NS = 0.001;
/** The names that `traffic resolve` asks for. */
const NAMES = Array.from({ length: 512 }, (_, at) => `${at.toString(8).padStart(3, '0')}.example`);

export async function dnsSiblings(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const resolvConf = await host.run(['cat', '/etc/resolv.conf']);
  const timeOf = (from: string) => async (): Promise<number> =>
    (await testbed.measure<{ p50: number }>(from, 'resolve', '-1', '127.0.0.11', '53', SHORT_MS, '1')).p50 *
    US_PER_NS;
  try {
    await host.setResolvConf('nameserver 127.0.0.1\n');
    for (const [name, network] of Object.entries(NETWORKS)) {
      testbed.flags = NAMES.flatMap((alias) => ['--network-alias', alias]);
      await testbed.start(`db-${name}`, network, ['sleep', '1d']);
      testbed.flags = [];
      await testbed.start(
        name,
        network,
        ['sleep', '1d'],
        name === 'weir' ? ['weir.egress=db-weir:5432'] : [],
      );
    }
    const { weir, ...bases } = await pairedClosely(rounds, {
      base: timeOf('bridge'),
      weir: timeOf('weir'),
      again: timeOf('again'),
    });
    return {
      title: "A sibling's lookup",
      sides: ['plain Docker', 'under rules'],
      ratios: [compare({ what: 'one query at a time', unit: 'µs', bar: { atMost: 1.1 } }, weir, bases)],
    };
  } finally {
    await host.setResolvConf(`${resolvConf}\n`);
  }
}
