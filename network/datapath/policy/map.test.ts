import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog, Supervisor, type Task, type TaskOptions } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { ConnectionKind, EMPTY_CONFIG, PolicyVerdict } from '../../../bpf/index.ts';
import type { PolicyKey } from '../../../bpf/index.ts';
import { CONNECTIONS, type PolicyEntry } from '../../../policy/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';
import { PolicyMap } from './map.ts';

const CONFIG = { ...EMPTY_CONFIG, uplink: 3, natLow: 61000, natHigh: 65535 };

function entry(peer: number, port = 0, change: Partial<PolicyEntry> = {}): PolicyEntry {
  const protocol = port === 0 ? 0 : 6;
  const portBits = port === 0 ? 0 : 16;
  return { direction: 'ingress', peer, protocol, port, portBits, verdict: 'allow', rule: 1, ...change };
}

function entriesOf(count: number): PolicyEntry[] {
  return Array.from({ length: count }, (_, index) => entry(300, index + 1));
}

function present(fake: FakeMaps, generation?: number): string[] {
  return [...fake.maps.policy.entries()]
    .filter(([key]) => generation === undefined || key.generation === generation)
    .map(([key]) => `${key.generation}: ${key.subject} ${key.peer} ${key.port}`)
    .toSorted();
}

function setUp(generation = 0): { fake: FakeMaps; map: PolicyMap } {
  const fake = fakeMaps();
  fake.maps.config.set(0, { ...CONFIG, generation });
  return { fake, map: new PolicyMap(fake.maps, new Supervisor(silentLog)) };
}

function key(generation: number, subject: number, peer: number): PolicyKey {
  return { prefixLength: 104, generation, subject, peer, direction: 1, protocol: 0, port: 0 };
}
const VALUE = { verdict: 1, scope: 0, authentication: 0, rule: 1 };

test('the bits of connections are the same in the policy and in the datapath', () => {
  const kind = ConnectionKind;
  assert.deepEqual(CONNECTIONS, {
    all: kind.CONNECTION_FAR | kind.CONNECTION_NEAR | CONNECTIONS.published,
    published: kind.CONNECTION_PUBLISHED_FAR | kind.CONNECTION_PUBLISHED_NEAR,
    near: kind.CONNECTION_NEAR | kind.CONNECTION_PUBLISHED_NEAR,
    far: kind.CONNECTION_FAR | kind.CONNECTION_PUBLISHED_FAR,
  });
});

test('writes all entries before changing the generation, and keeps the other configuration', () => {
  const { fake, map } = setUp();
  map.replace(new Map([[256, [entry(300)]]]));
  let atFlip: string[] = [];
  fake.raw('weir_config').onWrite = () => (atFlip = present(fake));
  map.replace(
    new Map([
      [256, [entry(301), entry(302, 80)]],
      [257, [entry(301)]],
    ]),
  );
  assert.deepEqual(atFlip, ['1: 256 300 0', '2: 256 301 0', '2: 256 302 80', '2: 257 301 0']);
  assert.deepEqual(fake.maps.config.get(0), { ...CONFIG, generation: 2 });
  assert.equal(map.generation, 2);
  assert.equal(map.size, 3);
});

test('deletes the previous generation after a delay', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { fake, map } = setUp();
  map.replace(new Map([[256, entriesOf(3000)]]));
  map.replace(new Map([[256, [entry(301)]]]));
  assert.equal(present(fake, 1).length, 3000);
  context.mock.timers.tick(20);
  assert.equal(present(fake, 1).length, 952, 'a large one is deleted in batches');
  await new Promise(setImmediate);
  context.mock.timers.tick(20);
  assert.deepEqual(present(fake), ['2: 256 301 0']);
  map.close();
});

test('a new policy does not wait until the previous generation is deleted', () => {
  const { fake, map } = setUp();
  for (let peer = 300; peer < 305; peer++) map.replace(new Map([[256, [entry(peer)]]]));
  assert.deepEqual(present(fake), ['4: 256 303 0', '5: 256 304 0']);
  map.close();
});

