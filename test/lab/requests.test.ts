/** Tests rules on requests on every path of the datapath, and while rules, proxy and agent change. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { stopProcess } from '../support/stop.ts';
import { callApi, setPolicy } from './api.ts';
import type { ClusterLab } from './cluster-lab.ts';
import { type Dual, reaches, remove, startDual } from './containers.ts';
import { watchDropsWithoutAgent } from './denials.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { killProxies, pidsOfProxy } from './proxies.ts';
import { until } from './run.ts';
import { scene, sharedCluster } from './scene.ts';
import { Client, Mirror, type Place, placeOf } from './sockets.ts';

const HOST = { ipv4: '192.168.80.1', ipv6: '2001:db8:80::1' };
const WORLD = { ipv4: '192.168.80.50', ipv6: '2001:db8:80::50' };
const PORT = 8000;
const DENIED = '403 Access denied';
const FAMILIES = ['ipv4', 'ipv6'] as const;

type Party = Place & Dual & { mirror: Mirror };
let cluster: ClusterLab;
/** `far` is on the other host, and `old` has only IPv4. */
let web: Party, app: Party, far: Party, old: Party, world: Party, own: Party;
const mirrors: Mirror[] = [];

function party(place: Place, addresses: Dual): Party {
  const mirror = new Mirror(place, PORT);
  mirrors.push(mirror);
  return { pid: place.pid, ...addresses, mirror };
}

async function container(
  host: LabHost,
  name: string,
  flags: string[] = [],
  network = 'shop',
): Promise<Party> {
  const addresses = await startDual(host, name, { network, labels: [`app=${name}`], flags });
  return party(await placeOf(host, name), addresses);
}

const requests = scene('cluster', async (host) => {
  cluster = sharedCluster();
  const outside = await cluster.segment.neighbour('requests-out', `${WORLD.ipv4}/24`, `${WORLD.ipv6}/64`);
  await host.run(['ip', 'address', 'add', `${HOST.ipv6}/64`, 'dev', 'eth0', 'nodad']);
  await host.run(['sysctl', '-w', 'net.ipv4.conf.all.rp_filter=1']);
  await createOnAll(cluster.hosts, 'shop', '--ipv6');
  await host.docker('network', 'create', ...DRIVERS, 'four');
  web = await container(host, 'web', ['-p', `8080:${PORT}`, '-l', `weir.service=site:80:${PORT}`]);
  app = await container(host, 'app');
  old = await container(host, 'old', ['-p', `8081:${PORT}`], 'four');
  far = await container(cluster.hosts[1]!, 'far');
  world = party(outside, WORLD);
  own = party(host.machine, HOST);
  await until('the hosts are connected', () => reaches(host, 'app', far.ipv4));
});
after(async () => {
  for (const mirror of mirrors) mirror[Symbol.dispose]();
});

/** Returns a rule for all peers of a container. Without paths, it has no rules on requests. */
function rule(name: string, direction: 'ingress' | 'egress', ...paths: string[]): unknown {
  const rules = paths.length > 0 && { rules: { http: paths.map((path) => ({ method: 'GET', path })) } };
  const toPorts = [{ ports: [{ port: String(PORT), protocol: 'TCP' }], ...rules }];
  return { endpointSelector: { matchLabels: { app: name } }, [direction]: [{ toPorts }] };
}

/** Asserts that the rules hold on one connection, and returns the address that the server has seen. */
async function check(from: Place, address: string, port: number, server: Party): Promise<string> {
  using client = new Client(from, address, port);
  const first = await client.get('/public/a', 300_000);
  assert.match(first, /^200 /, `${address} port ${port}`);
  assert.deepEqual([await client.get('/secret'), await client.get('/public/b')], [DENIED, first]);
  assert.ok(!server.mirror.seen.includes('/secret'));
  return first.slice(4);
}

async function statusOf(host: LabHost): Promise<api.Component> {
  return (await callApi<api.Status>(host, '/v1/status')).components['requests']!;
}

