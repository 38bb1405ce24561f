import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { fixedSource, serve } from '../hubble.test-support.ts';
import { toHubbleFlow } from './flow.ts';
import { sampleFlow } from './sample.test-support.ts';

test('the socket replaces a stale one, is for its owner only, and goes with the server', async (t) => {
  const path = join(temporaryFolder(), 'hubble.sock');
  writeFileSync(path, '');
  const { server, call } = await serve(t, fixedSource(), path);
  assert.equal(statSync(path).mode & 0o777, 0o600);
  assert.deepEqual(await call('Check', { service: 'hubble.server.Observer' }), { status: 'SERVING' });
  await assert.rejects(call('Check', { service: 'other' }), { code: status.NOT_FOUND });
  await server.close();
  assert.equal(existsSync(path), false);
});

test('flows, losses and hosts that do not answer reach the client', async (t) => {
  const gone = { type: 'host', node: 'two', state: 'unavailable', reason: 'timeout' } as const;
  const { flows } = await serve(t, fixedSource([sampleFlow(), { type: 'lost', count: 7 }, gone]));
  const [first, lost, host] = await flows({}).toArray();
  const time = { seconds: '1767225600', nanos: 123 };
  const flow = { ...toHubbleFlow(sampleFlow()), time, is_reply: { value: false } };
  assert.deepEqual(first, { flow, node_name: 'one', time });
  assert.deepEqual(lost.lost_events, { source: 'HUBBLE_RING_BUFFER', num_events_lost: '7' });
  assert.deepEqual(host.node_status, {
    state_change: 'NODE_UNAVAILABLE',
    node_names: ['two'],
    message: 'timeout',
  });
});

test('an encrypted flow has IP.encrypted', async (t) => {
  const { flows } = await serve(t, fixedSource([sampleFlow({ encrypted: true })]));
  const [{ flow }] = await flows({ whitelist: [{ encrypted: [true] }] }).toArray();
  assert.equal(flow.IP.encrypted, true);
});

test('the status, the nodes and the namespaces are those of the cluster', async (t) => {
  const one = {
    node: 'one',
    local: true,
    version: '1.2.3',
    uptimeSeconds: 2,
    kept: 3,
    capacity: 8,
    seen: 9,
    lost: 0,
  };
  const hosts: api.FlowHost[] = [
    { ...one, state: 'connected' },
    { ...one, node: 'two', local: false, state: 'connected' },
    { ...one, node: 'three', local: false, state: 'unavailable', kept: 0, capacity: 0, seen: 0 },
  ];
  const { call } = await serve(t, fixedSource([sampleFlow(), sampleFlow()], hosts));
  assert.deepEqual(await call('ServerStatus'), {
    ...{ num_flows: '6', max_flows: '16', seen_flows: '18', uptime_ns: '2000000000', version: 'weir 1.2.3' },
    ...{
      num_connected_nodes: { value: 2 },
      num_unavailable_nodes: { value: 1 },
      unavailable_nodes: ['three'],
    },
  });
  const { nodes } = (await call('GetNodes')) as { nodes: Record<string, string>[] };
  assert.deepEqual(
    nodes.map(({ name, state, num_flows }) => `${name} ${state} ${num_flows}`),
    ['one NODE_CONNECTED 3', 'two NODE_CONNECTED 3', 'three NODE_UNAVAILABLE 0'],
  );
  assert.deepEqual(await call('GetNamespaces'), {
    namespaces: [{ namespace: 'default' }, { namespace: 'shop' }],
  });
});

test('a filter that weir does not have is refused', async (t) => {
  const { flows } = await serve(t, fixedSource([sampleFlow()]));
  const field99InWhitelist = Buffer.from([0x32, 4, 0x9a, 0x06, 1, 0x78]);
  for (const [request, details] of [
    [{ whitelist: [{ uuid: [Buffer.from('x')] }] }, /cannot filter by uuid/],
    [{ whitelist: [{ interface: [{ index: 3 }] }] }, /needs a name/],
    [field99InWhitelist, /does not know/],
  ] as const)
    await assert.rejects(flows(request).toArray(), { code: status.INVALID_ARGUMENT, details });
});

test('a client that does not read stops the reading of flows, and cancelling ends it', async (t) => {
  const ended = new EventTarget();
  let produced = 0;
  async function* observe(): AsyncGenerator<api.Flow[]> {
    try {
      while (++produced < 20_000) yield [sampleFlow()];
    } finally {
      ended.dispatchEvent(new Event('end'));
    }
  }
  const { flows, call } = await serve(t, { ...fixedSource(), observe });
  const stream = flows({ follow: true }).on('error', () => {});
  await once(stream, 'readable');
  for (let round = 0; round < 20; round++) await call('ServerStatus');
  assert.ok(produced < 5000, `${produced} flows were read`);
  stream.cancel();
  await once(ended, 'end');
  assert.ok(produced < 5000, `${produced} flows were read`);
});
