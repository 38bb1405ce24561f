/**
 * Compares requests under rules with the same HAProxy as a plain reverse proxy, and with a direct connection. Client,
 * proxy, agent and a trivial server share the CPUs. With WEIR_TEST_ENVOY, it also measures that Envoy as the engine.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../test/index.ts';
import { haproxyCommand, inNetworkOf, rateOf } from './http-load.ts';
import { compare, type Comparison, pairedClosely } from '../paired.ts';
import type { Bar, Report } from '../report.ts';
import { spread } from '../spread.ts';
import { NETWORKS, type Testbed } from '../testbed.ts';

const PORTS = { direct: 80, few: 81, many: 82 } as const;
const ENVOY = process.env['WEIR_TEST_ENVOY'];

function portRule(port: number, count: number): object {
  const others = Array.from({ length: count - 1 }, (_, at) => ({
    method: 'GET',
    path: `/api/v${at}/items/[0-9]+`,
  }));
  const http = [...others, { method: 'GET', path: '/public/.*' }];
  return { ports: [{ port: String(port), protocol: 'TCP' }], rules: { http } };
}

async function importRules({ host }: Testbed): Promise<void> {
  const toPorts = [
    { ports: [{ port: String(PORTS.direct) }] },
    portRule(PORTS.few, 10),
    portRule(PORTS.many, 1000),
  ];
  const file = join(host.machine.folder, 'requests.json');
  writeFileSync(
    file,
    JSON.stringify([{ endpointSelector: { matchLabels: { app: 'server' } }, ingress: [{ toPorts }] }]),
  );
  await host.weir('policy', 'import', file);
}

async function proxyMegabytes({ host }: Testbed, engine: string): Promise<number> {
  const pid = Number.parseInt(await host.run(['sh', '-c', `cd /run/weir/proxy/${engine}; ls *.pid`]), 10);
  return Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
}

type Rate = (address: string, port: number) => () => Promise<number>;

interface Addresses {
  server: string;
  proxy: string;
}

/** The targets are for HAProxy. The plain proxy is the base of both engines, which cannot run at the same time. */
async function measure(
  testbed: Testbed,
  rounds: number,
  engine: 'HAProxy' | 'Envoy',
  { server, proxy }: Addresses,
): Promise<Required<Pick<Report, 'ratios' | 'figures'>>> {
  const rate: Rate = (address, port) => () =>
    rateOf(testbed, inNetworkOf(testbed, 'client'), `http://${address}:${port}/public/page`);
  const memory = await proxyMegabytes(testbed, engine.toLowerCase());
  await until('the plain proxy works', () => rate(proxy, 80)().catch(() => undefined));
  const { direct, plain, again, few, many } = await pairedClosely(rounds, {
    direct: rate(server, PORTS.direct),
    plain: rate(proxy, 80),
    few: rate(server, PORTS.few),
    again: rate(proxy, 80),
    many: rate(server, PORTS.many),
  });
  const noisy = (base: number[]): { base: number[]; again: number[] } => ({
    base,
    again: base.map((value, at) => (value * again[at]!) / plain[at]!),
  });
  const row = (what: string, unit: string, bar?: Bar): Comparison => ({
    what: `${engine}, ${what}`,
    unit,
    ...(engine === 'HAProxy' && bar && { bar }),
  });
  return {
    ratios: [
      compare(row('10 rules; base: a plain HAProxy', '/s', { atLeast: 0.85 }), few, noisy(plain)),
      compare(row('10 rules; base: no proxy', '/s'), few, noisy(direct)),
      compare(row('1,000 rules; base: 10', '/s', { atLeast: 0.8 }), many, noisy(few)),
    ],
    figures: [{ ...row('memory at rest', 'MB', { atMost: 30 }), value: spread([memory]), rounds: 1 }],
  };
}

export async function requests(testbed: Testbed, rounds: number): Promise<Report> {
  const start = (name: string): Promise<string> =>
    testbed.start(name, NETWORKS.weir, ['sleep', '1d'], [`app=${name}`]);
  const [server, proxy] = [await start('server'), await start('plain'), await start('client')];
  const children = Object.entries({
    server: 'frontend all\n bind :80-82\n http-request return status 200',
    plain: `listen all\n bind :80\n server one ${server}:${PORTS.direct}`,
  }).map(([name, config]) =>
    testbed.host.machine.background(inNetworkOf(testbed, name, ...haproxyCommand(testbed, name, config))),
  );
  await importRules(testbed);
  const results = [await measure(testbed, rounds, 'HAProxy', { server, proxy })];
  if (ENVOY !== undefined) {
    await testbed.restartAgent(['--proxy-engine', 'envoy', '--envoy-path', ENVOY]);
    results.push(await measure(testbed, rounds, 'Envoy', { server, proxy }));
    await testbed.restartAgent();
  }
  for (const child of children) child.kill();
  await testbed.host.weir('policy', 'delete', '--all');
  return {
    title: 'HTTP requests under rules',
    sides: ['base', 'weir'],
    ratios: results.flatMap(({ ratios }) => ratios),
    figures: results.flatMap(({ figures }) => figures),
  };
}
