/** Tests floating addresses on a host without a cluster. Each test starts from the state of the one before. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { componentOf } from './api.ts';
import { importLabImage, refusal, remove, start } from './containers.ts';
import { addressLine, pageOf, untilServed, untilStatus } from './floating-lab.ts';
import { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

const [HOST, CLIENT, FIRST, SECOND] = ['192.168.81.1', '192.168.81.67', '192.168.81.240', '192.168.81.241'];
let segment: Lan;
let client: LabNamespace;

const fileOf = (host: LabHost, name: string): string => join(host.machine.folder, name);
const flagsOf = (host: LabHost): string[] => [
  '--node-name',
  'solo',
  '--floating-hook',
  fileOf(host, 'the hook'),
];

const { test } = lab(
  async () => {
    segment = await Lan.start('floating-lan');
    client = await segment.neighbour('floating-client', `${CLIENT}/24`, '192.168.81.9/24', 'fd81::67/64');
    const lan = { segment, address: `${HOST}/24`, gateway: '192.168.81.9', address6: 'fd81::1/64' };
    return LabHost.start({ name: 'floating', lan });
  },
  async (host) => {
    const hook = `#!/bin/sh\ncd "$(dirname "$0")"\n[ -e broken ] && { echo no credentials >&2; exit 3; }\necho "$*" >>calls\n`;
    writeFileSync(fileOf(host, 'the hook'), hook, { mode: 0o755 });
    await importLabImage(host);
    await host.agent(flagsOf(host));
    await create(host, 'shop');
  },
);
after(() => segment[Symbol.asyncDispose]());

function serve(host: LabHost, name: string, publish: string): Promise<string> {
  return start(host, name, {
    network: 'shop',
    labels: [`weir.service=${name}:80`, `weir.publish=${publish}`],
  });
}

function refusalOf(host: LabHost, publish: string): Promise<string> {
  return refusal(host, 'weir.service=late:80', `weir.publish=${publish}`);
}

test('refuses ranges that would disturb the LAN, each with one line', async (host) => {
  assert.equal(await componentOf(host, 'floating'), undefined);
  await host.weir('floating', 'add', 'lan', `${FIRST}-${SECOND}`);
  const cases: [string, RegExp][] = [
    ['192.168.81.241-192.168.81.245', /overlaps range lan/],
    ['192.168.81.8/30', /192\.168\.81\.9, a gateway of host solo/],
    [HOST, /an address of host solo/],
    ['192.168.81.0', /network address of 192\.168\.81\.0\/24/],
    ['192.168.81.248/29', /broadcast address .*end at 192\.168\.81\.254/],
    ['10.210.7.0/28 --announce route', /10\.210\.0\.0\/16, which weir uses for containers/],
    ['192.168.81.128/28 --announce route', /overlaps the subnet 192\.168\.81\.0\/24 on eth0/],
    ['198.51.100.7', /no host has an uplink in the subnet/],
    ['192.168.81.64/29', /answers ARP for 192\.168\.81\.67 already/],
    ['fd81::60/124', /answers NDP for fd81::67 already/],
    ['192.168.81.200 --hosts solo,nobody', /there is no host "nobody"/],
  ];
  for (const [words, reason] of cases) {
    const { code, stderr } = await host.attemptWeir('floating', 'add', 'other', ...words.split(' '));
    assert.equal(code, 1, words);
    assert.match(stderr, reason);
    assert.doesNotMatch(stderr.trim(), /\n/);
  }
  assert.equal((await host.weirJson<api.FloatingRange[]>('floating', 'list', '--ranges')).length, 1);
});

test('services get the lowest free address, share one by naming it, or use one of the host', async (host) => {
  await serve(host, 'web', 'lan:80:80');
  await serve(host, 'blog', 'lan:80:80');
  await serve(host, 'admin', `${FIRST}:8080:80,${HOST}:8081:80`);
  await untilServed(client, FIRST, /^web$/);
  await untilServed(client, SECOND, /^blog$/);
  await untilServed(client, FIRST, /^admin$/, 8080);
  await untilServed(client, HOST, /^admin$/, 8081);
  assert.equal(await pageOf(client, FIRST, 8081), '');
  assert.deepEqual(await host.weirJson('floating', 'list'), [
    { address: FIRST, range: 'lan', announce: 'arp', hosts: ['solo'], services: ['admin', 'web'] },
    { address: SECOND, range: 'lan', announce: 'arp', hosts: ['solo'], services: ['blog'] },
  ]);
  assert.match(await host.weir('service', 'list'), /192\.168\.81\.240:8080/);
  assert.match(await host.weir('metrics', 'list'), /weir_floating_held .*192\.168\.81\.240.* 1/);
  await untilStatus(host, 'ok', /^2 in use, 2 on this host/);
});

test('a wrong range or address, a taken port and a full range fail docker run', async (host) => {
  await host.weir('floating', 'add', 'lan6', 'fd81::240');
  assert.match(await refusalOf(host, 'wan:80:80'), /no range "wan" of floating addresses \(ranges: lan /);
  assert.match(
    await refusalOf(host, '192.168.81.9:80:80'),
    /neither a floating address nor one of this host/,
  );
  assert.match(
    await refusalOf(host, `${FIRST}:80:80`),
    /240:80\/tcp is published for service web on network shop/,
  );
  assert.match(await refusalOf(host, 'lan:81:80'), /range lan .* has no free address/);
  assert.match(await refusalOf(host, '[fd81::240]:80:80'), /IPv6, which network shop does not have/);
  assert.match(
    (await host.attemptWeir('floating', 'delete', 'lan')).stderr,
    /services .*web.* use range lan/,
  );
  await host.weir('floating', 'delete', 'lan6');
  assert.equal(await pageOf(client, FIRST), 'web');
});

test('an address comes back after its removal, and is no source even if it is the oldest one', async (host) => {
  await host.run(['ip', 'address', 'delete', `${FIRST}/32`, 'dev', 'eth0']);
  await until('the address is back', async () => /valid_lft forever/.test(await addressLine(host, FIRST)));
  await host.run(['ip', 'address', 'delete', `${HOST}/24`, 'dev', 'eth0']);
  await untilStatus(host, 'warning', /no host holds .*240 .*solo has no connected uplink in its subnet/);
  await host.run(['ip', 'address', 'add', `${HOST}/24`, 'dev', 'eth0']);
  await untilServed(client, FIRST, /^web$/);
  await host.run(['ip', 'address', 'add', '192.168.81.2/24', 'dev', 'eth0']);
  await host.run(['ip', 'route', 'replace', 'default', 'via', '172.31.1.1', 'dev', 'eth0', 'onlink']);
  assert.match(await host.run(['ip', 'route', 'get', '198.51.100.7']), / src 192\.168\.81\.1 /);
});

test('a service keeps its address when its network is created again, until it is deleted', async (host) => {
  await remove(host);
  await host.docker('network', 'rm', 'shop');
  await until('the address is given up', async () => (await addressLine(host, SECOND)) === '');
  await untilStatus(host, 'ok', /^0 in use/);
  await create(host, 'shop');
  await serve(host, 'blog', 'lan:80:80');
  await untilServed(client, SECOND, /^blog$/);
  assert.match(await host.weir('service', 'delete', 'web'), /released 192\.168\.81\.240/);
  await host.weir(
    'service',
    'create',
    'made',
    '--network',
    'shop',
    '--port',
    '80',
    '--selector',
    'weir.service=blog:80',
    '--publish',
    'lan:88',
  );
  await untilServed(client, FIRST, /^blog$/, 88);
  assert.match(
    await host.run(['cat', '/var/lib/weir/audit.log']),
    /"floating\.add".*"floating\.delete".*"floating\.release"/s,
  );
});

test('a routed address is on weir-edge while it has a backend, also through a restart of the agent', async (host) => {
  await host.weir('floating', 'add', 'edge', '203.0.113.8/30', '--announce', 'route');
  await serve(host, 'api', 'edge:80:80');
  await client.run(['ip', 'route', 'add', '203.0.113.8/30', 'via', HOST]);
  await untilServed(client, '203.0.113.8', /^api$/);
  const monitor = host.machine.background(['ip', '-4', 'monitor', 'address']);
  let events = '';
  monitor.stdout?.on('data', (chunk: Buffer) => (events += chunk.toString()));
  await host.killAgent();
  assert.equal(await pageOf(client, '203.0.113.8'), 'api');
  await host.agent(flagsOf(host));
  await untilStatus(host, 'ok', /^3 in use/);
  await until('the new agent has renewed the address', async () => /weir-edge.*203\.0\.113\.8/.test(events));
  monitor.kill();
  assert.doesNotMatch(events, /Deleted.*(203\.0\.113\.8|192\.168\.81\.24)/);
  await host.docker('pause', 'api');
  await untilStatus(
    host,
    'warning',
    /no host holds 203\.0\.113\.8 of service api: solo reaches no healthy backend/,
  );
  assert.equal(await addressLine(host, '203.0.113.8'), '');
  await host.docker('unpause', 'api');
  await untilServed(client, '203.0.113.8', /^api$/);
});

test('the hook runs again until it succeeds, and the status shows its failure', async (host) => {
  const calls = (): string =>
    existsSync(fileOf(host, 'calls')) ? readFileSync(fileOf(host, 'calls'), 'utf8') : '';
  writeFileSync(fileOf(host, 'broken'), '');
  await host.weir('floating', 'add', 'cloud', '198.51.100.7', '--announce', 'hook');
  await serve(host, 'shop', 'cloud:80:80');
  await untilStatus(host, 'warning', /the hook add 198\.51\.100\.7 exited with code 3: no credentials/);
  rmSync(fileOf(host, 'broken'));
  await untilStatus(host, 'ok', /^4 in use/);
  await client.run(['ip', 'route', 'add', '198.51.100.7', 'via', HOST]);
  await untilServed(client, '198.51.100.7', /^shop$/);
  await remove(host, 'shop');
  await until('the hook has removed the address', async () => calls().includes('remove'));
  assert.equal(calls(), 'add 198.51.100.7\nremove 198.51.100.7\n');
});

test('cleanup removes the addresses and their device', async (host) => {
  await host.killAgent();
  await host.weir('cleanup');
  assert.doesNotMatch(await host.run(['ip', 'address']), /weir-edge|203\.0\.113|192\.168\.81\.24/);
});
