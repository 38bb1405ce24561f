import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { UserError } from '../../base/core/index.ts';
import type { ServiceView } from '../../network/service/index.ts';
import { checkDeniedServices } from './denied-services.ts';

const ofCompose = { containerName: 'shop-web-1', labels: { 'com.docker.compose.service': 'web' } };
const ofSwarm = {
  containerName: 'shop_api.1.x',
  labels: { 'com.docker.swarm.service.name': 'shop_api', 'com.docker.stack.namespace': 'shop' },
};
const SERVICES = sketchOf<ServiceView[]>([
  {
    name: 'db',
    addresses: ['10.0.0.9', 'fd00::9'],
    port: 5432,
    backends: [{ address: '2001:db8::7', port: 6432 }],
  },
  {
    name: 'web',
    addresses: [],
    port: 80,
    backends: [{ address: '10.0.0.2', port: 3000, member: ofCompose }],
  },
  { name: 'api', addresses: [], port: 80, backends: [{ address: '10.0.0.3', port: 80, member: ofSwarm }] },
  { name: 'empty', addresses: [], port: 80, backends: [] },
]);

function hintFor(denials: string, network = 'shop'): string | undefined {
  const list = (): ServiceView[] => SERVICES.map((each) => ({ ...each, network: 'shop' }));
  try {
    checkDeniedServices({ services: { list } }, denials, network);
    return undefined;
  } catch (error) {
    return (error as UserError).hint ?? String(error);
  }
}

test("a denial of a service's name or address that misses a backend gets that backend's entry", () => {
  for (const entry of [
    'db',
    'db:5432/tcp',
    'db:5000-6000',
    '10.0.0.9',
    '10.0.0.9/32:5432',
    '[fd00:0::9]:5432',
  ])
    assert.equal(hintFor(`a.example, ${entry}`), 'write [2001:db8::7]:6432', entry);
  for (const denials of ['web:80', 'web:80, 10.0.0.2:3000']) assert.equal(hintFor(denials), 'write web:3000');
});

test('a denial that covers the backends, or is for another port or network, is in order', () => {
  assert.equal(hintFor('db', 'other'), undefined);
  const ofPorts = ['db:5431', 'db:5433', 'web:3000', 'web:80, shop-web-1:3000', 'db, [2001:db8::7]:6432'];
  for (const denials of ['', 'web', 'api:80', 'empty', ...ofPorts])
    assert.equal(hintFor(denials), undefined, denials);
});
