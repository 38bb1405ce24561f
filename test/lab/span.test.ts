/** Tests a network that spans two hosts: traffic, names, policy, restarts, and forged packets. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { stopProcess } from '../support/stop.ts';
import { setPolicy } from './api.ts';
import { type ClusterLab, expectForgedPingsDropped } from './cluster-lab.ts';
import { compile } from './compile.ts';
import { addressOf, IMAGE, reaches, start } from './containers.ts';
import { isDenied } from './denials.ts';
import { stateOfBackend } from './health-lab.ts';
import type { LabHost } from './host.ts';
import { create, createOnAll, hasNetwork } from './network-tests.ts';
import { sleep, until } from './run.ts';
import { scene, sharedCluster } from './scene.ts';

let cluster: ClusterLab;
let other: LabHost;
/** Addresses of the container `db` on the other host. */
let db: string;
let db6: string;

const span = scene('cluster', async (host) => {
  cluster = sharedCluster();
  other = cluster.hosts[1]!;
  await createOnAll(cluster.hosts, 'shop', '--ipv6');
  await createOnAll(cluster.hosts, 'unused');
  await start(host, 'web', { network: 'shop', labels: ['app=web'] });
  await start(host, 'stranger', {
    network: 'shop',
    labels: ['app=stranger'],
    flags: ['--network-alias', 'pair'],
  });
  db = await start(other, 'db', {
    network: 'shop',
    labels: ['app=db'],
    flags: ['--network-alias', 'data.shop', '--network-alias', 'pair'],
  });
  db6 = await addressOf(other, 'db', 'shop', 6);
});

function fetched(host: LabHost, from: string, url: string): Promise<string> {
  return host.runIn(from, 'curl', '-s', '-m', '5', url);
}

async function expectPolicy(host: LabHost, when: string): Promise<void> {
  assert.deepEqual(
    [await reaches(host, 'web', db), await reaches(host, 'web', db6), await reaches(host, 'stranger', db)],
    [true, true, false],
    when,
  );
}

span.test('containers of two hosts reach each other by address and by name', async (host) => {
  assert.equal(await reaches(host, 'stranger', db), true);
  assert.equal(await fetched(host, 'web', 'http://db/'), 'db');
  assert.equal(await fetched(other, 'db', 'http://web/'), 'web');
  assert.equal(await fetched(host, 'web', 'http://data.shop/'), 'db');
  const pair = await host.runIn('web', 'nslookup', '-type=a', 'pair.shop');
  assert.deepEqual(
    new Set(pair.match(/10\.[\d.]+/g)),
    new Set([db, await addressOf(host, 'stranger', 'shop')]),
  );
  const identities = await host.weirJson<{ labels: string[]; endpoints: number }[]>('identity', 'list');
  assert.equal(identities.find(({ labels }) => labels.includes('container:app=db'))?.endpoints, 1);
});

span.test('a change of the policy and the status name a living host that is behind', async (host) => {
  const problem = /Warning.*host node2 has not confirmed revision/;
  const status = async (): Promise<string> => (await host.attemptWeir('status')).stdout;
  await stopProcess(other.agentPid);
  try {
    const { code, stderr } = await host.attemptWeir('policy', 'delete', '--all');
    assert.equal(code, 0);
    assert.match(stderr, /Warning: earlier rules may still apply on node2: run `weir policy wait \d+`/);
    await eventually(async () => assert.match(await status(), problem));
  } finally {
    process.kill(other.agentPid, 'SIGCONT');
  }
  await eventually(async () => assert.doesNotMatch(await status(), problem));
});

/** Returns the number of packets that a host has sent through the kernel's VXLAN device. */
async function sentByDevice(host: LabHost): Promise<number> {
  const [link] = JSON.parse(await host.run(['ip', '-j', '-s', 'link', 'show', 'weir-vxlan']));
  return link.stats64.tx.packets;
}

span.test.long('a rule in a label selects a container of another host by its name', async (host) => {
  await start(other, 'cache', { network: 'shop', labels: ['app=db'] });
  await start(host, 'caller', { network: 'shop', labels: ['weir.egress=cache:80'] });
  const cache = await addressOf(other, 'cache', 'shop');
  await until('the container is reachable', () => reaches(host, 'caller', cache));
  assert.ok(await isDenied(host, 'caller', db));
  await other.docker('rm', '-f', 'cache');
  await host.docker('rm', '-f', 'caller');
});

