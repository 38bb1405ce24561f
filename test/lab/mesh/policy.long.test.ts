/** Rules and traces that name clusters, in a cluster of two hosts that connects to another one at the end. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { reaches, remove, start } from '../containers.ts';
import { create } from '../network-tests.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

const lab = await MeshLab.start([{ name: 'eu', hosts: 2 }, { name: 'us' }]);
const eu = lab.site('eu');
const [one, two] = [eu.host, eu.hosts[1]!];
let db = '';

before(async () => {
  await create(one, 'local');
  await start(one, 'api', { network: 'local' });
  db = await start(one, 'db', { network: 'local', labels: ['weir.ingress=api@eu:80'] });
});
after(() => lab[Symbol.asyncDispose]());

async function traced(source: string, destination: string): Promise<string> {
  const ends = [...source.split(',').flatMap((label) => ['--src', label]), '--dst', destination];
  const { stdout, stderr } = await one.attemptWeir('policy', 'trace', ...ends, '--dport', '80/tcp');
  return stdout + stderr;
}

test('a rule with the name of this cluster applies after `weir mesh init`, and after a restart', async () => {
  assert.equal(await reaches(one, 'api', db), false);
  await lab.init('eu');
  await until('api reaches db', () => reaches(one, 'api', db));
  assert.match(await traced('api@eu', 'db.eu.weir'), /Final verdict: ALLOWED/);
  await one.killAgent();
  await eu.startAgent();
  assert.deepEqual([await reaches(one, 'api', db), await reaches(one, 'api', db, 81)], [true, false]);
});

test('the host of a container traces its side of a connection with another cluster', async () => {
  await eu.createNetwork('shop');
  await start(two, 'web', { network: 'shop', labels: ['weir.ingress=role=front:80'] });
  const hint = /on host node2, .*add weir:cluster=us\+role=front:80/;
  assert.match(await traced('weir:cluster=us,role=front', 'web@eu'), hint);
  const leaving = await traced('web@eu', 'weir:cluster=us');
  assert.match(leaving, /Ingress verdict: unknown; cluster us decides too.*\nPath: encrypted[^]*ALLOWED/);
  assert.match(leaving, /cluster us is not connected/);
  for (const own of ['db@eu', 'host'])
    assert.match(await traced('weir:cluster=us', own), /NOT_IN_MESH[^]*DENIED/);
  assert.match(await traced('api@us', 'web@eu'), /"us" is neither this cluster nor a connected one/);
});

test('the status warns while a project has the name of the cluster that a rule contains', async () => {
  const warns = async (): Promise<boolean> =>
    /both the Compose project eu/.test((await one.attemptWeir('status')).stdout);
  assert.equal(await warns(), false);
  await start(two, 'other', { network: 'shop', labels: ['com.docker.compose.project=eu'] });
  await until('the status warns', warns);
  await remove(two, 'other');
  await until('the warning ends', async () => !(await warns()));
});

test('a cluster in upper case is allowed, and flows and traces name the cause of a denial', async () => {
  const us = lab.site('us');
  await lab.init('us');
  await lab.connect('eu', 'us');
  await us.createNetwork('shop');
  await eu.createNetwork('billing');
  await start(us.host, 'front', { network: 'shop' });
  const upper = await start(one, 'upper', { network: 'shop', labels: ['weir.ingress=front@US:80'] });
  await until('front reaches upper', () => reaches(us.host, 'front', upper));
  const denied = [
    ['plain', 'shop', 'front:80', /does not include cluster us \(add front@us:80\)/],
    ['typo', 'shop', 'front@usa:80', /names usa, not cluster us \(add front@us:80\)/],
    ['range', 'shop', `${us.cidr}:80`, /addresses never match .*\(add weir:cluster=us:80\)/],
    ['apart', 'billing', 'front:80,front@us:80', /no common network \(add weir:network=shop\+front@us:80\)/],
  ] as const;
  await start(us.host, 'client', {
    network: 'shop',
    labels: ['com.docker.compose.service=front', 'weir.egress=all'],
  });
  for (const [name, network, rule, hint] of denied) {
    const address = await start(one, name, { network, labels: [`weir.ingress=${rule}`] });
    await until(`the flow to ${name} has its hint`, async () => {
      assert.equal(await reaches(us.host, 'client', address), false);
      return hint.test(await one.weir('observe', '--to-container', name));
    });
    assert.match(await traced('client@us', `${name}@eu`), hint);
  }
});
