/**
 * Today's code opens the state of `weir protect`. The host of 0.5.0 (e5ac9604) has enforced the project shop on a
 * bridge, denied a connection of db, cut rogue, and blocked ads.example. Its page's password was made for this sample.
 *
 * The host of 0.6.0 (82b0646f) has enforced shop, has blog in its trial and wiki learning with `--auto`, has an urgent
 * entry of db, and keeps the list ads current from a URL. rules.yaml is its `--export rules`. Never edit the files.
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
import { LookedUp } from '../../features/suggest/looked-up.ts';
import { LookupFile } from '../../features/suggest/lookup-file.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { call, Place } from '../kernel/place.ts';
import { CHECKOUT, WEIR } from '../lab/host.ts';
import { run } from '../lab/run.ts';

await enterEmptyNamespace();
const [copy, later] = [temporaryFolder(), temporaryFolder()];
cpSync(join(CHECKOUT, 'test/formats/e5ac9604'), copy, { recursive: true });
cpSync(join(CHECKOUT, 'test/formats/82b0646f'), later, { recursive: true });

/** Starts the agent on a sample. Returns a function that reads a path of its API. */
async function startOn(place: Place, sample: string): Promise<(path: string) => Promise<string>> {
  const state = join(place.folder, 'state');
  cpSync(sample, state, { recursive: true });
  renameSync(join(state, 'store'), join(state, 'store.json'));
  renameSync(join(state, 'store.journal'), join(state, 'store.json.journal'));
  assert.equal((await place.start()).isReady, true);
  return async (path) => JSON.stringify(await call(place.api, path));
}

/** Ends the agent, and the process that holds the gate's table, which would outlive it. */
async function end(place: Place): Promise<void> {
  await place.end();
  new Gate(place.bpffs.path).remove();
}

test('the agent keeps the protection, cuts, revisions and blocked domains of 0.5.0', async () => {
  await using place = new Place();
  const text = await startOn(place, copy);
  assert.match(await text('/v1/protection'), /"enforced"[^]*db@shop:80\/tcp/);
  assert.match(await text('/v1/policy'), /weir:cut=rogue/);
  assert.match(await text('/v1/policy/history'), /protect\.enforce/);
  assert.match(await text('/v1/policy/history/2'), /weir:protect=shop/);
  assert.match(await text('/v1/block/check?address=ads.example'), /"manual"/);
  assert.equal((await call<api.Bridges>(place.api, '/v1/bridges')).on, true);
  await end(place);
});

test('the agent keeps the states and rules, their last uses, and the list from a URL of 0.6.0', async () => {
  await using place = new Place();
  const text = await startOn(place, later);
  const protection = await text('/v1/protection');
  for (const part of [/"blog"[^}]*"trial"/, /"shop"[^}]*"enforced"/, /"wiki"[^}]*345600/])
    assert.match(protection, part);
  assert.match(protection, /api\.example:80\/tcp[^}]*"lastUsed":"2027-01-09T/);
  assert.match(await text('/v1/block/lists'), /127\.0\.0\.1:8099/);
  for (const name of ['a.track.example', 'ad1.cdn.example'])
    assert.match(await text(`/v1/block/check?address=${name}`), /"ads"/);
  await end(place);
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

test('the open entries and waiting notifications of 0.5.0 and 0.6.0 are read', async () => {
  for (const [sample, wanted] of [
    [copy, /shop\/db/],
    [later, /"program":"curl"/],
  ] as const) {
    let restored: unknown;
    const entries = { restore: (all: unknown) => void (restored = all) };
    await new EntryFile(join(sample, 'review.json'), entries as never).load({ warn: assert.fail });
    assert.match(JSON.stringify(restored), wanted);
    assert.equal(await new Queue(join(sample, 'notifications.json')).load(), true);
  }
});

test('the lookups and the file of rules of 0.6.0 are read', async () => {
  const lookedUp = new LookedUp();
  await new LookupFile(join(later, 'lookups.json'), lookedUp).load({ warn: assert.fail });
  const ofDb = lookedUp.since(0).filter(({ text }) => text === 'new.example');
  assert.equal(ofDb.length, 1);
  await run([WEIR, 'protect', '--check', join(later, 'rules.yaml')]);
});
