/** Which containers and connections a command of `weir protect` is about. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { DB_OUT, enforcedSite, Site, WEB_API, WEB_DB } from './site.test-support.ts';

const states = ({ scopes }: Pick<api.Protection, 'scopes'>): string[] =>
  scopes.map(({ name, state }) => `${name} ${state}`);
const subjects = (rules: readonly api.ProtectedRule[]): string[] => [
  ...new Set(rules.map(({ subject }) => subject)),
];

test('a command with names leaves the other projects alone, also those that come later', async () => {
  const site = new Site(['shop/web', 'blog/web', 'wiki/web']);
  assert.deepEqual(states(await site.protect('learn', { names: ['shop', 'blog'] })), [
    'blog learning',
    'shop learning',
  ]);
  assert.deepEqual(subjects((await site.protect('enforce', { names: ['shop'] })).added), ['shop/web']);
  assert.deepEqual(states(site.protector.get()).toSorted(), ['blog learning', 'shop enforced']);
});

test('a named service shows the state of its project, and each of several names its own rules', async () => {
  const site = await enforcedSite();
  assert.deepEqual(states(site.protector.get(['shop'])), ['shop enforced']);
  assert.deepEqual(states(site.protector.get(['shop/web'])), ['shop/web enforced']);
  assert.deepEqual(subjects(site.protector.get(['shop/web', 'shop/db']).rules).toSorted(), [
    'shop/db',
    'shop/web',
  ]);
  assert.deepEqual(new Site(['blog/web']).protector.get(['blog']), { scopes: [], rules: [] });
});

test('a service that has rules can be named while it does not run, and one that only Docker lists can only be turned off', async () => {
  const site = await enforcedSite();
  site.members.clear();
  assert.deepEqual(subjects(site.protector.get(['shop/db']).rules), ['shop/db']);
  site.listed.push({ name: 'plain', project: '', service: '', bypasses: [] } as never);
  await assert.rejects(site.protect('learn', { names: ['plain'] }), { code: 'PROTECT_NOT_FOUND' });
  await site.protect('off', { names: ['plain'] });
});

test('--since takes the connections of that time, whenever learning began, and adds to an enforced project', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  site.connect(DB_OUT);
  site.now += 600_000;
  site.connect(WEB_DB);
  const { scopes } = await site.protect('enforce', { sinceSeconds: 60 });
  assert.equal(scopes[0]?.watchedSeconds, 60);
  site.expect([WEB_DB], [DB_OUT]);
  await site.protect('enforce', { sinceSeconds: 3_600 });
  site.expect([WEB_DB, DB_OUT]);
});

test('a project that has not learned is enforced with all that the history has', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  site.connect(WEB_DB);
  await site.protect('enforce', { names: ['shop'] });
  site.expect([WEB_DB], [DB_OUT]);
});

test('only the rules that the user has seen in a dry run are added', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  site.connect(WEB_DB);
  const { added: only } = await site.protect('enforce', { dryRun: true });
  site.connect(DB_OUT);
  await site.protect('enforce', { only });
  site.expect([WEB_DB], [DB_OUT]);
});

test('the note on the check of names appears only with an entry for a name on a port of the web', async () => {
  for (const [connection, hasNote] of [
    [WEB_API, true],
    [DB_OUT, false],
  ] as const) {
    const site = new Site(['shop/web', 'shop/db']);
    await site.protect('learn');
    site.connect(WEB_DB, connection);
    assert.equal((await site.protect('enforce')).notes.join().includes('sends another name'), hasNote);
  }
});

test('a service gets rules while one of its replicas has no label of its own', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  const { labels } = site.members.get('shop/db')!;
  site.members.set('replica', { name: 'shop-db-2', labels: [...labels, 'container:weir.egress=none'] });
  await enforcedSite([DB_OUT], site);
  site.expect([DB_OUT]);
});
