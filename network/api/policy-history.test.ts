import assert from 'node:assert/strict';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { type api, type Call, HostError, silentLog, Supervisor } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { addPolicy } from '../cli.ts';
import { ruleChanges } from '../policy/history/changes.ts';
import { PolicyHistory } from '../policy/history/history.ts';
import { policyHistorySubsystem } from '../policy/history/subsystem.ts';
import { Host, rulesOf } from '../policy/host.test-support.ts';
import { auditPolicy } from './policy-audit.ts';
import { policyHistoryRoutes } from './policy-history.ts';

const CALL = { user: 'ann', audit: (): void => {} };

/** Starts a host with a history. With `former`, it has the state of that one, as after a restart. */
async function start(name: string, store?: Store, former?: { folder: string; host: Host }) {
  const folder = former?.folder ?? temporaryFolder();
  const host = await Host.start(store, former?.host.local);
  const { policy, rollback } = host;
  const history = new PolicyHistory({
    folder,
    host: name,
    policy,
    rollback,
    cluster: store && { name: 'c', store },
  });
  await history.load();
  if (store) await policy.catchUp();
  await history.share();
  const parts = { policy, rollback, policyHistory: history };
  const audited = auditPolicy({ ...parts, cluster: undefined, auditLog: { write: () => {} } as never });
  const routes = policyHistoryRoutes({ ...parts, audited, policyLabels: { follow: async () => {} } });
  return {
    folder,
    host,
    history,
    audited,
    add: (rule: string, event = 'policy.import') =>
      audited(CALL, event, () => host.add(rule) as Promise<api.Revision>),
    revert: async (query: Call<'revertPolicy'>['query']) => routes.revertPolicy!({ ...CALL, query } as never),
    show: async (id: number) => routes.getPolicyRevision!(sketchOf<Call<'getPolicyRevision'>>({ id })),
    origins: async () =>
      (await history.list()).revisions.map(({ revision, origin = {} }) =>
        [revision, ...Object.values(origin)].join(' '),
      ),
  };
}

test('the history survives a restart, and its commands print origin and difference', async () => {
  const first = await start('one');
  await first.add('a');
  await first.add('b', 'protect.enforce');
  await first.history.save();
  const { history, host, revert, show } = await start('one', undefined, first);
  await using agent = await withCommands(addPolicy).fakeAgent({
    'POST /v1/policy/revert?revision=1&dryRun=true': await revert({ revision: 1, dryRun: true }),
    'POST /v1/policy/revert?revision=2&force=true&rollbackSeconds=9': await revert({ revision: 2 }),
    'GET /v1/policy/history': await history.list(),
    'GET /v1/policy/history/3': await show(3),
  });
  assert.equal(host.names, 'a');
  for (const [line, want] of [
    [
      'history',
      /\n3 .*Z +protect.enforce by ann on one +\+ name=b\n4 \* .*policy.revert to 2 by ann on one +- name=b\n$/,
    ],
    ['history 3', /revision 2\n\n\+ name=b\n {4}\+ endpointSelector: \{\}\n {4}\+ ingress: \{\}\n$/],
    ['revert 1 --dry-run', /^Dry run: policy revision 3 is unchanged\n- name=a/],
    ['revert 2 --force --rollback 9s', /^Revision: 4\n- name=b/],
  ] as const)
    assert.match((await agent.weir(`policy ${line}`)).out, want);
});

test('a revert passes the checks against lock-out, and can be rolled back', async () => {
  const { host, add, revert, origins, audited } = await start('one');
  await add('a');
  host.policy.onCheck.add(() => Promise.reject(new Error('cuts SSH')));
  await assert.rejects(revert({ revision: 1 }), /cuts SSH/);
  await revert({ revision: 1, force: true, rollbackSeconds: 5 });
  await assert.rejects(revert({ revision: 2, force: true }), { code: 'POLICY_PENDING' });
  await host.pass(5);
  assert.equal(host.names, 'a');
  await revert({ revision: 3, force: true, rollbackSeconds: 5 });
  await audited(CALL, 'policy.confirm', () => host.rollback.confirm());
  assert.deepEqual((await origins()).slice(3), ['4 one policy.rollback', '5 one policy.revert ann 3']);
});

test('a revert neither ends a cut nor brings one back', async () => {
  const { host, revert } = await start('one');
  for (const name of ['old', 'new'])
    await host.policy.replace(() => [{ ...rulesOf('a')[0], labels: [`weir:cut=${name}`] }], {});
  await revert({ revision: 2 });
  assert.equal(host.names, 'new');
});

