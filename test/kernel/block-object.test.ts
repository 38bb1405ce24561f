/** Which pinned maps the programs for block lists keep. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { BpfMap, pinObject } from '../../base/kernel/index.ts';
import { BlockObject } from '../../bpf/index.ts';
import { leakCheck } from './descriptors.ts';
import { scratchBpffs } from './scratch.ts';

test('block lists keep their entries and room through a restart, unless room or layout change', () => {
  using _ = leakCheck();
  using bpffs = scratchBpffs();
  const folder = join(bpffs.path, 'maps');
  /** Returns the room, and the numbers of addresses and exemptions that it finds. Then it adds one of each. */
  const start = (room?: number): number[] => {
    const object = new BlockObject(folder, undefined, room);
    const { address, exempt } = object.maps;
    const found = [address.maxEntries, ...[address, exempt].map((map) => [...map.keys()].length)];
    for (const map of [address, exempt]) map.update(Buffer.alloc(map.keySize), Buffer.alloc(map.valueSize));
    object.close();
    return found;
  };
  assert.deepEqual(start(100), [100, 0, 0]);
  assert.deepEqual(start(), [100, 1, 1]);
  assert.deepEqual(start(200), [200, 0, 1]);
  assert.throws(() => start(0), { code: 'KERNEL_REFUSED' });
  assert.deepEqual(start(200), [200, 0, 1]);

  const other = BpfMap.openPinned(join(folder, 'weir_block_address'))!;
  rmSync(join(folder, 'weir_block_prefix'));
  pinObject(other.fd, join(folder, 'weir_block_prefix'));
  other.close();
  assert.deepEqual(start(300), [300, 0, 0]);
});

test('the XDP program is loaded once, and closed with the others', () => {
  using _ = leakCheck();
  using bpffs = scratchBpffs();
  const object = new BlockObject(join(bpffs.path, 'maps'));
  const programs = (['xdp', 'xdp', 'tc'] as const).map((name) => object.program(name));
  object.close();
  assert.equal(new Set(programs).size, 2);
});

test('loading on a worker thread replaces maps of another layout too, and reports other failures', async () => {
  using bpffs = scratchBpffs();
  const folder = join(bpffs.path, 'maps');
  const former = await BlockObject.loadAsync(folder, undefined, 100);
  rmSync(join(folder, 'weir_block_prefix'));
  pinObject(former.maps.address.fd, join(folder, 'weir_block_prefix'));
  const { keySize } = former.maps.prefix;
  former.close();
  const object = await BlockObject.loadAsync(folder, undefined, 200);
  const found = [object.maps.address.maxEntries, object.maps.prefix.keySize];
  object.close();
  assert.deepEqual(found, [200, keySize]);
  await assert.rejects(BlockObject.loadAsync(folder, undefined, 0), { code: 'KERNEL_REFUSED' });
});
