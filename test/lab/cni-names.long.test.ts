/** Names for containers of other runtimes than Docker, with the host's servers and with the gateway as their server. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { ClusterLab } from './cluster-lab.ts';
import { addressIn, type CniCall, CniContainer, type CniResult, withResolver } from './cni.ts';
import { importLabImage, start } from './containers.ts';
import { debianProgram, MOUNT } from './debian-program.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

const SERVER = '192.168.80.53';
const [GATEWAY, GATEWAY6] = ['10.99.0.1', 'fd99::1'];
const PROTOCOLS = ['+notcp', '+tcp'];
const network = 'shop';
let cluster: ClusterLab;
let outside: LabNamespace;
let db = '';

interface Client {
  container: CniContainer;
  result: CniResult;
  /** Returns the addresses, or else the status of the response. */
  dig: (server: string, ...query: string[]) => Promise<string>;
}

const logOf = (machine: LabNamespace): string => join(machine.folder, 'queries.log');

async function startServer(machine: LabNamespace, address: string, answer: string): Promise<void> {
  const flags = ['-k', '--no-resolv', '--no-hosts', '--user=root', '--conf-file=/dev/null', '--pid-file'];
  const zone = [
    `--address=/example/${answer}`,
    '--local=/#/',
    '--log-queries',
    `--log-facility=${logOf(machine)}`,
  ];
  // without --bind-interfaces, it has port 53 of all addresses
  machine.background(debianProgram('dnsmasq', ...flags, ...zone));
  const query = debianProgram('dig', `@${address}`, '+tries=1', '+time=1', 'ready.example');
  await until('dnsmasq answers', async () => (await machine.attempt(query)).code === 0);
}

async function attach(host: LabHost, name: string, call: Partial<CniCall> = {}): Promise<Client> {
  const container = await CniContainer.create(host.machine, name);
  const result = await container.add({ network, ...call });
  const dig = async (server: string, ...query: string[]): Promise<string> => {
    const command = debianProgram(
      'dig',
      `@${server}`,
      '+tries=1',
      '+noall',
      '+comments',
      '+answer',
      ...query,
    );
    const { stdout } = await host.attempt(container.command(...command));
    return /\sIN\s+A+\s+(\S+)/.exec(stdout)?.[1] ?? /status: (\w+)/.exec(stdout)?.[1] ?? 'no response';
  };
  return { container, result, dig };
}

async function digInDocker(host: LabHost, name: string): Promise<string> {
  return (await host.docker('exec', 'db', ...debianProgram('dig', '+short', name))).trim();
}

function expectNoQuery(text: string): void {
  assert.match(readFileSync(logOf(outside), 'utf8'), /ready\.example/);
  assert.ok(!readFileSync(logOf(outside), 'utf8').includes(text));
}

const shared = lab(
  async () => {
    cluster = await ClusterLab.start('cni-names1', 'cni-names2');
    return cluster.hosts[0]!;
  },
  async (host) => {
    outside = await cluster.segment.neighbour('cni-names-out', `${SERVER}/24`);
    outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
    await startServer(outside, SERVER, SERVER);
    for (const each of cluster.hosts) await each.setResolvConf(`nameserver ${SERVER}\n`);
    await importLabImage(host);
    await cluster.startAgent(0);
    const subnets = ['--ipv6', '--subnet', '10.99.0.0/24', '--subnet', 'fd99::/64'];
    await host.docker('network', 'create', ...DRIVERS, ...subnets, network);
    db = await start(host, 'db', { network, flags: [...MOUNT, '--network-alias', 'postgres'] });
  },
);
after(() => cluster[Symbol.asyncDispose]());

shared.test('containers of Docker and of another runtime resolve each other', async (host) => {
  const call = { config: { runtimeConfig: { aliases: { shop: ['Front'] } } } };
  const { container, result, dig } = await attach(host, 'app', call);
  assert.deepEqual(result.dns, {});
  for (const protocol of PROTOCOLS) {
    for (const name of ['db', 'postgres.shop', 'db.weir'])
      assert.equal(await dig(SERVER, protocol, name), db);
    assert.equal(await dig(SERVER, protocol, 'front', 'AAAA'), addressIn(result, 1));
    assert.equal(await dig(SERVER, protocol, 'api.example'), SERVER);
  }
  for (const name of ['app', 'front.shop']) assert.equal(await digInDocker(host, name), addressIn(result));
  const late = await start(host, 'late', { network, flags: ['--network-alias', 'second'] });
  await until('the alias resolves', async () => (await dig(SERVER, 'second')) === late);
  await host.docker('rename', 'late', 'renamed');
  await until('the new name resolves', async () => (await dig(SERVER, 'renamed')) === late);
  assert.equal(await dig(SERVER, 'late'), 'NXDOMAIN');
  await host.docker('rm', '-f', 'renamed');
  await until('the name is gone', async () => (await dig(SERVER, 'renamed')) === 'NXDOMAIN');
  await container.vanish();
  await until('the name goes with the namespace', async () => (await digInDocker(host, 'app')) === '');
});

