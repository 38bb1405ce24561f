import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { Environment } from '../../../base/feature/index.ts';
import { openClusterSync } from './sync.ts';

test('a task that waits for a lost etcd does not keep the others running when the agent stops', async () => {
  const running = new Set<string>();
  const start = ({ name }: { name: string }) => {
    running.add(name);
    const stop = (): Promise<void> => {
      running.delete(name);
      return new Promise(() => {});
    };
    return { wake: () => {}, stop };
  };
  const store = { get: async () => undefined, list: async () => [], watch: () => ({ close: () => {} }) };
  const event = { add: () => () => {} };
  const parts = sketchOf<Environment & Parameters<typeof openClusterSync>[1]>({
    ...{ config: { nodeName: 'host1' }, log: silentLog, supervisor: { start }, store, docker: {} },
    hosts: { health: { onChange: event } },
    cluster: {
      store,
      claims: {},
      nodes: { open: () => {} },
      confirmations: { onReport: event, report: () => {} },
    },
    containers: { beforeStart: [] },
    managed: {},
    datapath: { endpoints: {}, uplinks: {} },
    networks: {
      onChange: event,
      onRequest: event,
      onSpanRequest: event,
      onCopyCheck: event,
      onClusterCheck: event,
      onSliceRequest: event,
      onFull: event,
    },
    policy: { onChange: event },
    services: { onChange: event },
  });
  const sync = openClusterSync(parts, parts);
  await sync.serve!();
  assert.ok(running.has('update the routes to other hosts'));
  void sync.close!();
  await new Promise(setImmediate);
  assert.deepEqual([...running], []);
});
