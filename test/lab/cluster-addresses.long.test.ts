/** Tests that the advice works for hosts behind 1:1 NAT, and for hosts that have all got new addresses. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { eventually, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

/** The addresses of the second host behind the router, and in front of it. */
const [PRIVATE, PUBLIC] = ['10.98.0.2', '192.168.80.102'];

let cluster: ClusterLab;
let inner: Lan;

const { test } = lab(
  async () => {
    cluster = await ClusterLab.start('address1', 'address2');
    inner = await Lan.start('address-private');
    return cluster.hosts[0]!;
  },
  async () => {
    const { router, segment, hosts } = cluster;
    await inner.attach(router, 'eth1', '10.98.0.9/24');
    await segment.detach(hosts[1]!.machine);
    await hosts[1]!.join({ segment: inner, address: `${PRIVATE}/24`, gateway: '10.98.0.9' });
    const translate = `ip address add ${PUBLIC}/24 dev eth0; sysctl -qw net.ipv4.ip_forward=1
      iptables -t raw -A PREROUTING -i eth0 -d ${PRIVATE} -j DROP
      iptables -t nat -A PREROUTING -d ${PUBLIC} -j DNAT --to-destination ${PRIVATE}
      iptables -t nat -A POSTROUTING -s ${PRIVATE} -j SNAT --to-source ${PUBLIC}`;
    await router.run(['sh', '-ec', translate]);
    await cluster.prepare([]);
  },
);
after(async () => {
  await cluster[Symbol.asyncDispose]();
  await inner[Symbol.asyncDispose]();
});

async function tokenOf(host: LabHost, command: string): Promise<string> {
  return /cluster join (\S+)/.exec(await host.weir('cluster', command))?.[1] ?? '';
}

async function refusal(host: LabHost, ...words: string[]): Promise<string> {
  return (await host.attemptWeir('cluster', ...words)).stderr;
}

test('join names NAT if the host of the cluster is behind it', async (host) => {
  const second = cluster.hosts[1]!;
  const token = await tokenOf(second, 'init');
  assert.match(await refusal(host, 'join', token), /these addresses are private: .* VPN/);
  assert.match(
    await refusal(host, 'join', token, PUBLIC),
    /node2 answers at 192.168.80.102, but .* 10.98.0.2, which is behind NAT/,
  );
  await second.weir('cluster', 'leave');
});

test('a new host behind NAT joins with the address that join names, but cannot create a cluster', async (host) => {
  const second = cluster.hosts[1]!;
  const token = await tokenOf(host, 'init');
  assert.match(await refusal(second, 'join', token), /node1 sees it as 192.168.80.102.* set node-address/);
  await cluster.restartAgent(1, ['--node-address', PUBLIC]);
  assert.match(await refusal(second, 'init'), /etcd cannot run behind NAT/);
  await second.weir('cluster', 'join', token);
  await createOnAll(cluster.hosts, 'shop');
  const web = await start(host, 'web', { network: 'shop' });
  const db = await start(second, 'db', { network: 'shop' });
  await until('web reaches db', () => reaches(host, 'web', db));
  await until('db reaches web', () => reaches(second, 'db', web));
});

test('after all hosts have got new addresses, the status names recover, which connects them again', async (host) => {
  const second = cluster.hosts[1]!;
  const web = await start(host, 'shopfront', { network: 'shop' });
  await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'none' } }, ingress: [{}] }]);
  await cluster.segment.detach(host.machine);
  await inner.detach(second.machine);
  for (const [index, each] of cluster.hosts.entries())
    await each.join({ segment: inner, address: `10.98.0.${index + 11}/24`, gateway: '10.98.0.9' });
  await cluster.restartAgent(1, []);
  for (const each of cluster.hosts)
    await eventually(async () =>
      assert.match((await each.attemptWeir('status')).stdout, /and has 10.98.0.1\d: .*weir cluster recover/),
    );
  const token = await tokenOf(host, 'recover');
  await second.weir('cluster', 'leave', '--force');
  await second.weir('cluster', 'join', token);
  await until('db reaches the first host', () => reaches(second, 'db', web), 60_000);
  assert.match((await second.attemptWeir('status')).stdout, /1 rules/);
});
