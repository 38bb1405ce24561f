/**
 * Today's code opens the state of 0.5.0 (e5ac9604). Its host has enforced the project shop on a bridge, denied a
 * connection of db, cut the container rogue, and blocked ads.example. The page's password was made for this sample.
 * Never edit the files.
 */
// past the index: no entry exports the readers of this state
import assert from 'node:assert/strict';
import { cpSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { Gate } from '../../features/bridges/gate.ts';
import { Queue } from '../../features/notify/queue.ts';
import { Logins } from '../../features/page/logins.ts';
import { EntryFile } from '../../features/protect/review/entry-file.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { call, Place } from '../kernel/place.ts';
import { CHECKOUT } from '../lab/host.ts';

await enterEmptyNamespace();
const copy = temporaryFolder();
cpSync(join(CHECKOUT, 'test/formats/e5ac9604'), copy, { recursive: true });

test('the agent keeps the protection, cuts, revisions and blocked domains of 0.5.0', async () => {
  await using place = new Place();
  const state = join(place.folder, 'state');
  cpSync(copy, state, { recursive: true });
  renameSync(join(state, 'store'), join(state, 'store.json'));
  renameSync(join(state, 'store.journal'), join(state, 'store.json.journal'));
  assert.equal((await place.start()).isReady, true);
  const text = async (path: string): Promise<string> => JSON.stringify(await call(place.api, path));
  assert.match(await text('/v1/protection'), /"enforced"[^]*db@shop:80\/tcp/);
  assert.match(await text('/v1/policy'), /weir:cut=rogue/);
  assert.match(await text('/v1/policy/history'), /protect\.enforce/);
  assert.match(await text('/v1/policy/history/2'), /weir:protect=shop/);
  assert.match(await text('/v1/block/check?address=ads.example'), /"manual"/);
  assert.equal((await call<api.Bridges>(place.api, '/v1/bridges')).on, true);
  // The process that holds the gate's table would outlive the agent.
  await place.end();
  new Gate(place.bpffs.path).remove();
});

test("the page's password of 0.5.0 still logs in", async () => {
  const logins = new Logins({ file: join(copy, 'page-logins.json') });
  await logins.load();
  await logins.logIn('sample-password-1', '192.0.2.1');
  assert.deepEqual(
    logins.list().map(({ role }) => role),
    ['admin'],
  );
});

test('the open entries and waiting notifications of 0.5.0 are read', async () => {
  let restored: unknown;
  const entries = { restore: (all: unknown) => void (restored = all) };
  await new EntryFile(join(copy, 'review.json'), entries as never).load({ warn: assert.fail });
  assert.match(JSON.stringify(restored), /shop\/db/);
  assert.equal(await new Queue(join(copy, 'notifications.json')).load(), true);
});
