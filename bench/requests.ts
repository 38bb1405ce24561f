/**
 * Compares requests under rules with the same HAProxy as a plain reverse proxy, and with a direct connection. Client,
 * proxy, agent and a trivial server share the CPUs.
 */
import type { ChildProcess } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../test/index.ts';
import { compare, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const PORTS = { direct: 80, few: 81, many: 82 } as const;
const DEFAULTS =
  'global\n nbthread 1\n maxconn 1000\ndefaults\n mode http\n timeout client 1h\n timeout server 1h\n timeout connect 5s\n';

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

function inNetworkOf(testbed: Testbed, container: string, ...command: string[]): string[] {
  return ['nsenter', '-t', testbed.pidOf(container), '-n', ...command];
}

function startHaproxy(testbed: Testbed, container: string, config: string): ChildProcess {
  const file = join(testbed.host.machine.folder, `${container}.cfg`);
  writeFileSync(file, `${DEFAULTS}${config}\n`);
  return testbed.host.machine.background(inNetworkOf(testbed, container, 'haproxy', '-db', '-f', file));
}

async function rateOf(testbed: Testbed, address: string, port: number): Promise<number> {
  const wrk = ['wrk', '-t1', '-c16', '-d1s', `http://${address}:${port}/public/page`];
  const output = await testbed.host.run(inNetworkOf(testbed, 'client', ...wrk));
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(`requests have failed: ${output}`);
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(output)?.[1]);
}

async function proxyMegabytes({ host }: Testbed): Promise<number> {
  const pid = Number.parseInt(await host.run(['sh', '-c', 'cd /run/weir/proxy/haproxy; ls *.pid']), 10);
  return Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
}

export async function requests(testbed: Testbed, rounds: number): Promise<Report> {
  const start = (name: string): Promise<string> =>
    testbed.start(name, NETWORKS.weir, ['sleep', '1d'], [`app=${name}`]);
  const [server, proxy] = [await start('server'), await start('plain'), await start('client')];
  const children = [
    startHaproxy(testbed, 'server', 'frontend all\n bind :80-82\n http-request return status 200'),
    startHaproxy(testbed, 'plain', `listen all\n bind :80\n server one ${server}:${PORTS.direct}`),
  ];
  await importRules(testbed);
  const memory = await proxyMegabytes(testbed);
  await until('the plain proxy works', () => rateOf(testbed, proxy, 80).catch(() => undefined));
  const { direct, plain, again, few, many } = await pairedClosely(rounds, {
    direct: () => rateOf(testbed, server, PORTS.direct),
    plain: () => rateOf(testbed, proxy, 80),
    few: () => rateOf(testbed, server, PORTS.few),
    again: () => rateOf(testbed, proxy, 80),
    many: () => rateOf(testbed, server, PORTS.many),
  });
  for (const child of children) child.kill();
  await testbed.host.weir('policy', 'delete', '--all');
  const noisy = (base: number[]): { base: number[]; again: number[] } => ({
    base,
    again: base.map((value, at) => (value * again[at]!) / plain[at]!),
  });
  return {
    title: 'HTTP requests under rules',
    sides: ['base', 'weir'],
    ratios: [
      compare(
        { what: '10 rules; base: a plain proxy', unit: '/s', bar: { atLeast: 0.9 } },
        few,
        noisy(plain),
      ),
      compare({ what: '10 rules; base: no proxy', unit: '/s' }, few, noisy(direct)),
      compare({ what: '1,000 rules; base: 10', unit: '/s', bar: { atLeast: 0.8 } }, many, noisy(few)),
    ],
    figures: [
      {
        what: 'memory of the proxy at rest',
        unit: 'MB',
        value: spread([memory]),
        rounds: 1,
        bar: { atMost: 30 },
      },
    ],
  };
}
