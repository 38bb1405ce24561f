/** Tests IPv6 on a dual-stack Docker host: addresses, routes, policy, and a killed agent. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { Packet } from '../support/packet.ts';
import { callApi, setPolicy } from './api.ts';
import { addressOf, reaches, remove, start, startDual } from './containers.ts';
import type { Dual } from './containers.ts';
import { cannotConnect, isDenied, passesOrDrops } from './denials.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, NFTABLES_BACKEND } from './host.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { send, startReceiver, finish } from './probe.ts';
import type { Tally } from './probe.ts';
import { until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const HOST6 = '2001:db8:77::1';
const WORLD6 = '2001:db8:77::2';

let segment: Lan | undefined;
let neighbour: LabNamespace;
let web: Dual;
let box: Dual;

async function create(host: LabHost, name: string, ...flags: string[]): Promise<void> {
  await host.docker('network', 'create', ...DRIVERS, '--ipv6', ...flags, name);
}

const six = scene('dual stack', async (host) => {
  segment = await Lan.start('segment6');
  neighbour = await segment.neighbour('neighbour6', '192.168.78.2/24', `${WORLD6}/64`);
  neighbour.background(['busybox', 'nc', '-ll', '-p', '80', '-e', 'printf', 'HTTP/1.0 200 OK\r\n\r\n']);
  const lan = { segment, address: '192.168.78.1/24', address6: `${HOST6}/64`, gateway6: WORLD6 };
  await plugIn(host, lan);
  await create(host, 'both');
  web = await startDual(host, 'web', { network: 'both', labels: ['role=web'] });
  box = await startDual(host, 'box', { network: 'both', labels: ['role=box'] });
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

const PING = ['busybox', 'ping', '-c', '1', '-W', '1'];

async function pings(host: LabHost, from: string, to: string): Promise<boolean> {
  return (await host.attemptIn(from, ...PING, to)).code === 0;
}

six.test('containers reach each other by IPv4 and IPv6', async (host) => {
  assert.match(web.ipv6, /^fd[0-9a-f:]+::2$/);
  assert.match(box.ipv6, /^fd[0-9a-f:]+::3$/);
  for (const to of [web.ipv4, web.ipv6]) {
    assert.ok(await reaches(host, 'box', to), to);
    assert.ok(await pings(host, 'box', to), to);
  }
  assert.ok(await reaches(host, 'box', 'web'), 'by name');
  const listed = (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).find(
    (item) => item.containerName === 'web',
  );
  assert.deepEqual([listed?.ipv4, listed?.ipv6], [web.ipv4, web.ipv6]);
  const found = await host.weirJson<api.Endpoint>('endpoint', 'get', `ipv6:${web.ipv6}`);
  assert.equal(found.containerName, 'web');
});

six.test.long('all datagrams arrive, including the first', async (host) => {
  const options = { network: 'both', labels: ['role=target'] };
  await startReceiver(host, 'target', { ...options, port: 9000 });
  const to = await addressOf(host, 'target', 'both', 6);
  const stream = { tag: 'x', to, port: 9000, count: 50, intervalUs: 500, fresh: true };
  assert.equal(await send(host, { network: 'both' }, stream), 50);
  assert.deepEqual(await finish<Record<string, Tally>>(host, 'target'), { x: { received: 50, last: 49 } });
});

/** Returns the number of dropped packets with this reason. */
async function drops(host: LabHost, reason: number): Promise<number> {
  const metrics = await callApi<api.BpfMetric[]>(host, '/v1/bpf/metrics');
  return metrics.reduce((sum, item) => sum + (item.reasonCode === reason ? item.packets : 0), 0);
}

six.test(
  'containers cannot send neighbour advertisements or router advertisements to others',
  async (host) => {
    await eventually(async () =>
      assert.ok((await drops(host, 201)) > 0, 'drops from the start of an interface are counted'),
    );
    const { mac } = await callApi<api.Endpoint>(host, '/v1/endpoints/container-name:box');
    const before = await drops(host, 176);
    // A lifetime of one hour, and a prefix for address autoconfiguration.
    const prefix = Buffer.from('030440c000000e1000000e1000000000200107df000000000000000000000000', 'hex');
    const advertisement = new Packet()
      .ethernet({ source: mac, destination: '33:33:00:00:00:01' })
      .ip({ source: 'fe80::bad', destination: 'ff02::1', ttl: 255 })
      .icmp({ type: 134, code: 0, id: 0x4000, sequence: 3600 })
      .payload(Buffer.concat([Buffer.alloc(8), prefix]));
    const said = await host.runIn(
      'box',
      'probe',
      'raw',
      'eth0',
      '3',
      '65535',
      advertisement.bytes().toString('hex'),
    );
    assert.deepEqual(JSON.parse(said), { sent: 3 });
    assert.equal((await drops(host, 176)) - before, 3);
    assert.doesNotMatch(await host.run(['ip', '-6', 'route']), /proto ra|2001:7df/);
    assert.doesNotMatch(await host.runIn('web', 'ip', '-6', 'route'), /2001:7df/);
  },
);

