/** What the history stores and shares, and when. network/api/policy-history.test.ts has its commands. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { Listeners } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { ManualSupervisor, openSubsystem } from '../../subsystems/node.test-support.ts';
import { namesOf, rulesOf } from '../host.test-support.ts';
import type { PolicyRepository } from '../repository.ts';
import { MAX_REVISIONS, packRules } from './entry.ts';
import { HistoryFiles } from './files.ts';
import { PolicyHistory } from './history.ts';
import { publish, sharedEntries, sharedRules } from './shared.ts';
import { POLICY_HISTORY_FOLDER, policyHistorySubsystem } from './subsystem.ts';

const TIME = '2026-03-01T00:00:00Z';

/** A policy whose revisions the test sets. Each has one rule. */
class Revisions {
  readonly onChange = new Listeners();
  state = { revision: 1, rules: rulesOf('first') };
  isMadeHere = false;
  isCaughtUp = true;

  set(revision: number, name: string, from: 'here' | 'elsewhere' = 'here'): void {
    [this.state, this.isMadeHere] = [{ revision, rules: rulesOf(name) }, from === 'here'];
    this.onChange.emit();
  }
}

async function open(folder: string, cluster?: { name: string; store: Store }, policy = new Revisions()) {
  const history = new PolicyHistory({
    ...{ folder, cluster, host: 'one', rollback: { undone: undefined } },
    policy: sketchOf<PolicyRepository>(policy),
  });
  await history.load();
  /** Returns each revision with the name of its rule. */
  const contents = async (): Promise<string> => {
    const lines: string[] = [];
    for (const { revision } of (await history.list()).revisions)
      lines.push(`${revision} ${namesOf((await history.rulesOf(revision)) ?? [])}`);
    return lines.join(', ');
  };
  return { history, policy, contents };
}

function newCluster(name = 'c') {
  return { name, store: Object.assign(memoryStore(), { isConnected: true }) };
}

test('a request is attributed to the revision that it has made here, and listeners learn of each change', async () => {
  const { history, policy } = await open(temporaryFolder());
  const changes: boolean[] = [];
  history.onChange.add((isOwn) => void changes.push(isOwn));
  policy.set(2, 'a');
  policy.set(2, 'a', 'elsewhere');
  policy.set(3, 'b');
  policy.set(4, 'c', 'elsewhere');
  for (const revision of [2, 4]) history.attribute(revision, { event: 'policy.import' });
  const { revisions, isComplete } = await history.list();
  assert.deepEqual(
    revisions.map(({ origin }) => origin?.event),
    [undefined, 'policy.import', 'policy.change', undefined],
  );
  assert.deepEqual([changes, isComplete], [[true, true, false, true], true]);
});

test('an older store that is put back replaces the revisions from its own on, also on the disk', async () => {
  const folder = temporaryFolder();
  const { history, policy, contents } = await open(folder);
  for (const revision of [2, 3, 4]) policy.set(revision, 'new');
  await history.save();
  policy.set(3, 'old', 'elsewhere');
  assert.equal(await contents(), '1 first, 2 new, 3 old');
  assert.equal(existsSync(join(folder, '4.json.gz')), false);
});

test("a cluster's policy replaces the whole history of a host that joins, also if it has the same number", async () => {
  const policy = new Revisions();
  const { contents } = await open(temporaryFolder(), newCluster(), policy);
  policy.set(2, 'own');
  policy.set(2, 'shared', 'elsewhere');
  assert.equal(await contents(), '2 shared');
});

test("after a restart, the stored revisions count as the cluster's only if they were shared with this cluster", async () => {
  for (const [wasShared, name, expected] of [
    [true, 'c', '1 first, 2 a, 3 b'],
    [true, 'other', '3 b'],
    [false, 'c', '3 b'],
  ] as const) {
    const folder = temporaryFolder();
    const before = await open(folder, newCluster());
    if (wasShared) await before.history.share();
    before.policy.set(2, 'a');
    await before.history.save();
    const policy = Object.assign(new Revisions(), { isCaughtUp: false });
    policy.set(3, 'b', 'elsewhere');
    assert.equal(await (await open(folder, newCluster(name), policy)).contents(), expected);
  }
});

