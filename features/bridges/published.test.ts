import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Maps } from '../../bpf/index.ts';
import { PublishedPorts } from './published.ts';

test('a port that is published both on loopback and in public counts as public, and is written once', () => {
  const writes: Record<string, string>[] = [];
  const map = sketchOf<Maps['published']>({
    replace: (entries) =>
      void writes.push(
        Object.fromEntries(Array.from(entries, ([key, { address }]) => [key.address, address])),
      ),
  });
  const inside = { protocol: 6, address: '172.18.0.2', port: 80, hostPort: 8080 };
  const ports = ['192.0.2.1', '127.0.0.1'].map((hostAddress) => ({ ...inside, hostAddress }));
  const published = new PublishedPorts(map);
  for (const each of [ports, ports, []]) published.write(each);
  assert.deepEqual(writes, [
    { '127.0.0.1': '172.18.0.2', '192.0.2.1': '172.18.0.2', '172.18.0.2': '192.0.2.1' },
    {},
  ]);
});