six.test(
  'host and containers reach each other, with the host’s address in the cluster CIDR',
  async (host) => {
    assert.equal(await host.run(['curl', '-s', '-m', '3', `http://[${web.ipv6}]`]), 'web');
    await host.run([...PING, web.ipv6]);
    const node = web.ipv6.replace(/::2$/, '::1');
    assert.match(await host.run(['ip', '-6', 'route', 'get', web.ipv6]), new RegExp(`src ${node}`));
    for (const to of [node, HOST6]) assert.ok(await pings(host, 'web', to), to);
    const listener = host.machine.background(['busybox', 'nc', '-ll', '-p', '7000', '-e', 'echo', 'host']);
    await until('the host listens', async () => (await host.run(['ss', '-ltn'])).includes(':7000 '));
    const said = await host.runIn('web', 'sh', '-c', `nc -w 3 ${HOST6} 7000 </dev/null`);
    assert.equal(said, 'host');
    listener.kill('SIGKILL');
  },
);

six.test('traffic to the world is masqueraded, and the host does not become a router', async (host) => {
  const sniffer = neighbour.background(['tcpdump', '-lnni', 'eth0', '-c', '1', 'ip6 and tcp dst port 80']);
  let seen = '';
  sniffer.stdout?.on('data', (chunk: Buffer) => (seen += chunk.toString()));
  const heard = once(sniffer, 'close', { signal: AbortSignal.timeout(60_000) });
  await new Promise((resolve) => {
    sniffer.stderr?.once('data', resolve);
  });
  assert.ok(await reaches(host, 'box', WORLD6));
  assert.ok(await pings(host, 'box', WORLD6));
  await heard;
  assert.match(seen, new RegExp(`IP6 ${HOST6}\\.\\d+ > `));
  const refused = await host.attemptIn('box', 'curl', '-s', '-m', '3', `http://[${WORLD6}]:9`);
  assert.equal(refused.code, 7, 'connection refused immediately');
  if (NFTABLES_BACKEND) return; // The lab has made the host a router, as Docker asks for that backend.
  assert.equal(await host.run(['cat', '/proc/sys/net/ipv6/conf/all/forwarding']), '2', 'only for weir');
  await neighbour.run(['ip', 'route', 'replace', `${box.ipv6}/128`, 'via', HOST6]);
  assert.ok(await cannotConnect(host, neighbour, box.ipv6), 'the world cannot reach a container');
});

six.test('uses a new address of the uplink', async (host) => {
  const uplink = async (): Promise<string> =>
    (await callApi<api.Status>(host, '/v1/status')).components['uplink']?.message ?? '';
  await eventually(async () => assert.match(await uplink(), new RegExp(HOST6)));
  await host.run(['ip', 'addr', 'add', '2001:db8:77::7/64', 'dev', 'eth0', 'nodad']);
  await host.run(['ip', 'addr', 'del', `${HOST6}/64`, 'dev', 'eth0']);
  await until('the status has the new address', async () => /2001:db8:77::7/.test(await uplink()));
  await until('the world is reachable', () => reaches(host, 'box', WORLD6));
  await host.run(['ip', 'addr', 'add', `${HOST6}/64`, 'dev', 'eth0', 'nodad']);
  await host.run(['ip', 'addr', 'del', '2001:db8:77::7/64', 'dev', 'eth0']);
  await until('the world is reachable again', () => reaches(host, 'box', WORLD6));
});

six.test.long('IPv6 subnets, --ip6 and --gateway, also on two networks', async (host) => {
  const subnets = ['--subnet', '10.79.0.0/24', '--subnet', 'fd00:79::/64', '--gateway', 'fd00:79::fe'];
  await create(host, 'chosen', ...subnets);
  const flags = ['--ip', '10.79.0.9', '--ip6', 'fd00:79::9'];
  const fixed = await startDual(host, 'fixed', { network: 'chosen', flags });
  assert.deepEqual(fixed, { ipv4: '10.79.0.9', ipv6: 'fd00:79::9' });
  assert.match(await host.docker('exec', 'fixed', 'ip', '-6', 'route'), /default via fd00:79::fe/);
  const taken = await host.attemptDocker(
    'run',
    '--rm',
    '--network',
    'chosen',
    '--ip6',
    'fd00:79::9',
    'lab',
    'true',
  );
  assert.match(taken.stderr, /fd00:79::9 is in use/);
  assert.ok(await isDenied(host, 'fixed', web.ipv6), 'networks are isolated');
  await host.docker('network', 'connect', 'both', 'fixed');
  assert.deepEqual(
    [await reaches(host, 'fixed', web.ipv6), await reaches(host, 'fixed', fixed.ipv6)],
    [true, true],
  );
  assert.ok(await reaches(host, 'box', await addressOf(host, 'fixed', 'both', 6)));
  await remove(host, 'fixed');
  await host.docker('network', 'rm', 'chosen');
});

