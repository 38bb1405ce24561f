/**
 * Compares requests inside TLS with the same HAProxy as a reverse proxy that ends and opens TLS without rules, and the
 * first connection to a name with one that is not opened. Client, proxy, agent and a trivial server share the CPUs.
 */
import { until, WEIR } from '../../test/index.ts';
import { compare, paired, pairedClosely } from '../paired.ts';
import type { FigureRow, RatioRow, Report } from '../report.ts';
import { spread } from '../spread.ts';
import type { Testbed } from '../testbed.ts';
import { haproxyCommand, inNetworkOf, rateOf } from './http-load.ts';
import { NAME, OUTSIDE, PATH, RULE, type Site, withSite } from './site.ts';

interface Setup {
  testbed: Testbed;
  site: Site;
  rounds: number;
}

async function openConnections({ testbed, site, rounds }: Setup): Promise<RatioRow[]> {
  const { host } = testbed;
  const secret = ['secret', 'set', 'bench', '--for', NAME, '--header', 'Authorization: Bearer {}'];
  await host.run([WEIR, ...secret], { input: 'bench-key' });
  const address = await site.start('plain');
  await site.start('free');
  await site.start('ruled', `weir.egress=${NAME}:443 ${RULE}`);
  await site.start('keyed', `weir.egress=${NAME}:443 ${RULE}`, 'weir.secrets=bench');
  const origin = `${OUTSIDE}:443 ssl verify required ca-file ${site.authority} sni str(${NAME})`;
  const config = `listen all\n bind :443 ssl crt ${site.keyPair}\n server one ${origin}`;
  const proxy = host.machine.background(
    inNetworkOf(testbed, 'plain', ...haproxyCommand(testbed, 'plain', config)),
  );

  const from = (client: string, target: string) => (): Promise<number> =>
    rateOf(testbed, site.as(client), `https://${target}${PATH}`);
  await until('the plain proxy works', () => from('free', address)().catch(() => undefined));
  const { ruled, keyed, ...against } = await pairedClosely(rounds, {
    base: from('free', address),
    ruled: from('ruled', NAME),
    again: from('free', address),
    keyed: from('keyed', NAME),
  });
  proxy.kill();
  await host.weir('secret', 'delete', 'bench');
  const row = (what: string, rates: number[]): RatioRow =>
    compare({ what: `${what}; base: a plain proxy`, unit: '/s', bar: { atLeast: 0.8 } }, rates, against);
  return [row('a rule', ruled), row('a rule and a secret', keyed)];
}

/** `namesOf` returns the names in the label for a zone. Each round asks for a new name. */
async function firstConnections(
  { testbed, site, rounds }: Setup,
  kind: string,
  namesOf: (zone: string) => string[],
): Promise<[RatioRow, FigureRow]> {
  const contender = async (zone: string, rule = ''): Promise<() => Promise<number>> => {
    const items = namesOf(zone).map((name) => `${name}:443 ${rule}`.trim());
    await site.start(`${kind}-${zone}`, `weir.egress=${items.join(', ')}`);
    let round = 0;
    return async () => {
      const url = `https://${kind}${round++}.${zone}.example${PATH}`;
      const curl = ['curl', '-4', '-fsSk', '-o', '/dev/null', '-w', '%{time_total}', url];
      return 1000 * Number(await testbed.enter(`${kind}-${zone}`, ...curl));
    };
  };
  const { opened, ...against } = await paired(rounds, {
    base: await contender('passed'),
    opened: await contender('opened', RULE),
    again: await contender('again'),
  });
  const what = `first request to a new ${kind} name`;
  const value = spread(opened.map((time, at) => time - against.base[at]!));
  return [
    compare({ what: `${what}; base: not opened`, unit: 'ms' }, opened, against),
    { what: `additional time of the ${what}`, unit: 'ms', rounds, value, bar: { atMost: 10 } },
  ];
}

export function https(testbed: Testbed, rounds: number): Promise<Report> {
  return withSite(testbed, async (site) => {
    const setup = { testbed, site, rounds };
    const rates = await openConnections(setup);
    const listed = (zone: string): string[] =>
      Array.from({ length: rounds + 1 }, (_, at) => `listed${at}.${zone}.example`);
    const times = [
      await firstConnections(setup, 'listed', listed),
      await firstConnections(setup, 'wildcard', (zone) => [`wildcard*.${zone}.example`]),
    ];
    return {
      title: 'Requests inside TLS',
      sides: ['base', 'weir'],
      ratios: [...rates, ...times.map(([ratio]) => ratio)],
      figures: times.map(([, figure]) => figure),
    };
  });
}