requests.test('ingress rules hold on every path, and the server sees the client', async (host) => {
  // The proxy of an earlier file of the scene stays for some seconds after its last rule.
  await eventually(() => assert.deepEqual(pidsOfProxy(host, 'haproxy'), []));
  await setPolicy(
    host,
    ['web', 'old'].map((name) => rule(name, 'ingress', '/public/.*')),
  );
  const [service] = await callApi<api.Service[]>(host, '/v1/services').then((all) =>
    all.filter(({ name }) => name === 'site'),
  );
  assert.equal(await check(app, service!.frontend.address, 80, web), app.ipv4);
  for (const family of FAMILIES) {
    for (const client of [app, far])
      assert.equal(await check(client, web[family], PORT, web), client[family]);
    for (const client of [app, world])
      assert.equal(await check(client, HOST[family], 8080, web), client[family]);
    for (const client of [own, web]) await check(client, HOST[family], 8080, web);
    for (const client of [own, world]) await check(client, HOST[family], 8081, old);
    await check(own, web[family], PORT, web);
  }
  await check(own, '127.0.0.1', 8080, web);
  await check(cluster.hosts[1]!.machine, web.ipv4, PORT, web);
  assert.match(readFileSync(`/proc/${pidsOfProxy(host, 'haproxy')[0]}/status`, 'utf8'), /^Uid:\t[1-9]/m);
});

requests.test('egress rules hold on every path, also together with ingress rules', async (host) => {
  await setPolicy(host, [rule('app', 'egress', '/public/.*')]);
  for (const family of FAMILIES) {
    for (const server of [web, far, own])
      assert.equal(await check(app, server[family], PORT, server), app[family]);
    assert.equal(await check(app, WORLD[family], PORT, world), HOST[family]);
    await check(app, HOST[family], 8080, web);
  }
  const both = ['web', 'far'].map((name) => rule(name, 'ingress', '/public/.*', '/in'));
  await setPolicy(host, [rule('app', 'egress', '/public/.*', '/out'), ...both]);
  for (const server of [web, far]) {
    assert.equal(await check(app, server.ipv4, PORT, server), app.ipv4);
    using client = new Client(app, server.ipv4, PORT);
    assert.deepEqual([await client.get('/in'), await client.get('/out')], [DENIED, DENIED]);
  }
});

requests.test(
  'a client is not connected if its server cannot be reached, so it can try another address',
  async (host) => {
    const toPorts = [{ ports: [{ port: '9', protocol: 'TCP' }], rules: { http: [{}] } }];
    await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'app' } }, egress: [{ toPorts }] }]);
    const closed = [web, far, own, world].flatMap(({ ipv4, ipv6 }) => [ipv4, `[${ipv6}]`]);
    const [withoutRoute, silent] = ['[2001:db8:99::1]', '192.168.80.99'];
    const curl = async (seconds: string, addresses: string[]): Promise<string[]> => {
      const flags = ['-sm', seconds, '-w', '%{num_connects} %{exitcode}\n'];
      const { stdout } = await host.attemptIn(
        'app',
        'curl',
        ...flags,
        ...addresses.map((each) => `${each}:9`),
      );
      return stdout.trim().split('\n');
    };
    assert.deepEqual(
      await curl('20', [...closed, withoutRoute]),
      Array.from({ length: 9 }, () => '0 7'),
    );
    assert.deepEqual(await curl('0.5', [silent]), ['0 28']);
  },
);

requests.test('the proxy finds the MTU of a narrow route', async (host, context) => {
  await setPolicy(host, [rule('app', 'egress', '/public/.*'), rule('web', 'ingress', '/public/.*')]);
  await host.run(['ip', 'route', 'add', WORLD.ipv4, 'dev', 'eth0', 'mtu', '1000']);
  context.after(() => host.run(['ip', 'route', 'delete', WORLD.ipv4]));
  await check(app, WORLD.ipv4, PORT, world);
  await check(world, HOST.ipv4, 8080, web);
});

requests.test(
  'a new rule resets open connections; later changes apply to their next request',
  async (host) => {
    await setPolicy(host, [rule('web', 'ingress')]);
    using direct = new Client(app, web.ipv4, PORT);
    const allowed = await direct.get('/a');
    await setPolicy(host, [rule('web', 'ingress', '/a', '/always')]);
    assert.equal(await direct.get('/a'), 'ECONNRESET');

    using client = new Client(app, web.ipv4, PORT);
    using busy = new Client(app, web.ipv4, PORT);
    const answers = new Set<string>();
    const done = new AbortController();
    const load = (async () => {
      while (!done.signal.aborted) answers.add(await busy.get('/always'));
    })();
    for (const [path, other] of [
      ['/b', '/a'],
      ['/a', '/b'],
    ] as const) {
      await setPolicy(host, [rule('web', 'ingress', path, '/always')]);
      assert.deepEqual([await client.get(path), await client.get(other)], [allowed, DENIED]);
    }
    await setPolicy(host, [rule('web', 'ingress'), rule('old', 'ingress', '/a')]);
    assert.equal(await client.get('/b'), allowed);
    done.abort();
    await load;
    assert.deepEqual([...answers], [allowed]);
    await setPolicy(host, [rule('web', 'ingress', '/a')]);
    assert.equal(await client.get('/b'), 'ECONNRESET');
  },
);