six.test.long('an IPv6-only network works if Docker supports it', async (host) => {
  const isAlone = (await host.dockerdMajor()) >= 28;
  // Older versions of dockerd or its client create a dual-stack network instead.
  const flags = [...DRIVERS, '--ipv6', ...(isAlone ? ['--ipv4=false'] : [])];
  await host.docker('network', 'create', ...flags, 'sole');
  const sole = await startDual(host, 'sole', { network: 'sole' });
  await start(host, 'other', { network: 'sole' });
  assert.equal(sole.ipv4 === '', isAlone);
  if (isAlone) assert.equal(await host.docker('exec', 'other', 'ip', '-4', 'route'), '');
  assert.ok(await reaches(host, 'other', sole.ipv6));
  assert.ok(await reaches(host, 'other', WORLD6));
  assert.ok(await isDenied(host, 'other', web.ipv6));
  assert.equal(await host.run(['curl', '-s', '-m', '3', `http://[${sole.ipv6}]`]), 'sole');
  await remove(host, 'sole', 'other');
  await host.docker('network', 'rm', 'sole');
});

six.test.long('an internal network has no access to other networks, by IPv4 or IPv6', async (host) => {
  await create(host, 'cellar', '--internal');
  const first = await startDual(host, 'hermit', { network: 'cellar' });
  await start(host, 'sibling', { network: 'cellar' });
  assert.deepEqual(
    [await reaches(host, 'sibling', first.ipv6), await reaches(host, 'sibling', WORLD6)],
    [true, false],
  );
  for (const address of [first.ipv4, `[${first.ipv6}]`])
    assert.equal(await host.run(['curl', '-s', '-m', '3', `http://${address}`]), 'hermit');
  await remove(host, 'hermit', 'sibling');
  await host.docker('network', 'rm', 'cellar');
});

six.test('enforces rules with IPv6 CIDRs, ICMPv6 types and labels', async (host) => {
  const subject = { endpointSelector: { matchLabels: { role: 'box' } } };
  const echo = { icmps: [{ fields: [{ family: 'IPv6', type: 'EchoRequest' }] }] };
  const verdicts: [object, { world: boolean; ping: boolean; peer: boolean }][] = [
    [{ toCIDR: ['::/0'] }, { world: true, ping: true, peer: false }],
    [{ toCIDR: ['0.0.0.0/0'] }, { world: false, ping: false, peer: false }],
    [
      { toCIDRSet: [{ cidr: '2001:db8::/32', except: [`${WORLD6}/128`] }] },
      { world: false, ping: false, peer: false },
    ],
    [
      { toCIDRSet: [{ cidr: '2001:db8::/32', except: ['2001:db8:1::/48'] }] },
      { world: true, ping: true, peer: false },
    ],
    [echo, { world: false, ping: true, peer: false }],
    [{ toEndpoints: [{ matchLabels: { role: 'web' } }] }, { world: false, ping: false, peer: true }],
  ];
  for (const [section, expected] of verdicts) {
    await setPolicy(host, [{ ...subject, egress: [section] }]);
    const outcomes = await Promise.all([
      passesOrDrops('TCP', WORLD6, () => reaches(host, 'box', WORLD6)),
      passesOrDrops('ICMPv6', WORLD6, () => pings(host, 'box', WORLD6)),
      passesOrDrops('TCP', web.ipv6, () => reaches(host, 'box', web.ipv6)),
    ]);
    const [world, ping, peer] = outcomes.map((outcome) => outcome === 'passes');
    assert.deepEqual({ world, ping, peer }, expected, JSON.stringify(section));
  }
  await setPolicy(host, []);
});

six.test.long(
  'IPv6 keeps working after the agent was killed, and the next agent takes over its state',
  async (host) => {
    const rules = [
      {
        endpointSelector: { matchLabels: { role: 'web' } },
        ingress: [{ fromEndpoints: [{ matchLabels: { role: 'box' } }] }],
      },
    ];
    await setPolicy(host, rules);
    await start(host, 'stranger', { network: 'both' });
    const both = async (): Promise<boolean[]> => [
      await reaches(host, 'box', web.ipv6),
      await reaches(host, 'stranger', web.ipv6),
    ];
    const endpoints = async (): Promise<api.Endpoint[]> =>
      (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).toSorted((a, b) => a.id - b.id);
    const before = await endpoints();
    await host.killAgent();
    assert.deepEqual(await both(), [true, false]);
    await host.agent();
    assert.deepEqual(await both(), [true, false]);
    assert.deepEqual(await endpoints(), before);
    await setPolicy(host, []);
    await remove(host, 'stranger');
  },
);

six.test('leaks no route, neighbour entry or address', async (host) => {
  await remove(host);
  await host.docker('network', 'rm', 'both');
  assert.equal(await host.run(['ip', '-6', 'route', 'show', 'metric', '2100000000']), '');
  assert.doesNotMatch(await host.run(['ip', '-6', 'neigh', 'show', 'nud', 'permanent']), /weir/);
  assert.deepEqual(await callApi<api.Pool[]>(host, '/v1/ipam'), []);
});
