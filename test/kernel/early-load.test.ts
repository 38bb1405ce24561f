import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { loadEarly } from '../../bpf/index.ts';
import { scratchBpffs } from './scratch.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';

await enterEmptyNamespace();
const bpffs = scratchBpffs();
after(() => bpffs[Symbol.dispose]());

test('loads the programs early only if they were loaded before and are not in use', async () => {
  const early = (): ReturnType<typeof loadEarly> => loadEarly({ bpffs: bpffs.path });
  assert.equal(await early(), undefined, 'first start');
  const first = rig.openDatapath(bpffs.path);
  assert.equal(await early(), undefined, 'in use');
  await first.close();
  const loaded = await early();
  assert.ok(loaded?.object);
  assert.throws(() => rig.openDatapath(bpffs.path), { code: 'DATAPATH_IN_USE' });
  const second = rig.openDatapath(bpffs.path, { early: loaded });
  assert.equal(second.object.isMigrating, false);
  await second.close();
  await rig.openDatapath(bpffs.path).close();
});

test('a start that cannot load its maps does not block the next one', async () => {
  assert.throws(() => rig.openDatapath(bpffs.path, { mapSizes: { weir_ipcache: 0 } }));
  await rig.openDatapath(bpffs.path).close();
});
