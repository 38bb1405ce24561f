import assert from 'node:assert/strict';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { FIRST_PORT, SLOTS } from './engine.ts';
import { findDatapathFaults, type UsedProxy, withoutListeners } from './faults.ts';
import { idleProcess } from '../../base/process/process.test-support.ts';
import type { SlotDatapath } from './slot-map.ts';

const redirect = { path: 'namespace', faults: () => [] };
const key = { egress: 1, ingress: 0, egressAudited: 0, ingressAudited: 0 };

function kafkaProxy(folder: string, hasFailed: boolean): UsedProxy {
  const assigned = [{ key, slot: { number: SLOTS.kafka.first, kind: 'kafka' as const } }];
  return { name: 'it', folder, problem: undefined, kinds: ['kafka'], assigned, hasFailed };
}

test('a proxy is neither blamed nor killed if the kernel cannot list the listeners', (context) => {
  const folder = temporaryFolder();
  idleProcess(context, folder);
  const proxies = [kafkaProxy(folder, false)];
  const datapath = sketchOf<SlotDatapath>({ object: { maps: { slot: { get: () => SLOTS.kafka.first } } } });
  assert.deepEqual(
    [
      withoutListeners(redirect, proxies, () => undefined),
      findDatapathFaults({ datapath, redirect }, proxies, () => undefined),
    ],
    [[], []],
  );
});

test("after a failed update, the listeners of the other proxy do not count as a proxy's own", (context) => {
  const folder = temporaryFolder();
  const { record } = idleProcess(context, folder);
  const withListener = (slot: number) =>
    withoutListeners(redirect, [kafkaProxy(folder, true)], () => new Set([FIRST_PORT + slot]));
  assert.deepEqual([withListener(SLOTS.http.first), withListener(SLOTS.kafka.first + 1)], [[record], []]);
});

test('no listeners are read without a namespace, or for a proxy without slots', () => {
  const portsIn = (): never => assert.fail('the listeners were read');
  const proxy = kafkaProxy('', false);
  assert.deepEqual(withoutListeners({ path: undefined }, [proxy], portsIn), []);
  assert.deepEqual(withoutListeners(redirect, [{ ...proxy, assigned: [] }], portsIn), []);
});
