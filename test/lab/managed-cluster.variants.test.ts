/** Tests a cluster that weir manages itself, from its first host until that host is lost. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { create, createOnAll, hasNetwork } from './network-tests.ts';
import { exitCode, until } from './run.ts';

let cluster: ClusterLab;
/** Warnings of `weir cluster join` on the second host, which had a policy. */
let warnings = '';

const managed = lab(
  async () => {
    cluster = await ClusterLab.start('managed1', 'managed2', 'managed3');
    return cluster.hosts[0]!;
  },
  () => cluster.prepare([]),
);
after(() => cluster[Symbol.asyncDispose]());

/** Returns a token with an address that no host has any more. */
function moved(token: string): string {
  const parts = JSON.parse(Buffer.from(token.slice('weir1-'.length), 'base64url').toString()) as unknown[];
  parts[1] = ['192.168.80.250:2481'];
  return `weir1-${Buffer.from(JSON.stringify(parts)).toString('base64url')}`;
}

managed.test(
  'two commands connect hosts, and a machine without certificate or token is refused',
  async (host) => {
    const [, second, third] = cluster.hosts;
    await create(host, 'own');
    const own = await start(host, 'before', { network: 'own' });
    await start(host, 'beside', { network: 'own' });
    await setPolicy(second!, [{ endpointSelector: { matchLabels: { app: 'former' } }, ingress: [{}] }]);
    const blocker = host.machine.background(['busybox', 'nc', '-l', '-p', '2480']);
    assert.match(
      (await host.attemptWeir('cluster', 'init')).stderr,
      /etcd has ended: .*address already in use/,
    );
    blocker.kill();
    await exitCode(blocker);
    const [, token = ''] = /cluster join (\S+)/.exec(await host.weir('cluster', 'init')) ?? [];
    assert.equal(await reaches(host, 'beside', own), true, 'containers from before still work');
    const { stdout, stderr } = await second!.attemptWeir('cluster', 'join', token);
    assert.match(stdout, /belongs to cluster default now, with address 192.168.80.2/, stderr);
    warnings = stderr;
    await second!.killAgent();
    const refused = await host.attemptWeir('cluster', 'leave');
    assert.match(refused.stderr, /has its data only on node1 \(let the other hosts leave first/);
    await cluster.startAgent(1, []);
    const block = ['OUTPUT', '-p', 'tcp', '--dport', '2479', '-j', 'REJECT'];
    await third!.run(['iptables', '-I', ...block]);
    const blocked = await third!.attemptWeir('cluster', 'join', token);
    assert.match(blocked.stderr, /TCP port 2479 is blocked from this host .* to node1 \(192.168.80.1\)/);
    await eventually(async () =>
      assert.equal((await third!.attemptWeir('status')).code, 0, 'its agent continues'),
    );
    await third!.run(['iptables', '-D', ...block]);
    assert.match(
      await third!.weir('cluster', 'join', moved(token)),
      /belongs to cluster/,
      'finds it by mDNS',
    );
    const again = await second!.attemptWeir('cluster', 'join', token);
    assert.deepEqual([again.code, /belongs to cluster default already/.test(again.stdout)], [0, true]);
    await createOnAll([third!, host, second!], 'shop');
    await createOnAll(cluster.hosts, 'old');
    const db = await start(second!, 'db', { network: 'shop' });
    await start(host, 'web', { network: 'shop' });
    assert.equal(await reaches(host, 'web', db), true);
    const stranger = await cluster.segment.neighbour('managed-stranger', '192.168.80.66/24');
    const request = ['curl', '-sk', '-m', '3', '-X', 'POST', '-d', '{"key":"AA=="}'];
    assert.notEqual((await stranger.attempt([...request, 'https://192.168.80.1:2479/v3/kv/range'])).code, 0);
    const forged = JSON.stringify({ secret: 'x', name: 'x', address: '192.168.80.66', request: 'x' });
    const join = ['curl', '-sk', '-H', 'content-type: application/json', '-d', forged];
    // the agent restarts when three hosts have the data
    await until('the token is refused', async () =>
      /token is not valid/.test((await stranger.attempt([...join, 'https://192.168.80.1:2481/join'])).stdout),
    );
  },
);

managed.test('the empty policy of the first host replaces that of a host that joins', async () => {
  for (const host of cluster.hosts)
    await until('the host has no rules', async () =>
      / 0 rules/.test((await host.attemptWeir('status')).stdout),
    );
  assert.match(warnings, /policy of the cluster has replaced the 1 rules of this host/);
});

managed.test('with three hosts, the cluster survives the loss of the first one', async (host) => {
  const [, second, third] = cluster.hosts;
  await until(
    'three hosts have the data',
    async () => /(2479.*){3}/.test((await second!.attemptWeir('status')).stdout),
    60_000,
  );
  await host.killAgent();
  await host.run(['sh', '-c', 'kill -9 $(cat /var/lib/weir/cluster/etcd.pid)']);
  await setPolicy(second!, [{ endpointSelector: {}, ingress: [{ fromEntities: ['host'] }] }]);
  await until('the third host has the policy', async () =>
    /1 rules/.test((await third!.attemptWeir('status')).stdout),
  );
  const other = host.machine.background(['busybox', 'httpd', '-f', '-p', '2481', '-h', host.machine.folder]);
  await cluster.startAgent(0, []);
  await until('the agent runs, but cannot admit hosts', async () =>
    /cannot admit hosts.*EADDRINUSE/.test((await host.attemptWeir('status')).stdout),
  );
  other.kill();
  await until('the first host has it, too', async () =>
    /1 rules/.test((await host.attemptWeir('status')).stdout),
  );
  await until('its member of etcd works again', async () =>
    /3 of 3 members of etcd work, 1 can be lost/.test(
      (await second!.attemptWeir('cluster', 'status')).stdout,
    ),
  );
});

/** Returns whether the data of the cluster can be read with copies of the certificate and the key of a host. */
async function readsData(folder: string): Promise<boolean> {
  const files = [
    '--cacert',
    `${folder}/ca.crt`,
    '--cert',
    `${folder}/client.crt`,
    '--key',
    `${folder}/client.key`,
  ];
  const read = ['curl', '-s', '-m', '3', ...files, '-d', '{"key":"AA=="}'];
  const thief = cluster.hosts[2]!;
  return (await thief.attempt([...read, 'https://192.168.80.1:2479/v3/kv/range'])).stdout.includes(
    'revision',
  );
}

managed.test('an evicted host leaves the cluster, and its certificate is refused', async (host) => {
  const third = cluster.hosts[2]!;
  const { folder } = third.machine;
  await third.run(['sh', '-c', `cp /var/lib/weir/cluster/c* ${folder}`]);
  assert.equal(await readsData(folder), true);
  assert.match((await host.attemptWeir('cluster', 'evict', 'node1')).stderr, /is this host/);
  const othersOf = async (from: LabHost): Promise<string[]> => {
    const addresses = await from.weirJson<api.Address[]>('ip', 'list');
    const others = addresses.filter(({ labels }) => labels.includes('reserved:remote-node'));
    return others.map(({ cidr }) => cidr).filter((cidr) => cidr.startsWith('192.'));
  };
  await eventually(async () =>
    assert.deepEqual((await othersOf(host)).toSorted(), ['192.168.80.2/32', '192.168.80.3/32']),
  );
  await start(third, 'stranded', { network: 'shop' });
  await host.weir('cluster', 'evict', 'node3');
  await until('it belongs to no cluster', async () =>
    /belongs to no cluster/.test((await third.attemptWeir('cluster', 'status')).stderr),
  );
  await eventually(async () =>
    assert.match(
      (await third.attemptWeir('status')).stdout,
      /Warning +this host was evicted from cluster default.* on shop .*weir cluster join/,
    ),
  );
  await third.docker('rm', '-f', 'stranded');
  await eventually(async () =>
    assert.match((await third.attemptWeir('status')).stdout, /Ok +embedded, this host only/),
  );
  await eventually(async () => assert.doesNotMatch(await host.weir('node', 'list'), /node3/));
  await until(
    'its address belongs to the world again',
    async () => (await othersOf(host)).join() === '192.168.80.2/32',
  );
  await eventually(async () => assert.deepEqual(await othersOf(third), []));
  await until('etcd refuses its certificate', async () => !(await readsData(folder)));
});

managed.test.long(
  'a host that was evicted while it was off leaves the cluster when it starts',
  async (host) => {
    const third = cluster.hosts[2]!;
    const [, old = ''] = /cluster join (\S+)/.exec(await host.weir('cluster', 'token')) ?? [];
    const [, token = ''] = /cluster join (\S+)/.exec(await host.weir('cluster', 'token', 'rotate')) ?? [];
    assert.match((await third.attemptWeir('cluster', 'join', old)).stderr, /token is not valid/);
    await cluster.restartAgent(2, ['--no-mdns']);
    await host.docker('network', 'rm', 'old');
    await until('the network is removed', async () => !(await hasNetwork(cluster.hosts[1]!, 'old')));
    await host.run(['ip', 'address', 'add', '192.168.80.101/24', 'dev', 'eth0']);
    assert.match((await host.attemptWeir('cluster', 'evict', 'node9')).stderr, /has no host node9/);
    assert.match(
      await third.weir('cluster', 'join', moved(token), '192.168.80.101'),
      /belongs to cluster/,
      'the token is still valid',
    );
    await until('it is in the cluster', async () => /node3/.test(await host.weir('node', 'list')));
    await third.killAgent();
    await third.attempt(['sh', '-c', 'kill -9 $(cat /var/lib/weir/cluster/etcd.pid)']);
    await host.weir('cluster', 'evict', 'node3');
    await cluster.startAgent(2, []);
    await until('it belongs to no cluster', async () =>
      /belongs to no cluster/.test((await third.attemptWeir('cluster', 'status')).stderr),
    );
    assert.match((await third.attemptWeir('cluster', 'join', token)).stderr, /token is not valid/);
  },
);

managed.test.long(
  'a host that has joined again does not bring back a network that was removed meanwhile',
  async () => {
    for (const host of cluster.hosts) assert.equal(await hasNetwork(host, 'old'), false);
  },
);

managed.test.long('a host keeps its name in the cluster when its host name changes', async () => {
  const second = cluster.hosts[1]!;
  await second.killAgent();
  await second.agent(['--node-name', 'renamed']);
  await until('the status shows both names', async () =>
    /node2, 192.*keeps the name node2 instead of renamed/s.test((await second.attemptWeir('status')).stdout),
  );
  assert.doesNotMatch(await second.weir('node', 'list'), /renamed/);
  await cluster.restartAgent(1, []);
});

managed.test('one etcd member is enough for a backup, and to recover the cluster', async (host) => {
  const [, second, third] = cluster.hosts;
  const db = await second!.docker(
    ...['inspect', 'db', '--format', '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'],
  );
  await host.killAgent();
  await host.run(['sh', '-c', 'kill -9 $(cat /var/lib/weir/cluster/etcd.pid)']);
  await until('the status contains the number of hosts that are needed', async () =>
    /1 of 2 members of etcd work, 2 are needed|0 of 2/.test(
      (await second!.attemptWeir('cluster', 'status')).stdout,
    ),
  );
  await second!.weir('cluster', 'backup', '/tmp/cluster.json');
  const [, token = ''] = /cluster join (\S+)/.exec(await second!.weir('cluster', 'recover')) ?? [];
  const { code, stderr } = await second!.attemptWeir('cluster', 'evict', 'node1');
  assert.deepEqual({ code, stderr }, { code: 0, stderr: '' }, 'its certificate is of the former authority');
  await third!.weir('cluster', 'join', token);
  await eventually(async () => assert.match(await third!.weir('status'), /1 rules/));
  await until('the third host has the network', () => hasNetwork(third!, 'shop'));
  await setPolicy(second!, []);
  await start(third!, 'client', { network: 'shop' });
  await until('the container from before is reachable', () => reaches(third!, 'client', db.trim()));
});

managed.test.long('a backup restores the policy in a new cluster', async () => {
  const second = cluster.hosts[1]!;
  await second.weir('cluster', 'leave', '--force');
  await second.weir('cluster', 'restore', '/tmp/cluster.json');
  await until('it has the rule', async () => /1 rules/.test((await second.attemptWeir('status')).stdout));
  assert.match((await second.attemptWeir('cluster', 'evict', 'node1')).stderr, /has no host node1/);
});

managed.test('cleanup ends the member of etcd, and removes the certificate of the host', async () => {
  const second = cluster.hosts[1]!;
  const pid = await second.run(['cat', '/var/lib/weir/cluster/etcd.pid']);
  await second.killAgent();
  assert.match(await second.weir('cleanup'), /weir cluster evict node2/);
  await until('etcd has ended', async () => !existsSync(`/proc/${pid}`));
  assert.equal(await second.run(['find', '/var/lib/weir', '-name', 'client.*']), '');
});
