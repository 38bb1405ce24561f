/**
 * Compares requests inside TLS with the same HAProxy as a reverse proxy that ends and opens TLS without rules, and the
 * first connection to a name with one that is not opened. Client, proxy, agent and a trivial server share the CPUs.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Lan, makeCertificate, serveNames, until, WEIR } from '../test/index.ts';
import { haproxyCommand, inNetworkOf, rateOf } from './http-load.ts';
import { compare, paired, pairedClosely } from './paired.ts';
import type { FigureRow, RatioRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const OUTSIDE = '192.168.79.2';
const RULE = 'GET /public/.*';

interface Files {
  authority: string;
  /** Certificate and key for all names. */
  site: string;
  resolvConf: string;
}

async function writeFiles({ host }: Testbed): Promise<Files> {
  const { folder } = host.machine;
  const authority = await makeCertificate(folder, ['bench-authority']);
  const names = ['api.example', ...['opened', 'passed', 'again'].map((zone) => `*.${zone}.example`)];
  const { cert, key } = await makeCertificate(folder, names, authority);
  const [site, resolvConf] = [join(folder, 'site.pem'), join(folder, 'bench-resolv.conf')];
  writeFileSync(site, readFileSync(cert, 'utf8') + readFileSync(key, 'utf8'));
  writeFileSync(resolvConf, `nameserver ${OUTSIDE}\n`);
  return { authority: authority.cert, site, resolvConf };
}

function start(testbed: Testbed, name: string, ...labels: string[]): Promise<string> {
  return testbed.start(name, NETWORKS.weir, ['sleep', '1d'], labels);
}

async function openConnections(testbed: Testbed, rounds: number, files: Files): Promise<RatioRow[]> {
  const { host } = testbed;
  const secret = ['secret', 'set', 'bench', '--for', 'api.example', '--header', 'Authorization: Bearer {}'];
  await host.run([WEIR, ...secret], { input: 'bench-key' });
  const address = await start(testbed, 'plain');
  await start(testbed, 'free');
  await start(testbed, 'ruled', `weir.egress=api.example:443 ${RULE}`);
  await start(testbed, 'keyed', `weir.egress=api.example:443 ${RULE}`, 'weir.secrets=bench');
  const origin = `${OUTSIDE}:443 ssl verify required ca-file ${files.authority} sni str(api.example)`;
  const config = `listen all\n bind :443 ssl crt ${files.site}\n server one ${origin}`;
  const proxy = host.machine.background(
    inNetworkOf(testbed, 'plain', ...haproxyCommand(testbed, 'plain', config)),
  );
  // wrk sends the name of its URL as server name, so it has to resolve it
  const resolving = [
    'unshare',
    '-m',
    'sh',
    '-c',
    'mount --bind "$0" /etc/resolv.conf && exec "$@"',
    files.resolvConf,
  ];
  const from = (client: string, target: string) => (): Promise<number> =>
    rateOf(testbed, inNetworkOf(testbed, client, ...resolving), `https://${target}/public/page`);
  await until('the plain proxy works', () => from('free', address)().catch(() => undefined));
  const { ruled, keyed, ...against } = await pairedClosely(rounds, {
    base: from('free', address),
    ruled: from('ruled', 'api.example'),
    again: from('free', address),
    keyed: from('keyed', 'api.example'),
  });
  proxy.kill();
  await host.weir('secret', 'delete', 'bench');
  const row = (what: string, rates: number[]): RatioRow =>
    compare({ what: `${what}; base: a plain proxy`, unit: '/s', bar: { atLeast: 0.7 } }, rates, against);
  return [row('a rule', ruled), row('a rule and a secret', keyed)];
}

/** `namesOf` returns the names in the label for a zone. Each round asks for a new name. */
async function firstConnections(
  testbed: Testbed,
  rounds: number,
  kind: string,
  namesOf: (zone: string) => string[],
): Promise<[RatioRow, FigureRow]> {
  const contender = async (zone: string, rule = ''): Promise<() => Promise<number>> => {
    const items = namesOf(zone).map((name) => `${name}:443 ${rule}`.trim());
    await start(testbed, `${kind}-${zone}`, `weir.egress=${items.join(', ')}`);
    let round = 0;
    return async () => {
      const url = `https://${kind}${round++}.${zone}.example/public/page`;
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
    { what: `additional time of the ${what}`, unit: 'ms', rounds, value, bar: { atMost: 50 } },
  ];
}

export async function https(testbed: Testbed, rounds: number): Promise<Report> {
  const files = await writeFiles(testbed);
  await using lan = await Lan.start('bench-https-lan');
  const outside = await lan.neighbour('bench-https-outside', `${OUTSIDE}/24`);
  await lan.attach(testbed.host.machine, 'eth2', '192.168.79.1/24');
  const server = `frontend all\n bind :443 ssl crt ${files.site}\n http-request return status 200`;
  outside.background(haproxyCommand(testbed, 'outside', server));
  using _ = serveNames(outside, OUTSIDE, () => [OUTSIDE]);
  await testbed.restartAgent(['--upstream-ca', files.authority]);
  testbed.flags = ['--dns', OUTSIDE];
  const rates = await openConnections(testbed, rounds, files);
  const listed = (zone: string): string[] =>
    Array.from({ length: rounds + 1 }, (_, at) => `listed${at}.${zone}.example`);
  const times = [
    await firstConnections(testbed, rounds, 'listed', listed),
    await firstConnections(testbed, rounds, 'wildcard', (zone) => [`wildcard*.${zone}.example`]),
  ];
  await testbed.restartAgent();
  return {
    title: 'Requests inside TLS',
    sides: ['base', 'weir'],
    ratios: [...rates, ...times.map(([ratio]) => ratio)],
    figures: times.map(([, figure]) => figure),
  };
}
