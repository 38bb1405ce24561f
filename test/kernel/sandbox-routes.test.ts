import assert from 'node:assert/strict';
import test from 'node:test';
import { SandboxRoutes } from '../../network/datapath/index.ts';
import { Sandbox } from './sandbox.ts';

const ADDRESS = '10.0.0.2';

test('a route in a container is not reported as set before its interface exists and is up', async () => {
  await using sandbox = await Sandbox.open();
  const set = (path?: string): boolean =>
    new SandboxRoutes(() => path).set('web', [{ address: ADDRESS, destinations: ['10.0.4.0/24'] }]);
  assert.deepEqual([set(), set(sandbox.namespace)], [false, false]);
  sandbox.ip('link', 'add', 'eth0', 'type', 'veth', 'peer', 'eth1');
  sandbox.ip('address', 'add', `${ADDRESS}/24`, 'dev', 'eth0');
  assert.throws(() => set(sandbox.namespace), { errno: 'ENETDOWN' });
  sandbox.ip('link', 'set', 'eth0', 'up');
  assert.equal(set(sandbox.namespace), true);
  assert.match(sandbox.run(['ip', 'route']).stdout, /^10\.0\.4\.0\/24 dev eth0/m);
});
