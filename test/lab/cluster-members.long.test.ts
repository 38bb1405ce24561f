/** Tests hosts with a public and a private card: their addresses, blocked ports, and the loss of the first host. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { createOnAll } from './network-tests.ts';
import { prints } from './printed.ts';
import { until } from './run.ts';

let cluster: ClusterLab;
let inner: Lan;
let token = '';
/** Addresses of containers on the first and the second host. */
let [web, db] = ['', ''];

const members = lab(
  async () => {
    cluster = await ClusterLab.start('members1', 'members2', 'members3');
    inner = await Lan.start('members-private');
    for (const [index, host] of cluster.hosts.entries()) {
      await inner.attach(host.machine, 'eth1', `10.99.0.${index + 1}/24`);
      await host.run(['ip', 'link', 'set', 'eth1', 'mtu', '1450']);
    }
    return cluster.hosts[0]!;
  },
  () => cluster.prepare([]),
);
after(async () => {
  await cluster[Symbol.asyncDispose]();
  await inner[Symbol.asyncDispose]();
});

function tokenIn(text: string): string {
  return /cluster join (\S+)/.exec(text)?.[1] ?? '';
}

/** Runs a task while a host drops some of the packets that it receives. */
async function dropping(host: LabHost, match: string, task: () => Promise<unknown>): Promise<void> {
  const rule = ['INPUT', '-i', 'eth1', ...match.split(' '), '-j', 'DROP'];
  await host.run(['iptables', '-I', ...rule]);
  try {
    await task();
  } finally {
    await host.run(['iptables', '-D', ...rule]);
  }
}

members.test('init uses the given address, and refuses one that the host does not have', async (host) => {
  assert.match(
    (await host.attemptWeir('cluster', 'init', '--address', '10.99.0.7')).stderr,
    /it has .*10.99.0.1/,
  );
  assert.match((await host.attemptWeir('cluster', 'init', '--address', 'eth1')).stderr, /eth1/);
  const printed = await host.weir('cluster', 'init', '--address', '10.99.0.1');
  assert.match(printed, /with address 10.99.0.1\./);
  token = tokenIn(printed);
});

for (const [index, match, message] of [
  [0, '-p udp --dport 8472', /UDP port 8472 is blocked from this host \(10.99.0.2\) to node1/],
  [1, '-p udp --dport 8472', /UDP port 8472 is blocked from node1 \(10.99.0.1\) to this host/],
  [0, '-p tcp --dport 2480', /TCP port 2480 is blocked from this host/],
  [1, '-p tcp --dport 2482', /TCP port 2482 is blocked from node1/],
  [0, '-m length --length 1401:1500', /packets of 1450 bytes are lost .* those of 1400 bytes arrive/],
  [1, '-m length --length 1281:1500', /packets of 1450 bytes are lost .* those of 1280 bytes arrive/],
] as const)
  members.test(`join names the fault if host ${index + 1} drops packets with ${match}`, () =>
    dropping(cluster.hosts[index]!, match, async () => {
      assert.match((await cluster.hosts[1]!.attemptWeir('cluster', 'join', token)).stderr, message);
    }),
  );

members.test('join uses the card that leads to the cluster, and containers get its MTU', async (host) => {
  const second = cluster.hosts[1]!;
  const elsewhere = await second.attemptWeir('cluster', 'join', token, '--address', '192.168.80.2');
  assert.match(elsewhere.stderr, /join with --address 10.99.0.2/);
  assert.match(await second.weir('cluster', 'join', token), /with address 10.99.0.2$/);
  await createOnAll([host, second], 'shop');
  web = await start(host, 'web', { network: 'shop' });
  db = await start(second, 'db', { network: 'shop' });
  assert.equal(await reaches(host, 'web', db), true);
  assert.match(await second.docker('exec', 'db', 'cat', '/sys/class/net/eth0/mtu'), /^1400\b/);
});

members.test(
  'a host that cannot reach the only member of etcd names the port, and does not recover',
  (host) =>
    dropping(host, '-p tcp --dport 2479', async () => {
      const second = cluster.hosts[1]!;
      await prints(second, 'status', /TCP port 2479 of node1 \(10.99.0.1\) is blocked/);
      assert.match((await second.attemptWeir('cluster', 'recover')).stderr, /cluster default works on node1/);
    }),
);

members.test(
  'the second of two hosts continues the cluster, and the first one returns to it',
  async (host) => {
    const second = cluster.hosts[1]!;
    await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'none' } }, ingress: [{}] }]);
    await prints(second, 'status', /1 rules/);
    await second.weir(
      'service',
      'create',
      '--network',
      'shop',
      '--selector',
      'app=none',
      '--port',
      '80',
      'cart',
    );
    await second.weir('cluster', 'encryption', 'on');
    assert.match((await second.attemptWeir('cluster', 'recover')).stderr, /cluster default works/);
    await host.killAgent();
    await host.run(['sh', '-c', 'kill -9 $(cat /var/lib/weir/cluster/etcd.pid)']);
    for (const command of [
      ['evict', 'node1'],
      ['backup', '/tmp/lost.json'],
    ])
      assert.match((await second.attemptWeir('cluster', ...command)).stderr, /weir cluster recover/);
    const printed = await second.weir('cluster', 'recover');
    assert.match(printed, /with address 10.99.0.2.*containers of node1 stay reserved/s);
    token = tokenIn(printed);
    await prints(second, 'kvstore get networks/shop', /weir.span/);
    await cluster.startAgent(0, []);
    await prints(host, 'status', /node2 belongs to another cluster now/);
    await host.weir('cluster', 'leave', '--force');
    await dropping(second, '-p udp --dport 8474', async () => {
      assert.match(
        (await host.attemptWeir('cluster', 'join', token)).stderr,
        /^weir: UDP port 8474 is blocked/,
      );
    });
    await host.weir('cluster', 'join', token);
    await until('both containers have their addresses', () => reaches(second, 'db', web));
    assert.match(await host.weir('status'), /1 rules/);
    await prints(host, 'status', /Encryption: +Ok +on/i);
    await prints(host, 'service list', /cart/);
  },
);

members.test('with port 2480 blocked, no host becomes a member of etcd, and all say why', async (host) => {
  const [, second, third] = cluster.hosts as [LabHost, LabHost, LabHost];
  await dropping(second, '-p tcp --dport 2480', async () => {
    await third.weir('cluster', 'join', token, '--skip-check');
    await prints(
      second,
      'status',
      /node3 cannot keep the data of the cluster: TCP port 2480 of node2 .* is blocked/,
    );
    assert.notEqual(
      (await host.attempt(['ls', '/var/lib/weir/cluster/etcd.log'])).code,
      0,
      'etcd has not started',
    );
  });
  await prints(second, 'cluster status', /3 of 3 members of etcd work/);
  await dropping(second, '-p tcp --dport 2480', () =>
    prints(host, 'status', /TCP port 2480 of node2 .* is blocked/),
  );
});

members.test('etcd moves to the addresses that the hosts get with node-address', async (host) => {
  await prints(host, 'cluster status', /3 of 3 members of etcd work/);
  for (const index of cluster.hosts.keys())
    await cluster.restartAgent(index, ['--node-address', `192.168.80.${index + 1}`]);
  for (const each of cluster.hosts)
    await prints(each, 'cluster status', /3 of 3 members.*(192.168.80.*){3}/s);
  assert.equal(await reaches(host, 'web', db), true);
});