requests.test(
  'audit mode lets denied requests pass, and its end applies to open connections',
  async (host) => {
    await setPolicy(host, [rule('web', 'ingress', '/a')]);
    using client = new Client(app, web.ipv4, PORT);
    await host.weir('endpoint', 'config', 'web', 'PolicyAuditMode=enable');
    const audited = await client.get('/audited');
    await host.weir('endpoint', 'config', 'web', 'PolicyAuditMode=disable');
    assert.deepEqual([audited, await client.get('/audited')], [`200 ${app.ipv4}`, DENIED]);
  },
);

requests.test.long('the proxy outlives the agent, and its device is created again', async (host, context) => {
  const hasCgroup2 = (await host.attempt(['test', '-e', '/sys/fs/cgroup/cgroup.procs'])).code === 0;
  if (PLUGIN_FOLDER !== '' && !hasCgroup2)
    return context.skip('with cgroup v1, the proxy ends with the plugin');
  await setPolicy(host, [rule('web', 'ingress', '/public/.*')]);
  using client = new Client(app, web.ipv4, PORT);
  const allowed = await client.get('/public/a');
  const pids = pidsOfProxy(host, 'haproxy');
  await host.killAgent();
  try {
    await check(app, web.ipv4, PORT, web);
  } finally {
    await cluster.startAgent(0);
  }
  assert.deepEqual([await client.get('/public/a'), pidsOfProxy(host, 'haproxy')], [allowed, pids]);

  await host.run(['ip', 'link', 'delete', 'weirl7']);
  await check(app, web.ipv4, PORT, web);
});

requests.test('nothing passes while the proxy has failed, and the agent restarts it', async (host) => {
  await setPolicy(host, [rule('web', 'ingress', '/public/.*')]);
  using open = new Client(app, web.ipv4, PORT);
  assert.match(await open.get('/public/a'), /^200 /);
  const watching = new AbortController();
  await stopProcess(host.agentPid);
  try {
    const dropped: unknown[] = [];
    watchDropsWithoutAgent(host, watching.signal, ({ source, isSyn }) => isSyn && dropped.push(source.port));
    await killProxies(host);
    assert.match(await open.get('/public/unchecked'), /^(ECONNRESET|EPIPE|closed)$/);
    // the listener of a killed process may still take a connection, and then resets it
    using clients = new DisposableStack();
    const ports: unknown[] = [];
    await until('a SYN is dropped', async () => {
      const client = clients.use(new Client(app, web.ipv4, PORT));
      ports.push(client.socket.localPort);
      void client.get('/public/unchecked');
      return dropped.some((port) => ports.includes(port));
    });
  } finally {
    watching.abort();
    process.kill(host.agentPid, 'SIGCONT');
  }
  await eventually(async () =>
    assert.match((await statusOf(host)).message, /ended unexpectedly .* restarted/),
  );
  await check(app, web.ipv4, PORT, web);
  assert.ok(!web.mirror.seen.includes('/public/unchecked'));
});

requests.test(
  'a label has effect from the first packet, and clients learn that their server has gone',
  async (host) => {
    await setPolicy(host, []);
    const server = await container(host, 'brief', ['-l', `weir.ingress=app:${PORT} GET /public/.*`]);
    await check(app, server.ipv4, PORT, server);
    using client = new Client(app, server.ipv4, PORT);
    await client.get('/public/a');
    const closed = new Promise((resolve) => client.socket.once('close', resolve));
    await remove(host, 'brief');
    await closed;
    await until('the proxy and its device are gone', async () => {
      return (
        pidsOfProxy(host, 'haproxy').length === 0 &&
        (await host.attempt(['ip', 'link', 'show', 'weirl7'])).code !== 0
      );
    });
    await eventually(async () => assert.equal((await statusOf(host)).message, 'no rules on requests apply'));
  },
);