test('the history keeps 100 revisions, on the disk and in etcd', async () => {
  const store = memoryStore();
  const { folder, history, add, revert } = await start('one', store);
  await history.save();
  for (let count = 0; count < 100; count++) await add('a');
  await assert.rejects(revert({ revision: 1 }), { code: 'REVISION_NOT_FOUND' });
  await history.save();
  assert.deepEqual([readdirSync(folder).length, (await store.list('policy-history/')).length], [101, 200]);
});

test('a history that cannot be written or is damaged stops neither a change nor a start', async () => {
  const one = await start('one');
  rmSync(one.folder, { recursive: true });
  writeFileSync(one.folder, '');
  await one.add('a');
  await assert.rejects(one.history.save());
  await one.revert({ revision: 1 });
  rmSync(one.folder);
  await one.history.save();
  assert.equal((await one.show(2)).rules.length, 1);
  for (const name of ['2.json.gz', 'index.json']) writeFileSync(join(one.folder, name), '[]');
  await assert.rejects(one.revert({ revision: 2 }), { code: 'REVISION_NOT_FOUND' });
  assert.deepEqual(await (await start('one', undefined, one)).origins(), ['3']);
});

test('a host that joins gets the revisions that it has missed in place of its own, and keeps them without etcd', async () => {
  const [store, founder, joiner] = [memoryStore(), await start('one'), await start('two')];
  await founder.add('a');
  for (const name of ['w', 'x', 'y', 'z']) await joiner.add(name);
  for (const { history } of [founder, joiner]) await history.save();
  const one = await start('one', store, founder);
  await one.add('b', 'review.allow');
  await one.history.share();
  const two = await start('two', store, joiner);
  await two.revert({ revision: 2 });
  assert.equal(two.host.names, 'a');
  const want = ['1', '2 one policy.import ann', '3 one review.allow ann', '4 two policy.revert ann 2'];
  await one.host.policy.catchUp();
  await one.history.share();
  assert.deepEqual([await two.origins(), await one.origins()], [want, want]);
  store.list = () => Promise.reject(new HostError('STORE_UNREACHABLE', 'no answer'));
  assert.deepEqual([await two.origins(), (await two.history.list()).isComplete], [want, false]);
});

test('a revision of a host without a history is shared without an origin, also if it arrives during a request', async () => {
  const store = memoryStore();
  const [one, old] = [await start('one', store), await Host.start(store)];
  await one.audited(CALL, 'review.allow', () =>
    old.add('a').then(() => one.host.policy.update(async () => undefined)),
  );
  await one.add('b');
  await one.history.share();
  const two = await start('two', store);
  assert.deepEqual(await two.origins(), ['1', '2', '3 one policy.import ann']);
  assert.equal((await two.show(2)).changes[0]?.name, 'name=a');
});

test('the agent saves and shares a revision without being asked', async () => {
  const [store, stateDir] = [memoryStore(), temporaryFolder()];
  const host = await Host.start(store);
  const { policy, rollback } = host;
  await policy.catchUp();
  const subsystem = await policyHistorySubsystem.open({
    config: { stateDir, nodeName: 'one' },
    supervisor: new Supervisor(silentLog),
    cluster: { name: 'c', store },
    policy,
    rollback,
  } as never);
  await subsystem.restore?.();
  await subsystem.serve?.();
  await host.add('a');
  await eventually(async () => {
    assert.ok(readdirSync(join(stateDir, 'policy-history')).includes('2.json.gz'));
    assert.ok(await store.get('policy-history/entries/2'));
  });
  await subsystem.close?.();
});

test('the difference of a rule of protect is that of its entries, or else of its fields', () => {
  const rule = {
    labels: ['weir:protect=shop/web'],
    endpointSelector: {},
    description: 'allow db:1\nallow db:2',
  };
  const entries = ['db:2', 'db:3'].map((entry) => ({ action: 'allow' as const, entry }));
  assert.deepEqual(ruleChanges([rule], [{ ...rule, protect: { entries }, egress: [{}] }]), [
    { change: 'replaced', name: 'weir:protect=shop/web', added: ['allow db:3'], removed: ['allow db:1'] },
  ]);
  assert.deepEqual(ruleChanges([rule], [{ ...rule, egress: [{}] }])[0]?.added, ['egress: {}']);
});

test('an undo is refused unless its revision is directly before the one in force', async () => {
  const { add, revert, host } = await start('one');
  await add('a');
  await add('b');
  for (const query of [{ revision: 1 }, { revision: 3 }, { revision: 1, dryRun: true }])
    await assert.rejects(revert({ ...query, undo: true }), { code: 'UNDO_OUTDATED' });
  const twice = await Promise.allSettled([2, 2].map((revision) => revert({ revision, undo: true })));
  assert.deepEqual(twice.map(({ status }) => status).toSorted(), ['fulfilled', 'rejected']);
  assert.equal(host.names, 'a');
});
