/** The agent undoes what other programs do to its maps, pins and links. */
import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { BpfMap, detachLink, MAP_FLAG, MAP_TYPE, MapCopy, openPinnedLink } from '../../base/kernel/index.ts';
import { MapComparison } from '../../network/datapath/index.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { scratchBpffs, uniqueName } from './scratch.ts';

await enterEmptyNamespace();
// the programs for sockets are attached only if a probe reaches the loopback device
execSync('ip link set lo up');

const contentOf = (map: BpfMap): string[] =>
  Array.from(map.entries(), ({ key, value }) => `${key.toString('hex')} ${value.toString('hex')}`).toSorted();

async function start(context: TestContext) {
  const bpffs = scratchBpffs();
  const datapath = await rig.startDatapath(bpffs.path);
  context.after(async () => {
    await datapath.close();
    bpffs[Symbol.dispose]();
  });
  return { datapath, pins: join(bpffs.path, 'weir') };
}

test('a deleted, changed or added entry is repaired, and open connections are decided again', async (context) => {
  const { datapath, pins } = await start(context);
  let decisions = 0;
  const comparison = new MapComparison(() => decisions++);
  const differences = () => comparison.differences(new AbortController().signal);
  comparison.start(datapath.object.maps);
  await rig.populate(datapath, 2);
  datapath.enforcement.apply(rig.RULES);
  await datapath.removeEndpoint('endpoint-2');
  assert.deepEqual(await differences(), [], "the agent's own writes");
  // this ends the deletion of the former policy, which would change the map meanwhile
  datapath.policyMap.close();
  for (const name of ['weir_policy', 'weir_ipcache', 'weir_endpoint']) {
    const map = BpfMap.openPinned(join(pins, 'maps', name))!;
    context.after(() => map.close());
    // a trie lists a long prefix first
    const { key, value } = [...map.entries()][0]!;
    const foreign = Buffer.from(key);
    foreign[4]! ^= 0x80;
    const keys = [key, foreign].map((each) => each.toString('hex'));
    const entries = (): string[] => contentOf(map).filter((entry) => keys.includes(entry.split(' ')[0]!));
    const expected = entries();
    for (const change of [
      () => map.delete(key),
      () => map.update(key, Buffer.alloc(value.length, 1)),
      () => map.update(foreign, value),
    ]) {
      const before = decisions;
      change();
      assert.deepEqual(await differences(), [
        `another program has changed the map ${name}: restart the agent`,
      ]);
      comparison.repair();
      assert.deepEqual([entries(), await differences(), decisions], [expected, [], before + 1]);
    }
  }
});

test('a copy follows a batch that fails, and takes keys of a trie that differ after their prefix for one', async (context) => {
  const shape = {
    type: MAP_TYPE.lpmTrie,
    flags: MAP_FLAG.noPrealloc,
    keySize: 8,
    valueSize: 1,
    maxEntries: 2,
  };
  const map = BpfMap.create({ ...shape, name: uniqueName() });
  context.after(() => map.close());
  const keyOf = (bits: number, ...address: number[]): Buffer => Buffer.of(bits, 0, 0, 0, ...address);
  const copy = new MapCopy(map);
  map.update(keyOf(12, 10, 0x1f, 2, 3), Buffer.of(1));
  assert.equal(await copy.differs(), false);
  map.delete(keyOf(12, 10, 0x10, 0, 0));
  assert.equal(await copy.differs(), false, 'a repair would bring the entry back');
  const keys = Buffer.concat([1, 2, 3].map((first) => keyOf(8, first, 0, 0, 0)));
  assert.throws(() => map.updateBatch(keys, Buffer.of(1, 2, 3), 3), /ENOSPC/);
  assert.deepEqual([map.count(), await copy.differs()], [2, false]);
});

test('deleted pins and a detached program for sockets are repaired', async (context) => {
  const { datapath, pins } = await start(context);
  if (datapath.socketsRefused !== undefined)
    return context.skip('the kernel refuses the programs for sockets');
  for (const [change, fault] of [
    [() => rmSync(join(pins, 'maps'), { recursive: true }), /maps are no longer pinned/],
    [() => rmSync(join(pins, 'sockets', 'connect4')), /a program for sockets is not attached/],
    [
      () => detachLink(openPinnedLink(join(pins, 'sockets', 'connect6'))!),
      /a program for sockets is not attached/,
    ],
    [() => rmSync(pins, { recursive: true }), /maps are no longer pinned/],
  ] as const) {
    await change();
    assert.match(datapath.repairs.differences().join(), fault);
    await rig.until('the pins are back', () => datapath.repairs.differences().length === 0);
    assert.equal(datapath.socketsRefused, undefined);
  }
  const pinned = BpfMap.openPinned(join(pins, 'maps', 'weir_config'))!;
  context.after(() => pinned.close());
  assert.deepEqual(contentOf(pinned), contentOf(datapath.object.maps.config.map));
});

test('a copy has a large batch although its writer reuses the buffers, and deletes an entry at once', async (context) => {
  const map = BpfMap.create({
    name: uniqueName(),
    type: MAP_TYPE.hash,
    keySize: 4,
    valueSize: 4,
    maxEntries: 300,
  });
  context.after(() => map.close());
  const copy = new MapCopy(map);
  const numbers = Buffer.from(Uint32Array.from({ length: 300 }, (_, at) => at).buffer);
  map.updateBatch(numbers, numbers, 300);
  map.delete(numbers.fill(0).subarray(0, 4));
  assert.equal(await copy.differs(), false);
});
