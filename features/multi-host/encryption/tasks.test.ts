/** When the tasks of the encryption run, with stand-ins for the devices. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { Listeners, monotonicClock, silentLog, type TaskOptions } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { Devices, Encryption, type EncryptionOptions, removeEncryption } from './encryption.ts';
import { OFF, type Setting } from './setting.ts';

const STARTING: Setting = { phase: 'starting', step: 1, generations: [1] };

function mockNetlink({ mock }: TestContext, steps: string[]) {
  const links = new Map<string, { index: number; kind: string }>();
  const netlink = { link: (name: string) => links.get(name), close: () => void steps.push('close netlink') };
  mock.method(Netlink, 'open', () => netlink);
  return links;
}

function openEncryption(context: TestContext) {
  const [steps, tasks] = [[] as string[], [] as TaskOptions[]];
  const folder = temporaryFolder();
  const links = mockNetlink(context, steps);
  const world = { now: 0 };
  context.mock.method(monotonicClock, 'now', () => world.now);
  const setUp = context.mock.method(Devices.prototype, 'setUp', async () => {});
  context.mock.method(Devices.prototype, 'deleteOthers', async () => {});
  const start = (task: TaskOptions) => {
    const name = tasks.push(task) === 1 ? 'apply' : 'advance';
    return { wake: () => void steps.push(`wake ${name}`), stop: async () => void steps.push(`stop ${name}`) };
  };
  const options = sketchOf<EncryptionOptions>({
    ...{ folder, log: silentLog, isDown: () => false, supervisor: { start }, store: memoryStore() },
    cluster: { store: { ...memoryStore(), watch: () => ({ close: () => void steps.push('close watch') }) } },
    datapath: {
      ...{ onLinkChange: new Listeners(), updateNetworks: () => {} },
      hosts: { onChange: new Listeners(), encrypt: () => {}, facts: new Map() as never, keys: [] },
    },
  });
  const encryption = new Encryption(options);
  encryption.serve();
  const run = (at: 0 | 1, setting: Setting | undefined) => {
    encryption.setting.current = setting;
    return tasks[at]!.run(new AbortController().signal, () => {});
  };
  return { encryption, datapath: options.datapath, world, links, steps, setUp, run };
}

test('the devices are checked seldom while encryption is off, and soon while a handshake is expected or after an error', async (context) => {
  const { datapath, world, setUp, run } = openEncryption(context);
  assert.deepEqual(
    [await run(0, undefined), await run(0, OFF), await run(0, STARTING)],
    [5_000, 60_000, 5_000],
  );
  Object.assign(datapath.hosts, { facts: new Map([['two', {}]]) });
  assert.equal(await run(0, STARTING), 200);
  world.now = 7_000;
  assert.equal(await run(0, STARTING), 5_000);
  setUp.mock.mockImplementation(() => Promise.reject(new Error('wg is not installed')));
  assert.equal(await run(0, STARTING), 1_000);
});

test("a host publishes whether its WireGuard is the kernel's, and nothing about it without a device", async (context) => {
  const { datapath, links, run } = openEncryption(context);
  const publishedWith = async (setting: Setting): Promise<unknown> => {
    await run(0, setting);
    const { keys: _, completed: __, ...rest } = datapath.hosts.ownEncryption!;
    return rest;
  };
  assert.deepEqual(await publishedWith(STARTING), {});
  links.set('weir-wg1', { index: 7, kind: 'wireguard' });
  assert.deepEqual(await publishedWith(STARTING), { implementation: 'kernel' });
  links.set('weir-wg1', { index: 7, kind: 'tun' });
  assert.deepEqual(
    [await publishedWith(STARTING), await publishedWith(OFF)],
    [{ implementation: 'wireguard-go' }, {}],
  );
});

test('the shared store is asked for the next phase only when all known hosts have completed one that has a successor', async (context) => {
  const { encryption, datapath, run } = openEncryption(context);
  const advance = context.mock.method(encryption.setting, 'advance', async () => {});
  const advancesWith = async (setting: Setting | undefined, ofOther: number): Promise<number> => {
    const facts = new Map([['two', { encryption: { completed: ofOther } }]]);
    Object.assign(datapath.hosts, { facts, ownEncryption: { completed: 1 } });
    await run(1, setting);
    return advance.mock.callCount();
  };
  assert.equal(await advancesWith(undefined, 1), 0);
  assert.equal(await advancesWith({ ...STARTING, phase: 'on' }, 1), 0);
  assert.deepEqual([await advancesWith(STARTING, 0), await advancesWith(STARTING, 1)], [0, 1]);
});

test('a change of the setting, the hosts or the links wakes the tasks, and the end releases all', async (context) => {
  const { encryption, datapath, steps } = openEncryption(context);
  for (const event of [encryption.setting.onChange, datapath.onLinkChange, datapath.hosts.onChange])
    event.emit();
  assert.deepEqual(steps.splice(0), ['wake apply', 'wake apply', 'wake apply', 'wake advance']);
  await encryption.close();
  assert.deepEqual(steps, ['close watch', 'stop apply', 'stop advance', 'close netlink']);
});

test('a removal without devices forgets no program, and closes its socket', async (context) => {
  const steps: string[] = [];
  mockNetlink(context, steps);
  const folder = temporaryFolder();
  const object = { forget: (name: string) => void steps.push(`forget ${name}`) };
  await removeEncryption(sketchOf<EncryptionOptions['datapath']>({ object }), folder);
  assert.deepEqual(steps, ['close netlink']);
});