test('a revision that another host has published keeps its origin and its successors when it arrives here', async () => {
  const cluster = newCluster();
  const { history, policy } = await open(temporaryFolder(), cluster);
  const origin = { host: 'two', event: 'policy.import' };
  const entries = [2, 3].map((revision) => ({ revision, time: TIME, rules: 1, origin }));
  for (const entry of entries) await publish(cluster.store, entry, undefined);
  await history.share();
  cluster.store.isConnected = false;
  policy.set(2, 'a', 'elsewhere');
  assert.deepEqual((await history.list()).revisions.slice(1), entries);
  policy.set(3, 'b');
  assert.equal((await history.list()).revisions.at(-1)?.origin?.host, 'one');
});

test('an entry without an origin does not replace that of its author, and damaged rules count as missing', async () => {
  const store = memoryStore();
  const entry = { revision: 2, time: TIME, rules: 1 };
  const ofAuthor = { ...entry, origin: { host: 'two', event: 'policy.import' } };
  for (const each of [ofAuthor, entry]) await publish(store, each, await packRules([]));
  await store.put('policy-history/rules/2', [1]);
  assert.deepEqual([await sharedEntries(store), await sharedRules(store, 2)], [[ofAuthor], undefined]);
});

test('etcd is read only for rules that this host lacks, and not at all while it does not answer', async (t) => {
  const cluster = newCluster();
  await publish(cluster.store, { revision: 2, time: TIME, rules: 1 }, await packRules(rulesOf('a')));
  const { history, contents } = await open(temporaryFolder(), cluster);
  await history.share();
  const get = t.mock.method(cluster.store, 'get');
  assert.equal(await history.rulesOf(9), undefined);
  assert.deepEqual([await contents(), get.mock.callCount()], ['1 first, 2 a', 1]);
  cluster.store.isConnected = false;
  assert.deepEqual(
    [await contents(), await history.share(), get.mock.callCount()],
    ['1 first, 2 ', false, 1],
  );
});

test('nothing is written again while nothing changes, and a bug in the exchange is not taken for an outage', async (t) => {
  const cluster = newCluster();
  const { history, policy } = await open(temporaryFolder(), cluster);
  policy.set(2, 'a');
  await history.share();
  await history.save();
  const writes = [t.mock.method(cluster.store, 'put'), t.mock.method(HistoryFiles.prototype, 'writeIndex')];
  await history.share();
  await history.save();
  assert.deepEqual(
    writes.map(({ mock }) => mock.callCount()),
    [0, 0],
  );
  t.mock.method(cluster.store, 'list', () => Promise.reject(new TypeError('a bug')));
  await assert.rejects(history.share(), TypeError);
});

test('a host without a cluster forgets its oldest revision too', async () => {
  const { history, policy } = await open(temporaryFolder());
  for (let revision = 2; revision <= MAX_REVISIONS + 1; revision++) policy.set(revision, 'a');
  const { revisions } = await history.list();
  assert.deepEqual([revisions.length, revisions[0]?.revision], [MAX_REVISIONS, 2]);
});

async function openAgent() {
  const [stateDir, cluster] = [temporaryFolder(), newCluster()];
  const [policy, supervisor] = [new Revisions(), new ManualSupervisor()];
  const inputs = { config: { stateDir, nodeName: 'one' }, rollback: {}, cluster, policy, supervisor };
  const subsystem = await openSubsystem(policyHistorySubsystem, inputs);
  await subsystem.restore?.();
  return { ...inputs, subsystem, folder: join(stateDir, POLICY_HISTORY_FOLDER) };
}

test('the agent shares its own revision at once, and gives another host time to share one itself', async () => {
  const { subsystem, cluster, policy, supervisor } = await openAgent();
  await subsystem.serve?.();
  const [, sharing] = supervisor.tasks;
  const share = async (): Promise<unknown[]> => [
    await sharing?.run(new AbortController().signal, () => {}),
    (await sharedEntries(cluster.store)).length,
  ];
  policy.set(2, 'a');
  assert.equal(supervisor.wakeUps, 2);
  assert.deepEqual([await share(), supervisor.wakeUps], [[undefined, 2], 3]);
  policy.set(3, 'b', 'elsewhere');
  assert.deepEqual(await share(), [2_000, 2]);
  assert.deepEqual(await share(), [undefined, 3]);
  cluster.store.isConnected = false;
  assert.deepEqual(await share(), [2_000, 3]);
});

test('the agent saves the last revisions when it stops, but not after a start that has failed', async () => {
  const [started, failed] = [await openAgent(), await openAgent()];
  await started.subsystem.serve?.();
  for (const { subsystem } of [started, failed]) await subsystem.close?.();
  assert.deepEqual(readdirSync(started.folder).toSorted(), ['1.json.gz', 'index.json']);
  assert.deepEqual([started.supervisor.tasks.size, existsSync(failed.folder)], [0, false]);
});
