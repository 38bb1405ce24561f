/** DNS queries become flows on each way to a server: one on another machine, and one on the host's loopback address. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { start } from './containers.ts';
import { debianProgram } from './debian-program.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const HOST = '192.168.89.1';
const SERVER = '192.168.89.2';
const LOCAL = '127.0.0.1';

function dnsmasq(address: string): string[] {
  const flags = ['--no-resolv', '--no-hosts', '--bind-interfaces', `--listen-address=${address}`];
  const user = ['--user=root', '--conf-file=/dev/null', '--pid-file'];
  return debianProgram(
    'dnsmasq',
    '-k',
    ...user,
    ...flags,
    `--address=/example/${SERVER}`,
    '--local=/example/',
  );
}

let segment: Lan | undefined;
const shared = scene('l7', async (host) => {
  segment = await Lan.start('seen-lan');
  const outside = await segment.neighbour('seen-out', `${SERVER}/24`);
  outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
  outside.background(dnsmasq(SERVER));
  const lan = { segment, address: `${HOST}/24`, gateway: SERVER };
  await plugIn(host, lan);
  await host.setResolvConf(`nameserver ${LOCAL}\n`);
  host.machine.background(dnsmasq(LOCAL));
  for (const server of [LOCAL, SERVER]) {
    const query = debianProgram('dig', `@${server}`, '+tries=1', '+time=1', 'api.example');
    await until('dnsmasq answers', async () => (await host.attempt(query)).code === 0);
  }
  await host.docker('network', 'create', ...DRIVERS, 'shop');
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

async function flowsOf(host: LabHost, since: Date): Promise<api.Flow[]> {
  const socket = ['--unix-socket', '/run/weir/weir.sock', '--json', JSON.stringify({ last: 1000, since })];
  const lines = await host.run(['curl', '-sS', ...socket, 'http://weir/v1/flows']);
  return lines.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as api.Flow)));
}

shared.test('each query is recorded once, and connections have its name and their process', async (host) => {
  const since = new Date();
  const labels = ['weir.egress=*.example:80'];
  const outside = ['--dns', SERVER];
  const clients = {
    free: { flags: outside },
    ruled: { labels, flags: outside },
    stream: { labels, flags: [...outside, '--dns-opt', 'use-vc'] },
    loopback: { labels },
  };
  for (const [name, options] of Object.entries(clients)) {
    await start(host, name, { network: 'shop', ...options });
    await host.runIn(name, 'curl', '-4s', '-o', '/dev/null', `http://${name}.example`);
  }
  let flows: api.Flow[] = [];
  const connections = (): api.Flow[] =>
    flows.filter(({ destination, request }) => destination.port === 80 && request === undefined);
  await until('all connections are recorded', async () => {
    flows = await flowsOf(host, since);
    return connections().length === 4;
  });
  assert.deepEqual(connections()[0]?.destination.dnsNames, ['free.example']);
  for (const { source } of connections()) assert.equal(source.process?.command, 'curl');
  const queries = flows.filter(({ dns }) => dns?.type === 'A');
  // a resolver repeats a query from another port if the answer is late
  const sockets = queries.map(({ source }) => `${source.ip} ${source.port}`);
  assert.deepEqual(sockets, [...new Set(sockets)]);
  const lines = queries.map(
    ({ dns, protocol, destination }) =>
      `${dns?.query} ${dns?.addresses.join()} ${protocol} ${destination.ip}`,
  );
  assert.deepEqual(
    [...new Set(lines)],
    [
      `free.example ${SERVER} UDP ${SERVER}`,
      `ruled.example ${SERVER} UDP ${SERVER}`,
      `stream.example ${SERVER} TCP ${SERVER}`,
      `loopback.example ${SERVER} UDP 127.0.0.11`,
    ],
  );
});

shared.test('connections in quick succession to names of one address each keep their name', async (host) => {
  const since = new Date();
  const names = Array.from({ length: 30 }, (_, at) => `f${at}.example`);
  await start(host, 'quick', { network: 'shop', flags: ['--dns', SERVER] });
  await host.runIn('quick', 'curl', '-4s', ...names.map((name) => `http://${name}`));
  let found: (string | undefined)[] = [];
  await until('all connections are recorded', async () => {
    const flows = (await flowsOf(host, since)).filter(({ destination }) => destination.port === 80);
    found = flows.map(({ destination }) => destination.dnsNames?.[0]);
    return found.length >= names.length;
  });
  assert.deepEqual(found, names);
  const suggested = await host.weir('policy', 'suggest');
  assert.deepEqual(
    names.filter((name) => !suggested.includes(`${name}:80`)),
    [],
  );
  await until('the history has one connection for each name', async () => {
    const socket = ['--unix-socket', '/run/weir/weir.sock'];
    const text = await host.run(['curl', '-sS', ...socket, 'http://weir/v1/history?seconds=600']);
    const edges = (JSON.parse(text) as api.History).edges;
    return names.every((name) =>
      edges.some(({ server, connections }) => server.name === name && connections === 1),
    );
  });
});
