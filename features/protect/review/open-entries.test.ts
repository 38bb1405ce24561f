/** When an entry of `weir review` begins and ends, and how those of several hosts become one list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { DB_OUT, DB_WEB, enforcedSite, Site, WEB_DB } from '../site.test-support.ts';
import { mergeEntries, withOneForScanners } from './decisions.ts';
import type { OpenEntry } from './open-entries.ts';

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

test('scanners are one line without rules, unless the user asks for each, and denying it is possible without any', async () => {
  const site = await enforcedSite();
  await site.protector.decide({ action: 'deny', ids: ['outside'] });
  site.connect('20.0.0.1 shop/web 22', '20.0.0.1 shop/web 23');
  const [line, ...others] = (await site.entries()).values();
  assert.deepEqual([others, line?.allows, line?.denies], [[], [], []]);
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
  assert.deepEqual([...(await site.entries()).values()], [before]);
  site.members.delete('shop/cache');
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

test('the review names the hosts that do not answer or are too old, and the old ones prevent a decision', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  site.hosts.set('old', async () => undefined).set('down', () => Promise.reject(new Error('timeout')));
  const { unavailable } = await site.protector.review();
  assert.deepEqual(unavailable.map(({ node, reason }) => `${node}: ${reason}`).toSorted(), [
    'down: timeout',
    'old: it has an older version of weir',
  ]);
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
