/**
 * Measures lookups of allowed names whose answers each have a new address. The peer is Debian's dnsmasq without a cache,
 * which adds each address to a set of nftables before it answers.
 */
import { debianProgram, until } from '../test/index.ts';
import { compare, paired } from './paired.ts';
import { quiet } from './quiet.ts';
import type { Report } from './report.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const ANY_CPU = '-1';
const [PORT, DNSMASQ_PORT] = ['53', '5300'];
/** One container may have 8,192 addresses. */
const COUNT = '8000';
const OPEN = '64';
const TABLE = 'table inet bench { set allowed { type ipv4_addr; }; }';

export async function dnsAddresses(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  const serve = ['traffic', 'fresh', ANY_CPU, PORT];
  const [server, onBridge] = [
    await testbed.start('server', NETWORKS.weir, serve),
    await testbed.start('bridge-server', NETWORKS.bridge, serve),
  ];
  const gateway = await host.docker(
    'inspect',
    '-f',
    '{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}',
    'bridge-server',
  );
  await testbed.start('bridge', NETWORKS.bridge, ['sleep', '1d']);
  await host.run(['nft', TABLE]);
  const flags = [
    '--keep-in-foreground',
    '--conf-file=/dev/null',
    '--no-resolv',
    '--no-hosts',
    '--user=root',
    '--pid-file',
    '--cache-size=0',
  ];
  const own = [`--port=${DNSMASQ_PORT}`, `--server=${onBridge}`, '--nftset=/example/4#inet#bench#allowed'];
  const dnsmasq = host.machine.background(debianProgram('dnsmasq', ...flags, ...own));
  const rateOf = async (from: string, ...to: string[]): Promise<number> =>
    (await testbed.measure<{ perSecond: number }>(from, 'lookups', ANY_CPU, ...to, COUNT, OPEN)).perSecond;
  const ofDnsmasq = async (): Promise<number> => {
    await host.run(['nft', 'flush set inet bench allowed']);
    const rate = await rateOf('bridge', gateway, DNSMASQ_PORT);
    const added =
      (await host.run(['nft', 'list set inet bench allowed'])).match(/\b11\.\d+\.\d+\.\d+/g)?.length ?? 0;
    if (added < Number(COUNT)) throw new Error(`dnsmasq has added only ${added} addresses`);
    return rate;
  };
  const ofWeir = async (): Promise<number> => {
    await testbed.start('ruled', NETWORKS.weir, ['sleep', '1d'], ['weir.egress=*.example:443']);
    await testbed.enter('ruled', 'traffic', 'lookups', ANY_CPU, server, PORT, '1', '1');
    await quiet();
    const rate = await rateOf('ruled', server, PORT);
    await until(
      'weir has all addresses',
      async () => (await host.weir('fqdn', 'cache', 'list')).split('\n').length > Number(COUNT),
    );
    await host.docker('rm', '-f', 'ruled');
    return rate;
  };
  try {
    testbed.flags = ['--dns', server];
    const { weir, ...bases } = await paired(rounds, { base: ofDnsmasq, weir: ofWeir, again: ofDnsmasq });
    return {
      title: 'Lookups of allowed names, each with a new address',
      sides: ['dnsmasq', 'weir'],
      ratios: [compare({ what: `${OPEN} queries at a time`, unit: '/s', bar: { atLeast: 2 } }, weir, bases)],
    };
  } finally {
    dnsmasq.kill();
    await host.run(['nft', 'delete table inet bench']);
  }
}