span.test.long('packets in the tunnel pass the firewall of a host as soon as it has rules', async (host) => {
  const usesDevice = async (): Promise<boolean> => {
    const before = await sentByDevice(host);
    assert.equal(await reaches(host, 'web', db), true);
    return (await sentByDevice(host)) > before;
  };
  const rule = ['INPUT', '-p', 'udp', '--dport', '8472', '-j', 'DROP'];
  await until('the programs exchange the packets', async () => !(await usesDevice()));
  await other.run(['iptables', '-A', ...rule]);
  await until('the firewall drops the packets', async () => !(await reaches(host, 'web', db)));
  await other.run(['iptables', '-D', ...rule]);
  await until('the packets arrive again', () => reaches(host, 'web', db));
  await host.run(['iptables', '-A', 'OUTPUT', '-j', 'ACCEPT']);
  await until('the device sends the packets', usesDevice);
  await host.run(['iptables', '-D', 'OUTPUT', '-j', 'ACCEPT']);
});

span.test.long('datagrams that a container sends as one segment arrive at another host', async (host) => {
  const program = await compile(host, 'talk');
  await host.docker('cp', program, 'web:/talk');
  await other.docker('cp', program, 'db:/talk');
  const received = other.docker('exec', 'db', '/talk', 'receive', '9000');
  const sockets = (): Promise<string> => other.docker('exec', 'db', 'cat', '/proc/net/udp');
  await until('the server runs', async () => (await sockets()).includes(':2328 '));
  await host.docker('exec', 'web', '/talk', 'burst', db, '9000');
  assert.equal(await received, '10');
});

span.test.long(
  'processes of a host reach containers of another host, with the identity remote-node',
  async (host) => {
    const fetch = (from: LabHost, address: string): Promise<{ code: number }> =>
      from.attempt(['curl', '-s', '-m', '2', `http://${address.includes(':') ? `[${address}]` : address}/`]);
    const reached = async (from: LabHost): Promise<boolean[]> =>
      (await Promise.all([fetch(from, db), fetch(from, db6)])).map(({ code }) => code === 0);
    await until('without rules', async () => (await reached(host)).join() === 'true,true');
    const allow = async (entity: string): Promise<void> => {
      const ingress = [{ fromEntities: [entity] }];
      await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'db' } }, ingress }]);
      const { revision } = await host.weirJson<{ revision: number }>('policy', 'get');
      await other.weir('policy', 'wait', String(revision));
    };
    for (const [entity, expected] of [
      ['remote-node', [true, false]],
      ['host', [false, true]],
      ['world', [false, false]],
    ] as const) {
      await allow(entity);
      const found = [await reached(host), await reached(other)];
      assert.deepEqual(
        found,
        expected.map((each) => [each, each]),
        entity,
      );
    }
    await setPolicy(host, []);
  },
);

span.test.long(
  'containers reach services and published ports of another host, which policy distinguishes from the world',
  async (host) => {
    const server = other.machine.background(['busybox', 'httpd', '-f', '-p', '81', '-h', '/proc/self']);
    await create(other, 'own');
    await start(other, 'public', { network: 'own', flags: ['-p', '82:80'] });
    const reached = async (): Promise<boolean[]> => {
      const fetch = (from: string[], port: number): Promise<{ code: number }> =>
        host.attempt([...from, 'curl', '-s', '-m', '2', `http://192.168.80.2:${port}/status`]);
      const container = ['nsenter', '-t', await host.docker('inspect', '-f', '{{.State.Pid}}', 'web'), '-n'];
      const results = await Promise.all([fetch(container, 81), fetch(container, 82), fetch([], 82)]);
      return results.map(({ code }) => code === 0);
    };
    await until('without rules', async () => (await reached()).join() === 'true,true,true');
    for (const [entity, expected] of [
      ['world', false],
      ['remote-node', true],
    ] as const) {
      await setPolicy(host, [
        { endpointSelector: { matchLabels: { app: 'web' } }, egress: [{ toEntities: [entity] }] },
      ]);
      assert.deepEqual(await reached(), [expected, expected, true], entity);
    }
    await setPolicy(host, []);
    await other.docker('rm', '-f', 'public');
    await other.docker('network', 'rm', 'own');
    server.kill();
  },
);

