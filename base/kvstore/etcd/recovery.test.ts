import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Recovery } from './recovery.ts';

/** Returns a recovery whose probes fail until `isUp`. `pass` lets the time for exactly one probe pass. */
function setUp(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const etcd = { isUp: false, probes: 0 };
  const recovery = new Recovery(async () => {
    etcd.probes++;
    if (!etcd.isUp) throw new Error('no answer');
  });
  const pass = async (): Promise<void> => {
    t.mock.timers.tick(400);
    await new Promise(setImmediate);
  };
  return { etcd, recovery, pass };
}

test('after failures, one probe at a time is sent, and requests continue as soon as it is answered', async (t) => {
  const { etcd, recovery, pass } = setUp(t);
  await recovery.wait(60_000);
  recovery.start(new Error('first'));
  recovery.start(new Error('second'));
  let isReleased = false;
  void recovery.wait(60_000).then(() => (isReleased = true));
  await pass();
  assert.deepEqual([etcd.probes, recovery.isWaiting, isReleased], [1, true, false]);
  etcd.isUp = true;
  await pass();
  await pass();
  assert.deepEqual([etcd.probes, recovery.isWaiting, isReleased], [2, false, true]);
});

test('a request that waits in vain fails with the reason of the last failure', async (t) => {
  const { recovery } = setUp(t);
  recovery.start(new Error('first'));
  recovery.start(new Error('second'));
  await assert.rejects(recovery.wait(0), /second/);
});

test('no probe is sent after close, whether the failure comes before or after it', async (t) => {
  const { etcd, recovery, pass } = setUp(t);
  recovery.start(new Error('before'));
  recovery.close();
  const late = new Recovery(async () => etcd.probes++);
  late.close();
  late.start(new Error('after'));
  await pass();
  assert.equal(etcd.probes, 0);
});