test('the policy of an earlier process is in force until the first update, then deleted', () => {
  const { fake, map } = setUp(7);
  fake.maps.policy.set(key(7, 256, 300), VALUE);
  fake.maps.policy.set(key(6, 256, 300), VALUE);
  assert.equal(map.generation, 7);
  map.replace(new Map([[256, [entry(301)]]]));
  assert.deepEqual(present(fake), ['8: 256 301 0']);
});

test('entries of an interrupted import never take effect', () => {
  const { fake, map } = setUp(7);
  fake.maps.policy.set(key(8, 256, 666), VALUE);
  let atFlip: string[] = [];
  fake.raw('weir_config').onWrite = () => (atFlip = present(fake, 8));
  map.replace(new Map([[256, [entry(301)]]]));
  assert.deepEqual(atFlip, ['8: 256 301 0']);
});

test('a failed write leaves the old policy in force and no entry of the new one', () => {
  const { fake, map } = setUp();
  map.replace(new Map([[256, [entry(300)]]]));
  fake.raw('weir_policy').onWrite = (what, count) => {
    if (what === 'set' && count > 1) throw new Error('no memory');
  };
  assert.throws(() => map.replace(new Map([[256, entriesOf(5)]])), /no memory/);
  assert.deepEqual(present(fake), ['1: 256 300 0']);
  assert.equal(fake.maps.config.get(0)?.generation, 1);
  fake.raw('weir_policy').onWrite = () => {};
  map.add(256, [entry(301)]);
  assert.deepEqual(present(fake), ['1: 256 300 0', '1: 256 301 0']);
});

test('rejects a policy without space beside the current one before writing anything', () => {
  const { fake, map } = setUp();
  fake.raw('weir_policy').maxEntries = 20;
  map.replace(new Map([[256, entriesOf(10)]]));
  fake.raw('weir_policy').onWrite = () => assert.fail('written');
  assert.throws(() => map.replace(new Map([[256, entriesOf(11)]])), {
    code: 'POLICY_TOO_LARGE',
    message: /11 map entries.*space for 10/,
  });
  assert.throws(() => map.add(257, [entry(300)]), { code: 'POLICY_TOO_LARGE' });
  assert.equal(map.size, 10);
  fake.raw('weir_policy').onWrite = () => {};
  map.replace(new Map([[256, entriesOf(10)]]));
  assert.equal(present(fake, 2).length, 10);
  map.close();
});

test('adding ignores entries for existing peers', () => {
  const { fake, map } = setUp();
  map.replace(new Map([[256, [entry(300, 80)]]]));
  map.add(256, [entry(300, 81), entry(301, 80), entry(301, 81)]);
  assert.deepEqual(present(fake), ['1: 256 300 80', '1: 256 301 80', '1: 256 301 81']);
  assert.equal(map.size, 3);
});

test('a failed addition adds nothing', () => {
  const { fake, map } = setUp();
  map.replace(new Map([[256, [entry(300)]]]));
  fake.raw('weir_policy').maxEntries = 7;
  Object.defineProperty(map, 'capacity', { value: 100 });
  assert.throws(
    () =>
      map.add(
        256,
        entriesOf(9).map((item) => ({ ...item, peer: 301 })),
      ),
    /full/,
  );
  assert.deepEqual(present(fake), ['1: 256 300 0']);
  assert.equal(map.size, 1);
});

test('removes identities as subjects and as peers', () => {
  const { fake, map } = setUp();
  map.replace(
    new Map([
      [256, [entry(257), entry(300)]],
      [257, [entry(256), entry(300)]],
      [258, [entry(257, 80), entry(256), entry(300)]],
    ]),
  );
  map.remove([257, 300]);
  assert.deepEqual(present(fake), ['1: 258 256 0']);
  assert.equal(map.size, 1);
  assert.equal(map.hasSubject(257), false);
  map.add(258, [entry(257, 443)]);
  assert.deepEqual(present(fake), ['1: 258 256 0', '1: 258 257 443']);
});

