import assert from 'node:assert/strict';
import test from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { ConnectionLog } from '../connections.ts';
import type { FlowRecorder } from '../flows/recorder.ts';
import { named } from '../history/history.test-support.ts';
import { sampleEvent, sampleNames, sampleRequest } from '../sample.test-support.ts';
import { Monitor } from './monitor.ts';
import { readOnDemand } from './subsystem.ts';

test('a query has the DNS answers and connections that still waited in their ring buffers', () => {
  const connections = new ConnectionLog({
    describe: () => undefined,
    describeRequest: () => [],
    answerOf: () => 'accepted',
    now: () => 1,
  });
  const store = (port: number): void =>
    connections.store({
      ...named('job'),
      peer: 'a.example',
      direction: 'egress',
      protocol: 6,
      port,
      lastSeen: 1,
    });
  const [onBatch, onRemoving] = [new Listeners(), new Listeners<[readonly string[]]>()];
  onBatch.add(() => store(53));
  const sources = sketchOf<Parameters<typeof readOnDemand>[0]>({
    datapath: { onRemoving, overlay: { onRemoving } },
    monitor: { onBatch, onVerdictsNeeded: new Listeners() },
    connections,
  });
  readOnDemand(sources, () => store(443));
  assert.deepEqual(
    connections.since(0).map(({ port }) => port),
    [53, 443],
  );
});

test('the events that wait in the kernel are published before a batch of requests', () => {
  const order: string[] = [];
  const add = (event: object): void => void order.push('request' in event ? 'request' : 'packet');
  const monitor = new Monitor(sampleNames, sketchOf<FlowRecorder>({ add }));
  const onRemoving = new Listeners<[readonly string[]]>();
  const sources = sketchOf<Parameters<typeof readOnDemand>[0]>({
    datapath: { onRemoving, overlay: { onRemoving } },
    monitor,
    connections: { onQuery: new Listeners() },
  });
  readOnDemand(sources, () => monitor.publish(sampleEvent()));
  for (const request of [sampleRequest(), sampleRequest()]) monitor.publish(request);
  assert.deepEqual(order, ['packet', 'request', 'request']);
});
