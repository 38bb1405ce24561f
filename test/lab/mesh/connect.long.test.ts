/** `weir mesh connect` with rules that exist already, and after the only reachable host has got another address. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { reaches, remove, start } from '../containers.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

const lab = await MeshLab.start([{ name: 'eu' }, { name: 'home', isBehindNat: true }]);
const [eu, home] = [lab.site('eu').host, lab.site('home').host];
after(() => lab[Symbol.asyncDispose]());

test('a cluster cannot have the name of a Compose project that a rule contains', async () => {
  await lab.init();
  await lab.createNetwork('shop');
  await start(eu, 'cli', {
    network: 'shop',
    labels: ['com.docker.compose.project=home', 'com.docker.compose.service=cli'],
  });
  await start(eu, 'db', { network: 'shop', labels: ['weir.ingress=cli@home:80'] });
  const { code, stderr } = await home.attemptWeir('mesh', 'connect', await lab.token('eu'));
  assert.equal(code, 1);
  assert.match(stderr, /cluster eu refuses: .*Compose project home/);
  for (const host of [eu, home]) assert.deepEqual(await host.weirJson('mesh', 'status'), []);
  await remove(eu);
  await lab.connect('eu', 'home');
});

test('a new token repairs the connection after a change of the address', async () => {
  const web = await start(eu, 'web', { network: 'shop' });
  await start(home, 'client', { network: 'shop' });
  await eu.killAgent();
  await eu.run(['ip', 'address', 'add', '192.168.81.7/24', 'dev', 'eth0']);
  await lab.internet.run(['ip', 'route', 'add', 'blackhole', '192.168.81.1/32']);
  await eu.agent([...lab.site('eu').cluster.flags, '--node-name', 'node1', '--mesh-address', '192.168.81.7']);
  await until('the status names the remedy', async () =>
    /new token/.test((await home.attemptWeir('mesh', 'status')).stdout),
  );
  await lab.connect('eu', 'home');
  await until('client reaches web', () => reaches(home, 'client', web));
});
