/** Tests a container whose names have more addresses than it can have at a time. */
import assert from 'node:assert/strict';
import { start } from './containers.ts';
import { debianProgram, MOUNT } from './debian-program.ts';
import { dnsLab, NETWORK, SERVERS } from './dns-lab.ts';
import { WEIR } from './host.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

const NAMES = 9;
/** Returns names with 1,024 addresses each, so that eight of them reach the limit. */
const zone = (ttl: number, first: number): string[] =>
  Array.from(
    { length: NAMES * 1024 },
    (_, at) => `n${at >> 10} ${ttl} A 198.18.${first + (at >> 8)}.${at & 0xff}`,
  );
const limit = dnsLab('dns-limit', { short: zone(0, 10), long: zone(3600, 100) });

/** Starts a container that is named after its zone, and resolves all names. */
async function resolveAll(host: LabHost, name: string): Promise<void> {
  const flags = ['--dns', SERVERS.bind, ...MOUNT];
  await start(host, name, { network: NETWORK, labels: [`weir.egress=*.${name}:80`], flags });
  for (let at = 0; at < NAMES; at++)
    await host.docker('exec', name, ...debianProgram('dig', `@${SERVERS.bind}`, '+tcp', `n${at}.${name}`));
}

async function traceOf(host: LabHost, name: string): Promise<string> {
  const parties = ['-s', `container-name:${name}`, '-d', `n8.${name}`];
  return (await host.attemptWeir('policy', 'trace', ...parties, '--dport', '80/tcp')).stdout;
}

/** Returns the addresses at which a container gets an answer from a site of its zone. */
async function reachable(host: LabHost, name: string, addresses: string[]): Promise<string[]> {
  const curl = ['exec', name, 'curl', '-s', '--connect-timeout', '3', '-H', `Host: n0.${name}`];
  const results = await Promise.all(addresses.map((address) => host.attemptDocker(...curl, address)));
  return addresses.filter((_, at) => results[at]?.stdout === 'outside');
}

limit.test('expired addresses make room for new ones', async (host) => {
  await resolveAll(host, 'short');
  assert.equal((await reachable(host, 'short', ['198.18.42.1', '198.18.45.254'])).length, 2);
  assert.match(await traceOf(host, 'short'), /REDIRECTED/);
  assert.doesNotMatch((await host.attemptWeir('status')).stdout, /cannot reach new/);
});

limit.test('status, monitor and trace show a limit at which no address has expired', async (host) => {
  const monitor = host.machine.background([WEIR, 'monitor', '--type', 'drop']);
  let output = '';
  monitor.stdout?.on('data', (text: Buffer) => (output += text.toString()));
  const status = async (): Promise<string> => (await host.attemptWeir('status')).stdout;
  await until('the monitor is connected', async () => /1 subscriber/.test(await status()));
  await resolveAll(host, 'long');
  const addresses = ['198.18.100.1', '198.18.132.1'];
  assert.deepEqual(await reachable(host, 'long', addresses), addresses.slice(0, 1));
  assert.match(await status(), /long cannot reach new addresses of n8\.long: a container can have 8192/);
  assert.match(await traceOf(host, 'long'), /not its new address 198\.18\.[^]*DENIED/);
  await until('the monitor shows it', async () => /Too many addresses of DNS names.* n8\.long/.test(output));
  monitor.kill();
});
