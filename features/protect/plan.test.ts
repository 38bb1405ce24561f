/** Which containers and connections a command of `weir protect` is about. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { DB_OUT, enforcedSite, manyServers, Site, WEB_API, WEB_DB } from './site.test-support.ts';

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

test('an ended container gets no rules if its name was generated, or if no rule can name it', async () => {
  const site = new Site(['shop/db']);
  await site.protect('learn');
  for (const name of ['eager_turing', 'shop/x,world']) {
    site.run(name);
    site.connect(`${name} 203.0.113.9 443`);
    site.members.delete(name);
  }
  const { scopes, added } = await site.protect('enforce');
  assert.deepEqual([states({ scopes }), subjects(added)], [['shop enforced'], ['shop/db']]);
});

test('a job that has ended can be enforced by its name, also if nothing has learned', async () => {
  const site = new Site(['job']);
  site.connect('job 203.0.113.9 443');
  site.members.clear();
  assert.deepEqual(subjects((await site.protect('enforce', { names: ['job'] })).added), ['job']);
});

test('a container with a generated name is protected if it is named, and a service with such a name always', async () => {
  const site = new Site(['eager_turing', 'shop/happy_curie']);
  await site.protect('learn');
  await site.protect('learn', { names: ['eager_turing'] });
  site.connect('eager_turing 203.0.113.9 443', 'shop/happy_curie 203.0.113.9 443');
  assert.equal((await site.open()).length, 2);
});

test('a service with the whole internet gets no further entries for single ports of it', async () => {
  const site = await enforcedSite([...manyServers('feeds', 51), 'feeds a.example 443'], new Site(['feeds']));
  site.now += 1_000;
  await site.protect('learn', { seconds: 60 });
  site.connect('feeds 198.51.100.7 443');
  assert.deepEqual((await site.protect('enforce')).added, []);
});

test('a new service gets no port for the world when its time of learning ends', async () => {
  const site = await enforcedSite();
  site.run('shop/cache');
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  site.expect(['203.0.113.5 shop/cache 80']);
  site.now += 60_000;
  await site.protector.expire();
  site.expect([], ['203.0.113.5 shop/cache 80']);
});

test('a container that is cut off, or limited by its image, still gets its rules', async () => {
  const site = new Site(['cut']);
  site.run('limited', 'weir:image-egress=all');
  const cut = {
    labels: ['weir:cut=cut'],
    endpointSelector: { matchLabels: { 'weir:name': 'cut' } },
    egress: [{}],
  };
  await site.policy.replace(() => [cut], { force: true });
  const { added } = await site.protect('enforce');
  const ofEgress = added.filter(({ direction }) => direction === 'egress');
  assert.deepEqual(subjects(ofEgress).toSorted(), ['cut', 'limited']);
});

test('each of several names is enforced with the services in it, loses an entry, and is turned off', async () => {
  const site = new Site(['shop/web', 'blog/web']);
  const names = ['shop', 'blog'];
  await site.protect('learn', { names: [...names, 'shop/web'] });
  site.connect(WEB_API, 'blog/web api.example 443');
  assert.deepEqual(states(await site.protect('enforce', { names })), [
    'blog enforced',
    'shop enforced',
    'shop/web enforced',
  ]);
  await site.protect('remove', { names, entries: ['api.example:443/tcp'] });
  site.expect([], [WEB_API, 'blog/web api.example 443']);
  await site.protect('off', { names });
  assert.deepEqual(site.policy.rules, []);
});

test('a job that has ended counts if one of its connections is from after --all, and `*` is no name', async () => {
  const site = new Site(['job']);
  site.connect('job 203.0.113.1 22');
  site.members.clear();
  await site.protect('learn');
  site.run('job');
  site.connect('job 203.0.113.2 22');
  site.members.clear();
  await assert.rejects(site.protect('off', { names: ['*'] }), { code: 'PROTECT_NOT_FOUND' });
  assert.deepEqual(subjects((await site.protect('enforce')).added), ['job']);
});

test('a later project has been watched since its own first connection, or for all of --since', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  site.connect(WEB_API);
  site.now += 600_000;
  site.run('blog/web');
  site.connect('blog/web api.example 443');
  const watched = async (more = {}) =>
    (await site.protect('enforce', { names: ['blog'], dryRun: true, ...more })).scopes[0]?.watchedSeconds;
  assert.deepEqual([await watched(), await watched({ sinceSeconds: 60 })], [1, 60]);
});

test('a further port of an allowed name is learned, but none of a denied name', async () => {
  const site = await enforcedSite();
  site.connect('shop/web ads.example 443');
  await site.decide('deny', 'denied shop/web ads.example 443/tcp');
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  site.expect(['shop/web api.example 22', 'shop/web ads.example 22']);
  await site.protect('enforce');
  site.expect(['shop/web api.example 22'], ['shop/web ads.example 22']);
});

test('a decision while learning does not keep the first enforcement from opening a port to the world', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  site.expect(['203.0.113.5 shop/web 80', '203.0.113.5 shop/web 22']);
  await site.decide('deny', 'new world shop/web 22/tcp');
  await site.protect('enforce');
  site.expect(['203.0.113.5 shop/web 80'], ['203.0.113.5 shop/web 22']);
});

test('a service with the whole internet still learns a server of the LAN, and IPv6 is mentioned only if it is used', async () => {
  const site = new Site(['feeds']);
  await site.protect('learn');
  site.connect(...manyServers('feeds', 51));
  assert.doesNotMatch((await site.protect('enforce')).notes.join(), /IPv6/);
  await site.protect('learn', { seconds: 60 });
  site.connect('feeds 10.0.0.1 22');
  await site.protect('enforce');
  site.expect(['feeds 10.0.0.1 22']);
});