shared.test('rules on names apply with any server, and denied queries fail at once', async (host) => {
  const narrow = await attach(host, 'narrow', { args: 'weir.egress=db:80' });
  const none = await attach(host, 'none', { args: 'weir.egress=none' });
  for (const [index, server] of [SERVER, GATEWAY, GATEWAY6].entries()) {
    assert.equal(await narrow.dig(server, 'db'), db);
    // the C library first tries the search domain, which no rule allows
    const lookup = withResolver(`nameserver ${server}\nsearch secret.example\n`, [
      'getent',
      'ahostsv4',
      'db',
    ]);
    assert.equal((await narrow.container.run(...lookup)).split(' ')[0], db);
    const named = await attach(host, `named${index}`, { args: `weir.egress=api${index}.example:80` });
    assert.equal(await named.container.reaches(`http://${SERVER}`), false);
    for (const protocol of PROTOCOLS) {
      assert.equal(await named.dig(server, protocol, `api${index}.example`), SERVER);
      assert.equal(await named.dig(server, protocol, 'secret.example'), 'REFUSED');
    }
    assert.equal(await named.container.reaches(`http://${SERVER}`), true);
    await named.container.succeed('DEL', { network });
    for (const { dig } of [narrow, none]) {
      assert.equal(await dig(server, '+noedns', 'secret'), 'NXDOMAIN');
      assert.match(await dig(server, '+tcp', '+time=1', 'secret.example'), /REFUSED|no response/);
    }
  }
  expectNoQuery('secret');
});

shared.test('on an internal network, other names do not exist', async (host) => {
  await host.weir('network', 'create', '--internal', 'inner');
  const { container, result, dig } = await attach(host, 'inside', { network: 'inner' });
  const [gateway = ''] = result.dns.nameservers ?? [];
  assert.equal(gateway, result.ips[0]?.gateway);
  for (const protocol of PROTOCOLS) {
    assert.equal(await dig(gateway, protocol, 'inside'), addressIn(result));
    for (const name of ['db', 'inner.example']) assert.equal(await dig(gateway, protocol, name), 'NXDOMAIN');
  }
  expectNoQuery('inner.example');
  await container.add({ network, env: { CNI_IFNAME: 'eth1' } });
  assert.equal(await dig(gateway, 'both.example'), SERVER);
});

shared.test('names resolve without the agent, and throughout its start', async (host) => {
  const { dig } = await attach(host, 'steady');
  await host.killAgent();
  assert.equal(await dig(SERVER, 'api.example'), SERVER);
  const start = { isDone: false };
  const started = cluster.startAgent(0).finally(() => (start.isDone = true));
  do assert.equal(await dig(SERVER, 'postgres'), db);
  while (!start.isDone);
  await started;
  assert.equal(await dig(SERVER, 'postgres'), db);
});

shared.test('containers on two hosts resolve each other, also on a host without Docker', async (host) => {
  const other = cluster.hosts[1]!;
  await other.stopDockerd();
  await cluster.startAgent(1);
  await host.docker('network', 'create', ...DRIVERS, '-o', 'weir.span=cluster', 'wide');
  await host.docker('network', 'connect', 'wide', 'db');
  await until('the network is copied', async () => (await other.weir('network', 'list')).includes('wide'));
  const call = { network: 'wide', config: { runtimeConfig: { aliases: { wide: ['api'] } } } };
  const [near, far] = [await attach(host, 'near', call), await attach(other, 'far', call)];
  await until('near resolves', async () => (await far.dig(SERVER, 'near.weir')) === addressIn(near.result));
  await until('db resolves', async () => /^[\d.]+$/.test(await far.dig(SERVER, 'db')));
  await until('far resolves', async () => (await digInDocker(host, 'far')) === addressIn(far.result));
  for (const { dig, result } of [near, far]) assert.equal(await dig(SERVER, 'api'), addressIn(result));
  assert.deepEqual(
    (await digInDocker(host, 'api')).split('\n').toSorted(),
    [addressIn(near.result), addressIn(far.result)].toSorted(),
  );
});

shared.test("the gateway forwards to a server on the host's loopback address", async (host) => {
  await startServer(host.machine, '127.0.0.1', '192.168.80.54');
  const config = { runtimeConfig: { dns: { servers: [GATEWAY] } } };
  const own = await attach(host, 'own', { config });
  assert.equal(await own.dig(GATEWAY, 'own.example'), '192.168.80.54');
  await host.setResolvConf('nameserver 127.0.0.1\nsearch corp.example\n');
  const { result, dig } = await attach(host, 'looped');
  assert.deepEqual(result.dns, { nameservers: [GATEWAY], search: ['weir', 'corp.example'] });
  for (const protocol of PROTOCOLS)
    assert.equal(await dig(GATEWAY, protocol, 'loop.example'), '192.168.80.54');
  await until('both queries are flows', async () => {
    const socket = ['--unix-socket', '/run/weir/weir.sock', '--json', '{"last":1000}'];
    const lines = (await host.run(['curl', '-sS', ...socket, 'http://weir/v1/flows'])).trim().split('\n');
    const flows = lines.map((line) => JSON.parse(line) as api.Flow);
    const own = flows.filter(({ dns }) => dns?.query === 'loop.example');
    return (
      own.map(({ source, protocol }) => `${source.containerName} ${protocol}`).join() ===
      'looped UDP,looped TCP'
    );
  });
});
