import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { enforcedSite } from '../site.test-support.ts';
import { StrayFlows } from './stray-flows.ts';

test('only the former address of a container on a bridge is that of a stopped neighbour', () => {
  const running = ['172.18.0.2', '172.18.0.3'].map((address) => ({ isBridged: true, addresses: [address] }));
  const strays = new StrayFlows({ endpoints: { list: () => running } } as never);
  strays.update();
  running.pop();
  const has = (from: string, ip: string, ...labels: string[]) =>
    strays.has({ source: { ip: from }, destination: { ip, labels } } as api.Flow);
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

test('a datagram from outside to the port of a client is a late reply, unless that port is published', () => {
  const endpoints = { list: () => [{ isBridged: true, addresses: ['172.18.0.2'] }] };
  const published = { get: ({ port }: { port: number }) => (port === 51_820 ? {} : undefined) };
  const strays = new StrayFlows({ endpoints, object: { maps: { published } } } as never);
  strays.update();
  const labels = ['weir:network=shop'];
  const has = (port: number, protocol = 'UDP', ofSource: string[] = []) =>
    strays.has({
      protocol,
      source: { labels: ofSource },
      destination: { ip: '172.18.0.2', port, labels },
    } as api.Flow);
  assert.deepEqual(
    [has(48_239), has(51_820), has(53), has(48_239, 'TCP'), has(48_239, 'UDP', labels)],
    [true, false, false, false, false],
  );
});

test('a connection to a stopped neighbour is no entry', async () => {
  const site = await enforcedSite();
  site.expect([], ['shop/web 172.18.0.9 5432']);
  assert.deepEqual(await site.open(), []);
});