span.test.long('policy by labels applies across hosts, also without agents and etcd', async (host) => {
  await setPolicy(host, [
    {
      endpointSelector: { matchLabels: { app: 'db' } },
      ingress: [{ fromEndpoints: [{ matchLabels: { app: 'web' } }] }],
    },
  ]);
  await until('the other host has the policy', async () => !(await reaches(host, 'stranger', db)));
  await expectPolicy(host, 'both agents run');
  await other.killAgent();
  await expectPolicy(host, 'the agent of the other host was killed');
  cluster.killEtcd();
  await cluster.startAgent(1);
  await expectPolicy(host, 'the agent has started without etcd');
  await start(host, 'web2', { network: 'shop', labels: ['app=web'] });
  await until('a container that has started without etcd reaches the other host', () =>
    reaches(host, 'web2', db),
  );
  await start(host, 'passing', { network: 'shop', labels: ['app=passing'] });
  assert.equal(await fetched(other, 'db', 'http://passing/'), 'passing');
  assert.ok(await isDenied(host, 'passing', db));
  await other.docker('restart', '-t', '0', 'db');
  assert.equal(await addressOf(other, 'db', 'shop'), db);
  cluster.startEtcd();
  await host.docker('rm', '-f', 'passing');
  await until('etcd has the new container', async () =>
    (await other.attemptWeir('kvstore', 'list', 'containers/', '-o', 'json')).stdout.includes('web2'),
  );
  await until('the removed one is gone', async () => !(await other.weir('ip', 'list')).includes('passing'));
  assert.equal(await reaches(host, 'web2', db), true);
});

span.test.long(
  'containers start although the agent of another host hangs, and wait for it afterwards',
  async (host) => {
    const problem = /host node2 does not confirm new containers/;
    const status = async (): Promise<string> => (await host.attemptWeir('status')).stdout;
    await stopProcess(other.agentPid);
    try {
      await start(host, 'early', { network: 'shop', labels: ['app=web', 'new=1'] });
      await eventually(async () => assert.match(await status(), problem));
    } finally {
      process.kill(other.agentPid, 'SIGCONT');
    }
    await until('the other agent is waited for again', async () => !problem.test(await status()));
    const request = ['sh', '-c', `curl -s -m 30 -o /dev/null http://${db} && grep TcpExt /proc/net/netstat`];
    const client = ['run', '--rm', '--network', 'shop', '-l', 'app=web', '-l', 'new=2', IMAGE, ...request];
    const [names = [], counts = []] = (await host.docker(...client))
      .split('\n')
      .map((line) => line.split(' '));
    assert.equal(counts[names.indexOf('TCPSynRetrans')], '0', 'the first packet was lost');
    await host.docker('rm', '-f', 'early');
  },
);

span.test.long(
  'a service has backends on all hosts, and its host port prefers those of its host',
  async (host) => {
    const labels = ['weir.service=site:80', 'weir.publish=8080:80'];
    await start(host, 'site1', { network: 'shop', labels });
    await start(other, 'site2', { network: 'shop', labels });
    const answers = async (from: string, url: string): Promise<string[]> => {
      const loop = `for i in $(seq 12); do curl -s -m 2 ${url} || echo error; done`;
      const text = await host.runIn(from, 'sh', '-c', loop);
      return [...new Set(text.split(/\s+/).filter(Boolean))].sort();
    };
    await until('both answer', async () => (await answers('web', 'site.weir')).join() === 'site1,site2');
    const outside = await cluster.segment.neighbour('span-client', '192.168.80.67/24');
    const loop = 'for i in $(seq 12); do curl -s -m 2 192.168.80.1:8080 || echo error; done';
    const texts = (await outside.run(['sh', '-c', loop])).split(/\s+/).filter(Boolean);
    assert.deepEqual([...new Set(texts)], ['site1']);
    await create(host, 'own');
    await start(host, 'local', { network: 'own' });
    assert.deepEqual(
      await answers('local', '192.168.80.1:8080'),
      ['site1'],
      'a container of another network',
    );
    assert.deepEqual(await answers('web', '192.168.80.1:8080'), ['site1'], 'a container of the same network');
    const own = await host.run(['sh', '-c', loop.replace('192.168.80.1', '127.0.0.1')]);
    assert.deepEqual([...new Set(own.split(/\s+/).filter(Boolean))], ['site1']);
    await other.docker('pause', 'site2');
    await until(
      'a paused one gets no new connections',
      async () => (await answers('web', 'site.weir')).join() === 'site1',
    );
    await other.docker('unpause', 'site2');
    const becomes = (state: string): Promise<unknown> =>
      until(`site2 is ${state}`, async () => (await stateOfBackend(host)) === state);
    await becomes('healthy');
    await cluster.segment.disconnect(other.machine);
    await becomes('unhealthy');
    assert.deepEqual(await answers('web', 'site.weir'), ['site1'], 'the other host is dead');
    await cluster.segment.reconnect(other.machine);
    await becomes('healthy');
    await host.docker('rm', '-f', 'site1');
    const relayed = async (): Promise<string> =>
      (await outside.attempt(['curl', '-s', '-m', '2', '192.168.80.1:8080'])).stdout.trim();
    await until('the port leads to the other host', async () => (await relayed()) === 'site2');
    assert.deepEqual(await answers('local', '192.168.80.1:8080'), ['site2']);
    await other.docker('rm', '-f', 'site2');
    await host.docker('rm', '-f', 'local');
  },
);

