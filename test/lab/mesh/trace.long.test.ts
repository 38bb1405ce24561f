/** Traces with the names that users write. Each verdict is compared with a real connection. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { reaches, remove, start } from '../containers.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

const lab = await MeshLab.start([{ name: 'eu' }, { name: 'us' }]);
const [eu, us] = [lab.site('eu').host, lab.site('us').host];
const [ALLOWED, DENIED] = [/Final verdict: ALLOWED/, /Final verdict: DENIED/];

before(async () => {
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.createNetwork('shop');
  await lab.createNetwork('billing');
  await start(us, 'api', { network: 'shop', labels: ['weir.service=store:80'] });
  await start(eu, 'web', { network: 'shop' });
  await until('web reaches api', () => reaches(eu, 'web', 'api.us.weir'));
});
after(() => lab[Symbol.asyncDispose]());

async function traced(source: string, destination: string): Promise<string> {
  const ends = ['--src', source, '--dst', destination];
  const { stdout, stderr } = await eu.attemptWeir('policy', 'trace', ...ends, '--dport', '80/tcp');
  return stdout + stderr;
}

test('a word is the name of a container or a Compose service, unless it is a label', async () => {
  const labels = ['com.docker.compose.service=db', 'weir.ingress=web:80'];
  const db = await start(eu, 'shop-db-1', { network: 'shop', labels });
  assert.deepEqual([await reaches(us, 'api', db), await reaches(eu, 'web', db)], [false, true]);
  for (const name of ['db', 'shop-db-1']) {
    assert.match(await traced('api@us', name), DENIED);
    assert.match(await traced('web', name), ALLOWED);
  }
  assert.match(await traced('api@us', 'bd'), /Reason: .*no container has the name or label bd/);
  await start(eu, 'marked', { network: 'shop', labels: ['db', 'weir.ingress=api@us:80'] });
  assert.match(await traced('api@us', 'db'), /Destination: container marked[^]*ALLOWED/);
});

test('a service is traced to the backends that it uses, and SERVICE.CLUSTER.weir to those of a cluster', async () => {
  await start(eu, 'local-only', { network: 'shop', labels: ['weir.egress=own:80'] });
  await until('us stands in', () => reaches(eu, 'web', 'store.weir'));
  assert.equal(await reaches(eu, 'local-only', 'store.weir'), false);
  for (const name of ['service:store', 'service:shop/store', 'store.us.weir']) {
    assert.match(await traced('web', name), /Destination: container api .*of cluster us[^]*ALLOWED/);
    assert.match(await traced('local-only', name), DENIED);
  }
  await start(eu, 'own', { network: 'shop', labels: ['weir.service=store:80'] });
  await until('eu has the service', () => reaches(eu, 'local-only', 'store.weir'));
  assert.ok(await reaches(eu, 'local-only', 'store.eu.weir'));
  for (const name of ['service:store', 'store.eu.weir'])
    assert.match(await traced('local-only', name), ALLOWED);
  assert.match(await traced('local-only', 'store.us.weir'), DENIED);
  await remove(eu, 'own');
});

test('of the containers with a name, those on a common network count', async () => {
  const labels = ['com.docker.compose.service=cache'];
  for (const [host, network] of [
    [us, 'billing'],
    [us, 'shop'],
    [eu, 'billing'],
    [eu, 'shop'],
  ] as const)
    await start(host, `${network}-cache-1`, { network, labels });
  await until('web reaches the cache', () => reaches(eu, 'web', 'shop-cache-1.us.weir'));
  assert.match(await traced('web', 'cache@us'), /Destination: container shop-cache-1[^]*ALLOWED/);
  assert.match(await traced('api@us', 'cache'), ALLOWED);
  assert.match(await traced('api@us', 'billing-cache-1'), DENIED);
});