test('the prefix length covers protocol and port only if the entry has them', () => {
  const { fake, map } = setUp();
  const egress = { direction: 'egress', verdict: 'deny', rule: 9 } as const;
  const range = { protocol: 17, port: 8080, portBits: 12, ...egress };
  map.replace(new Map([[256, [entry(0), entry(0, 0, { protocol: 6, portBits: 0 }), entry(0, 0, range)]]]));
  const found = [...fake.maps.policy.entries()].map(
    ([{ prefixLength, direction, protocol, port }, value]) => ({
      ...{ prefixLength, direction, protocol, port },
      ...value,
    }),
  );
  assert.deepEqual(found, [
    {
      prefixLength: 104,
      direction: 1,
      protocol: 0,
      port: 0,
      verdict: 1,
      scope: 0,
      authentication: 0,
      rule: 1,
    },
    {
      prefixLength: 112,
      direction: 1,
      protocol: 6,
      port: 0,
      verdict: 1,
      scope: 1,
      authentication: 0,
      rule: 1,
    },
    {
      prefixLength: 124,
      direction: 2,
      protocol: 17,
      port: 8080,
      verdict: 2,
      scope: 2,
      authentication: 0,
      rule: 9,
    },
  ]);
});

test('close stops the deletion of old entries', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { fake, map } = setUp();
  map.replace(new Map([[256, [entry(300)]]]));
  map.replace(new Map([[256, [entry(301)]]]));
  map.close();
  context.mock.timers.tick(1000);
  assert.equal(present(fake).length, 2);
});

test('an allow for some connections is written with the kinds that it applies to', () => {
  const { fake, map } = setUp();
  const { published, near } = CONNECTIONS;
  map.add(256, [entry(300), entry(301, 0, { only: published }), entry(302, 0, { only: near })]);
  assert.deepEqual(
    Array.from(fake.maps.policy.entries(), ([, { verdict }]) => verdict),
    [PolicyVerdict.VERDICT_ALLOW, PolicyVerdict.VERDICT_PUBLISHED, PolicyVerdict.VERDICT_SOME | near],
  );
});

test('a kept subject has its present entries in each new generation, also after additions and removals', () => {
  const { fake, map } = setUp();
  const keep = (): string[] => {
    map.replace(new Map(), undefined, 0, new Set([256]));
    return present(fake, map.generation);
  };
  map.replace(new Map([256, 257].map((subject) => [subject, [entry(300)]])));
  assert.deepEqual(keep(), ['2: 256 300 0']);
  map.add(256, [entry(301)]);
  assert.deepEqual(keep(), ['3: 256 300 0', '3: 256 301 0']);
  map.remove([300]);
  assert.deepEqual([keep(), map.size], [['4: 256 301 0'], 1]);
  map.close();
});

test('only the first policy of a process lists the keys of the map', (context) => {
  const { fake, map } = setUp();
  map.replace(new Map([[256, [entry(300)]]]));
  const keys = context.mock.method(fake.maps.policy.map, 'keys');
  map.replace(new Map([[256, [entry(301)]]]));
  map.close();
  assert.equal(keys.mock.callCount(), 0);
});

test('the task that deletes a generation ends with its work, or with the map', async () => {
  const [fake, tasks] = [fakeMaps(), new Set<TaskOptions>()];
  const start = (task: TaskOptions): Task => {
    tasks.add(task);
    return { wake: () => {}, stop: async () => void tasks.delete(task) };
  };
  const map = new PolicyMap(fake.maps, sketchOf<Supervisor>({ start }));
  const replace = (peer: number): void => map.replace(new Map([[256, [entry(peer)]]]));
  for (const peer of [300, 301]) replace(peer);
  for (const each of tasks) await each.run(new AbortController().signal, () => {});
  assert.deepEqual([present(fake), tasks.size], [['2: 256 301 0'], 0]);
  assert.equal(fake.maps.config.get(0), undefined);
  replace(302);
  const [task] = tasks;
  map.close();
  await task?.run(new AbortController().signal, () => {});
  assert.deepEqual([present(fake).length, tasks.size], [2, 0]);
});