span.test.long(
  'a service that one host creates selects containers of all hosts, and any host can delete it',
  async (host) => {
    const backends = async (on: LabHost): Promise<string> => {
      const services = await on.weirJson<api.Service[]>('service', 'list');
      const found = services.find(({ name }) => name === 'base')?.backends;
      return (
        found?.map(({ container, node, state }) => `${container} ${node} ${state}`).join() ?? 'no service'
      );
    };
    // the port of the host is taken on the other one
    other.machine.background(['busybox', 'httpd', '-f', '-p', '8090']);
    await host.weir(
      'service',
      'create',
      'base',
      '--network',
      'shop',
      '--port',
      '80',
      '--selector',
      'app=db',
      '--publish',
      '8090',
    );
    for (const on of [other, host])
      await until(
        'it has both addresses of the backend',
        async () => (await backends(on)) === 'db node2 healthy,db node2 healthy',
      );
    assert.equal(await fetched(host, 'web', 'http://base.weir/'), 'db');
    await other.weir('service', 'delete', 'base');
    await until('it is gone', async () => (await backends(host)) === 'no service');
  },
);

span.test.long('the first container of a host on a small network reaches its services', async (host) => {
  await createOnAll(cluster.hosts, 'small', '--subnet', '10.98.0.0/26');
  await start(other, 'only', { network: 'small', labels: ['app=only'] });
  await other.weir(
    'service',
    'create',
    'one',
    '--network',
    'small',
    '--port',
    '80',
    '--selector',
    'app=only',
  );
  assert.equal(
    await host.docker('run', '--rm', '--network', 'small', IMAGE, 'curl', '-sS', '-m', '5', 'one.weir'),
    'only',
  );
});

span.test.long('a host that alone has lost etcd gets the containers of the others', async (host) => {
  const rule = ['INPUT', '-p', 'tcp', '--sport', '2379', '-j', 'DROP'];
  await other.run(['iptables', '-A', ...rule]);
  try {
    await start(host, 'web3', { network: 'shop', labels: ['app=web'], flags: ['--hostname', 'third'] });
    await until('the new container is admitted', () => reaches(host, 'web3', db));
    assert.equal(await fetched(other, 'db', 'http://third/'), 'web3');
    await start(other, 'first', { network: 'unused' });
  } finally {
    await other.run(['iptables', '-D', ...rule]);
  }
});

span.test.long('a host that was away has the present policy before a container starts', async (host) => {
  await other.killAgent();
  const { rules } = await host.weirJson<{ rules: unknown[] }>('policy', 'get');
  await setPolicy(host, [...rules, { endpointSelector: { matchLabels: { app: 'late' } }, egress: [{}] }]);
  const rule = ['OUTPUT', '-p', 'tcp', '--dport', '2379', '-j', 'REJECT'];
  await other.run(['iptables', '-A', ...rule]);
  await cluster.startAgent(1);
  const flags = ['--rm', '--network', 'shop', '-l', 'app=late'];
  const request = other.attemptDocker('run', ...flags, IMAGE, 'curl', '-m', '1', '192.168.80.9:1');
  await sleep(2000);
  await other.run(['iptables', '-D', ...rule]);
  assert.equal((await request).code, 28, 'a timeout; with the former policy, the connection is refused');
});

span.test('drops tunnel packets from a machine outside the cluster', async (host) => {
  const machine = await cluster.segment.neighbour('span-forger', '192.168.80.66/24');
  const web = await addressOf(host, 'web', 'shop');
  const [endpoint] = await host.weirJson<api.Endpoint[]>('endpoint', 'list');
  const tunnel = ['id', String(endpoint!.identity.id), 'remote', '192.168.80.2', 'dstport', '8472'];
  await machine.run(['ip', 'link', 'add', 'forged', 'type', 'vxlan', ...tunnel]);
  await machine.run(['ip', 'addr', 'add', `${web}/24`, 'dev', 'forged']);
  await machine.run(['ip', 'link', 'set', 'forged', 'up']);
  await machine.run(['ip', 'neigh', 'add', db, 'lladdr', '02:00:00:00:00:01', 'dev', 'forged']);
  await expectForgedPingsDropped(machine, other, db);
});

span.test('a removed network stays while containers of another host use it', async (host) => {
  const remove = async (from: LabHost): Promise<void> => {
    const ids = (await from.docker('ps', '-aq')).split('\n').filter(Boolean);
    await from.docker('rm', '-f', ...ids);
    await from.docker('network', 'rm', 'shop');
  };
  await remove(host);
  await until('it is created again', () => hasNetwork(host, 'shop'));
  await remove(other);
  await until(
    'it is removed everywhere',
    async () => !(await hasNetwork(host, 'shop')) && !(await hasNetwork(other, 'shop')),
  );
});
