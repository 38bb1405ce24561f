import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { enforcedSite } from '../site.test-support.ts';
import { StoppedNeighbours } from './stopped-neighbours.ts';

test('only the former address of a container on a bridge is that of a stopped neighbour', () => {
  const running = ['172.18.0.2', '172.18.0.3'].map((address) => ({ isBridged: true, addresses: [address] }));
  const neighbours = new StoppedNeighbours({ list: () => running } as never);
  neighbours.update();
  running.pop();
  const has = (from: string, ip: string, ...labels: string[]) =>
    neighbours.has({ source: { ip: from }, destination: { ip, labels } } as api.Flow);
  assert.deepEqual(
    [
      has('172.18.0.2', '172.18.0.3'),
      has('172.18.0.2', '172.18.0.50'),
      has('10.210.0.2', '172.18.0.3'),
      has('172.18.0.2', '172.18.0.3', 'weir:network=shop'),
    ],
    [true, false, false, false],
  );
});

test('a connection to a stopped neighbour is no entry', async () => {
  const site = await enforcedSite();
  site.expect([], ['shop/web 172.18.0.9 5432']);
  assert.deepEqual(await site.open(), []);
});
