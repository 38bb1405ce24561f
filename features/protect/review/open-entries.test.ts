/** When an entry of `weir review` begins and ends, and how those of several hosts become one list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type api, DROP_POLICY_DENIED } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { FlowKind } from '../../../observe/index.ts';
import { PolicyView } from '../policy-view.ts';
import { DB_OUT, DB_WEB, enforcedSite, manyServers, Site, WEB_DB } from '../site.test-support.ts';
import { mergeEntries, withOneForScanners } from './decisions.ts';
import { OpenEntries, type OpenEntry } from './open-entries.ts';

function entryOf(text: string, firstSeen = 1): OpenEntry {
  const [kind, client, server] = text.split(' ') as [OpenEntry['kind'], string, string];
  return sketchOf<OpenEntry>({
    id: `${client} ${server}`,
    kind,
    client,
    server,
    port: '',
    firstSeen,
    lastSeen: 9,
    count: 1,
  });
}
const textsOf = (entries: OpenEntry[]): string[] =>
  entries.map(({ kind, id, count }) => `${kind} ${id} ${count}`);

test('the entries of all hosts are sorted with denials first, and a connection that one host denies counts as denied', () => {
  const entries = [entryOf('new b x'), entryOf('new c x'), entryOf('new a x'), entryOf('denied c x', 2)];
  assert.deepEqual(textsOf(mergeEntries(entries)), ['denied c x 2', 'new a x 1', 'new b x 1']);
});

test('only denied clients of the internet count as scanners', () => {
  const entries = ['new world a', 'denied world b', 'denied web c', 'denied world d'].map((text) =>
    entryOf(text),
  );
  assert.deepEqual(textsOf(withOneForScanners(entries)), [
    'new world a 1',
    'denied web c 1',
    'denied outside 2',
  ]);
});

test('scanners are one line without allows, unless the user asks for each, and denying it is possible without any', async () => {
  const site = await enforcedSite();
  await site.protector.decide({ action: 'deny', ids: ['outside'] });
  site.connect('20.0.0.1 shop/web 22', '20.0.0.1 shop/web 23');
  const [line, ...others] = (await site.entries()).values();
  assert.deepEqual([others, line?.allows, line?.denies?.length], [[], [], 2]);
  assert.match(line?.note ?? '', /scanners/);
  assert.equal((await site.entries(true)).size, 2);
});

test('a repeated connection counts in its entry, also while only one of two projects learns', async () => {
  const site = await enforcedSite();
  site.run('blog/web');
  await site.protect('learn', { names: ['blog'] });
  let added = 0;
  site.protector.entries.onAdded.add(() => void added++);
  site.connect('blog/web 20.0.0.1 443', 'blog/web 20.0.0.1 443', WEB_DB);
  const entries = [...(await site.entries())].map(([text, { count }]) => `${text} ${count}`);
  assert.deepEqual([entries, added], [['new blog/web 20.0.0.1 443/tcp 2'], 1]);
});

test('the entry of a new service lasts while that container runs, however old it is', async () => {
  const site = await enforcedSite();
  site.run('shop/cache');
  const [before] = (await site.entries()).values();
  site.now += 40 * 86_400_000;
  assert.equal([...(await site.entries()).values()][0]?.firstSeen, before!.firstSeen);
  site.members.delete('shop/cache');
  site.now += 40 * 86_400_000;
  assert.deepEqual(await site.open(), []);
});

test('a decision of one host hides the entry that another host still reports', async () => {
  const site = await enforcedSite();
  site.connect(DB_OUT);
  const report = structuredClone(await site.protector.report());
  site.hosts.set('two', async () => report);
  await site.decide('deny', `denied ${DB_OUT}/tcp`);
  assert.deepEqual(await site.open(), []);
});

test('the review names the hosts that do not answer, and those of 0.5.0 prevent a decision', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  site.hosts
    .set('old', async () => ({ entries: [], members: [] }))
    .set('down', () => Promise.reject(new Error('timeout')));
  const { unavailable } = await site.protector.review();
  assert.deepEqual(unavailable, [{ node: 'down', reason: 'timeout' }]);
  await assert.rejects(site.decide('allow', `denied ${DB_WEB}/tcp`), { code: 'CLUSTER_UNREACHABLE' });
});

test('a container with the name of a blocked domain can be allowed', async () => {
  const site = await enforcedSite([], new Site(['shop/web', 'ads.test']));
  site.blocked.push('ads.test', '/ads.test');
  site.connect('shop/web ads.test 80');
  const [text = ''] = await site.open();
  await site.decide('allow', text);
  site.expect(['shop/web ads.test 80']);
});

test('a denial replaces the entry of a new connection, which does not come back', async () => {
  const site = new Site(['shop/db']);
  await site.protect('learn');
  site.connect(DB_OUT);
  const { entries } = site.protector;
  const flow = entries.list()[0]!.flow!;
  const occurrence = {
    time: BigInt(site.now) * 1_000_000n,
    sourcePort: 1,
    path: undefined,
    latencyMs: undefined,
  };
  const denial = { verdict: 'dropped', type: 'drop', reasonCode: DROP_POLICY_DENIED };
  const kindsAfter = (change: object): string[] => {
    entries.addFlow(sketchOf<FlowKind>({ ...flow, ...change }), occurrence);
    return entries.list().map(({ kind }) => kind);
  };
  assert.deepEqual(kindsAfter({ ...denial, policyRevision: 0 }), ['new'], 'the rules of now allow it');
  assert.deepEqual([kindsAfter(denial), kindsAfter({})], [['denied'], ['denied']]);
  assert.equal(entries.changes.entries, 3);
  for (let count = 0; count < 2; count++) assert.deepEqual(await site.open(), [`denied ${DB_OUT}/tcp`]);
});

test('a decided entry makes room for another one of its client, and is not announced again', async () => {
  const site = await enforcedSite();
  site.connect(...manyServers('shop/db', 50));
  await site.decide('deny', 'denied shop/db 203.0.113.0 6000/tcp');
  await site.open();
  const added: string[] = [];
  site.protector.entries.onAdded.add(({ server }) => void added.push(server));
  site.connect('shop/db 203.0.113.0 6000', 'shop/db 10.0.0.1 22');
  assert.deepEqual(added, ['10.0.0.1']);
});

test('a new connection is not listed once it is allowed, or if its client has the internet', async () => {
  const site = await enforcedSite(
    [...manyServers('feeds', 51), WEB_DB],
    new Site(['feeds', 'shop/web', 'shop/db']),
  );
  await site.protect('learn', { seconds: 60 });
  site.connect(WEB_DB, 'feeds 20.0.0.1 443', 'feeds 10.0.0.1 22');
  assert.deepEqual(await site.open(), ['new feeds 10.0.0.1 22/tcp']);
});

test('a new connection needs a lookup of its names only while something learns, and once for each kind of flow', async (context) => {
  const site = new Site(['shop/db']);
  await site.protect('enforce', { names: ['shop'] });
  site.connect(DB_OUT);
  const flow = sketchOf<FlowKind>({ ...site.protector.entries.list()[0]!.flow! });
  const withOwnNames = context.mock.fn((each: api.Flow) => each);
  const entries = new OpenEntries({
    ...{ view: () => site.protector.view(), revision: () => site.policy.revision },
    ...{
      members: () => [],
      withOwnNames,
      isOfContainer: () => false,
      isStray: () => false,
      evidence: { about: () => undefined, othersOf: () => ({}) },
      keepMs: 1_000,
    },
  });
  const occurrence = { time: 0n, sourcePort: 1, path: undefined, latencyMs: undefined };
  const allowed = { ...flow, type: 'policy-verdict', verdict: 'allowed' } as const;
  for (const [sourcePort, each] of [allowed, { ...flow, ctState: 'reply' } as const, flow, flow].entries())
    entries.addFlow(each, { ...occurrence, sourcePort });
  assert.deepEqual([withOwnNames.mock.callCount(), entries.list()[0]?.count], [1, 2]);
});

test('an open entry is not traced again while the rules stay the same', async (context) => {
  const site = await enforcedSite();
  site.connect(DB_OUT);
  const trace = context.mock.method(PolicyView.prototype, 'trace');
  await site.protector.report();
  assert.equal(trace.mock.callCount(), 0);
  await site.protect('remove', { entries: ['api.example:443/tcp'] });
  await site.protector.report();
  trace.mock.resetCalls();
  await site.protector.report();
  assert.equal(trace.mock.callCount(), 0);
});
