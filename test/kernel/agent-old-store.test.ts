/** The agent does not start with a store that has gone back in time, unless the operator accepts it. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { BpfMap } from '../../base/kernel/index.ts';
import { openMaps } from '../../bpf/index.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { call, Place } from './place.ts';

await enterEmptyNamespace();

const WEIR = fileURLToPath(new URL('../../../bin/weir', import.meta.url));
const RULES = [{ endpointSelector: { matchLabels: { role: 'db' } }, ingress: [{}] }];

test('each sign of an older store ends the start, and an accepted store gets the last rules', async () => {
  await using place = new Place();
  const [state, run] = [join(place.folder, 'state'), join(place.folder, 'run')];
  const marks = [state, run].map((folder) => join(folder, 'store.json.revision')) as [string, string];
  const settings = (): unknown =>
    openMaps({ map: (name) => BpfMap.openPinned(join(place.bpffs.path, 'weir/maps', name))! }).config.get(0);
  const status = (): string =>
    spawnSync(WEIR, ['status', '-H', `unix://${place.api}`], { encoding: 'utf8' }).stderr;

  const { agent, ended } = await place.start();
  await call(place.api, '/v1/policy', { files: [{ name: 'db.json', text: JSON.stringify(RULES) }] }, 'PUT');
  const imported = await call<api.Policy>(place.api, '/v1/policy');
  assert.equal(imported.rules.length, 1);
  agent.kill();
  await ended;
  const before = settings();
  truncateSync(join(state, 'store.json.journal'));

  for (const mark of marks) {
    assert.match(
      await place.refusal({}),
      new RegExp(`gone back in time: it has revision 0, but ${mark} has`),
    );
    rmSync(mark);
  }
  assert.match(await place.refusal({}), /its policy has revision 1, but the history of the policy has 2/);
  assert.deepEqual(settings(), before, 'the datapath is unchanged');

  const [, file = ''] = /gone back in time.*`sudo touch (\S+)`/.exec(status()) ?? assert.fail(status());
  writeFileSync(file, '');
  writeFileSync(marks[0], '99');
  assert.ok((await place.start()).isReady);
  assert.deepEqual(await call(place.api, '/v1/policy'), imported);
  assert.equal(existsSync(file), false, 'the acceptance holds for one start');
  await place.end();
  assert.doesNotMatch(status(), /back in time/);
});
