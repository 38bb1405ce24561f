/**
 * Measures the round trip from another machine through a floating address, and through HAProxy in TCP mode on the same
 * host, to the same three backends. All share one CPU, so that the packet path determines the result.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Lan, until } from '../test/index.ts';
import { compare, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { NETWORKS, SHORT_MS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = '7000';
const NS_PER_US = 1000;
const [HOST, OUTSIDE, FLOATING] = ['192.168.78.1', '192.168.78.2', '192.168.78.240'];

function haproxyConfig(backends: readonly string[]): string {
  const servers = backends.map((address, at) => `  server echo${at} ${address}:${PORT}`);
  const timeouts = ['connect', 'client', 'server'].map((name) => `  timeout ${name} 10s`);
  const listener = ['listen echo', '  mode tcp', `  bind ${HOST}:${PORT}`, ...timeouts, ...servers];
  return ['global', '  nbthread 1', '  maxconn 100', ...listener, ''].join('\n');
}

/** Connects the host to an uplink during the benchmark. */
export async function floating(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  await using lan = await Lan.start('bench-lan');
  const outside = await lan.neighbour('bench-outside', `${OUTSIDE}/24`);
  await lan.attach(host.machine, 'eth0', `${HOST}/24`);
  await host.run(['ip', 'route', 'add', 'default', 'via', OUTSIDE]);
  await until('weir has the uplink', async () => (await host.attemptWeir('status')).stdout.includes(HOST));
  await host.weir('floating', 'add', 'bench', FLOATING);
  const labels = [`weir.service=floating:${PORT}`, `weir.publish=bench:${PORT}:${PORT}`];
  const backends: string[] = [];
  for (const number of [1, 2, 3])
    backends.push(
      await testbed.start(`echo${number}`, NETWORKS.weir, ['traffic', 'echo', CPU, PORT], labels),
    );
  const config = join(host.machine.folder, 'floating.cfg');
  writeFileSync(config, haproxyConfig(backends));
  const haproxy = host.machine.background(['taskset', '-c', CPU, 'haproxy', '-db', '-f', config]);
  const command = (address: string): string[] => [testbed.traffic, 'rr', CPU, address, PORT, SHORT_MS];
  const median = async (address: string): Promise<number> =>
    (JSON.parse(await outside.run(command(address))) as { p50: number }).p50 / NS_PER_US;
  try {
    for (const address of [HOST, FLOATING])
      await until(`${address} answers`, async () => (await outside.attempt(command(address))).code === 0);
    const { weir, base, again } = await pairedClosely(rounds, {
      base: () => median(HOST),
      weir: () => median(FLOATING),
      again: () => median(HOST),
    });
    const row = { what: 'median round trip of one byte', unit: 'µs', bar: { atMost: 0.7 } };
    return {
      title: 'Floating address',
      sides: ['HAProxy', 'weir'],
      ratios: [compare(row, weir, { base, again })],
    };
  } finally {
    haproxy.kill();
    await testbed.clear();
    await host.attemptWeir('floating', 'delete', 'bench');
  }
}
