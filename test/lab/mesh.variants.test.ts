/** Two clusters of one host each. Only `us`, which is behind NAT, can open connections. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { addressOf, type Dual, reaches, remove, start, startDual } from './containers.ts';
import type { api } from './lab-test.ts';
import { MeshLab } from './mesh-lab.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

const lab = await MeshLab.start([{ name: 'eu' }, { name: 'us', isBehindNat: true }]);
const [eu, us] = [lab.site('eu').host, lab.site('us').host];
const SERVICE = 'weir.service=store:80';
let web: Dual;
let apiAt: Dual;

before(async () => {
  await create(eu, 'local');
  await start(eu, 'earlier', { network: 'local' });
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.createNetwork('shop', '--ipv6');
  web = await startDual(eu, 'web', { network: 'shop', labels: ['role=front'] });
  apiAt = await startDual(us, 'api', { network: 'shop', labels: [SERVICE] });
});
after(() => lab[Symbol.asyncDispose]());

test('containers of a mesh network reach each other by address and name, and nothing is in the clear', async () => {
  const end = await lab.capture('eu');
  await until('web reaches api', () => reaches(eu, 'web', apiAt.ipv4));
  await until('api reaches web', () => reaches(us, 'api', web.ipv4));
  for (const address of [apiAt.ipv6, 'api.us.weir', 'web.eu.weir'])
    assert.ok(await reaches(eu, 'web', address), address);
  const packets = await end();
  assert.ok(packets.length > 3_000);
  assert.ok(!packets.includes('HTTP/1.'));
});

test('hosts and other networks stay closed', async () => {
  assert.equal(await reaches(eu, 'earlier', apiAt.ipv4), false);
  assert.equal(await reaches(us, 'api', await addressOf(eu, 'earlier', 'local')), false);
  assert.notEqual((await eu.attempt(['curl', '-s', '--noproxy', '*', '-m', '1', apiAt.ipv4])).code, 0);
  assert.match(await eu.weir('observe', '--container', 'earlier'), /reach only mesh networks/);
  assert.doesNotMatch(await us.weir('ip', 'list'), /earlier/);
});

test('a rule matches another cluster only if it names it, and both clusters decide', async () => {
  const plain = await start(us, 'plain', { network: 'shop', labels: ['weir.ingress=web:80,role=front:80'] });
  const named = await start(us, 'named', { network: 'shop', labels: ['weir.ingress=web@eu:80'] });
  await start(eu, 'other', { network: 'shop', labels: ['role=front'] });
  await until('web reaches named', () => reaches(eu, 'web', named));
  assert.deepEqual([await reaches(eu, 'web', plain), await reaches(eu, 'other', named)], [false, false]);
  assert.match(await us.weir('observe', '--to-container', 'plain'), /web@eu.*DROPPED|DROPPED.*web@eu/i);
  await remove(eu, 'other');
  await start(eu, 'other', { network: 'shop', labels: ['weir.egress=api:80'] });
  assert.equal(await reaches(eu, 'other', apiAt.ipv4), false);
});

test('a service uses the other cluster only while this one has no backend', async () => {
  const backend = async (): Promise<string> => {
    await reaches(eu, 'web', 'store.weir');
    return (await eu.weir('observe', '--from-container', 'web', '--last', '1')).includes('api@us')
      ? 'us'
      : 'eu';
  };
  await until('us stands in', async () => (await backend()) === 'us');
  await start(eu, 'own', { network: 'shop', labels: [SERVICE] });
  await until('eu has it again', async () => (await backend()) === 'eu');
  await remove(eu, 'own');
  await until('us stands in again', async () => (await backend()) === 'us');
});

test('a denial of a service holds while its backend is in another cluster', async () => {
  await start(eu, 'denying', { network: 'shop', labels: ['weir.egress-deny=store:80'] });
  await until('us stands in', () => reaches(eu, 'web', 'store.weir'));
  await until('the backend itself passes', () => reaches(eu, 'denying', apiAt.ipv4));
  assert.equal(await reaches(eu, 'denying', 'store.weir'), false);
  await remove(eu, 'denying');
});

test('traffic continues while an agent is stopped, and after its start without the other cluster', async () => {
  await eu.killAgent();
  assert.ok(await reaches(us, 'api', web.ipv4));
  await lab.site('eu').cut({ port: 2483 });
  await lab.site('eu').startAgent();
  assert.deepEqual(
    [await reaches(us, 'api', web.ipv6), await reaches(eu, 'web', 'api.us.weir')],
    [true, true],
  );
  await until('the status names the port', async () =>
    /TCP port 2483 of host node1 .* cluster eu/.test((await us.attemptWeir('status')).stdout),
  );
  await lab.site('eu').restore();
  await lab.untilState('eu', 'us', 'connected');
});

test('disconnect works while the other cluster is down, and removes the device', async () => {
  await lab.site('us').cut();
  await lab.untilState('eu', 'us', 'unreachable');
  assert.match(
    (await eu.attemptWeir('mesh', 'status')).stdout,
    /node1 \(192.168.80.1\) of cluster us .*UDP port 8475/,
  );
  const { isMutual } = await eu.weirJson<api.MeshDisconnection>('mesh', 'disconnect', 'us');
  assert.equal(isMutual, false);
  await lab.site('us').restore();
  await until('the device is gone', async () => !(await eu.run(['ip', 'link'])).includes('weir-wgmesh'));
  assert.deepEqual(
    [await reaches(us, 'api', web.ipv4), await reaches(eu, 'web', apiAt.ipv4)],
    [false, false],
  );
  await until('us names the remedy', async () =>
    /weir mesh disconnect eu/.test((await us.attemptWeir('mesh', 'status')).stdout),
  );
});
