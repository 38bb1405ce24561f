import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DROP_BLOCKED, DROP_BLOCKED_DOMAIN, DROP_POLICY_DENY } from '../../../base/core/index.ts';
import { Site, WEB_API } from '../site.test-support.ts';
import { DAY_MS, Habits } from './habits.ts';
import { entryText } from './text.ts';

const STRANGER = 'shop/web 198.51.100.7 443';

/** `shop/web` has learned with `node`, and has been enforced for 40 days. `said` has the notifications. */
async function enforced() {
  const [site, said] = [new Site(['shop/web', 'shop/db']), [] as string[]];
  site.images.set('shop-web-1', { id: 'first', startedAt: site.now });
  const as = (command: string, ...connections: string[]): string[] => {
    site.source = { process: { pid: 7, command, parent: 'sh' } };
    site.connect(...connections);
    return said.splice(0);
  };
  await site.protect('learn');
  as('node-MainThread', WEB_API, 'shop/db other.example 443');
  await site.protect('enforce');
  site.now += 40 * DAY_MS;
  site.protector.entries.onAdded.add((entry) =>
    said.push(`${entry.evidence?.urgency ?? 'routine'}: ${entryText(entry, site.now)}`),
  );
  return { site, as };
}

test('a new program in an unchanged image is urgent, and comes first in the review', async () => {
  const { site, as } = await enforced();
  as('node', 'shop/web 192.0.2.1 443');
  assert.deepEqual(as('wget', STRANGER), [
    'program: shop/web: a new program, `wget` (started by `sh`), tried 198.51.100.7:443. The image has not changed for at least 40 days.',
  ]);
  const [first] = (await site.entries()).values();
  assert.deepEqual(
    [first?.server, first?.evidence?.urgency, first?.evidence?.container],
    ['198.51.100.7', 'a new program in an unchanged image', 'shop-web-1'],
  );
});

test('an entry says nothing about the age of an image that weir has known for less than a minute', async () => {
  const { site, as } = await enforced();
  site.now -= 40 * DAY_MS - 5_000;
  assert.match(as('node', STRANGER).join(), /That program has used the network before\.$/);
});

test('a known program is routine, also in another thread, and its entry names the other users of the server', async () => {
  const { site, as } = await enforced();
  site.source = { process: { pid: 7, command: 'libuv-worker', program: 'node-MainThread' } };
  site.connect('shop/web other.example 443');
  assert.deepEqual(as('node'), [
    'routine: shop/web: `node` tried other.example:443. That program has used the network before. The image has not changed for at least 40 days. That server is also used by shop/db.',
  ]);
});

test('an update excuses new programs for a day, and those that it has brought for good', async () => {
  const { site, as } = await enforced();
  site.images.set('shop-web-1', { id: 'second', startedAt: site.now });
  site.now += 3 * 3_600_000;
  assert.deepEqual(as('curl', STRANGER), [
    'routine: shop/web: since its image changed 3 hours ago, a new program, `curl` (started by `sh`), also tried 198.51.100.7:443.',
  ]);
  site.now += DAY_MS - 3_600_000;
  assert.match(as('curl', 'shop/web 198.51.100.8 443').join(), /^routine/);
  assert.match(as('wget', 'shop/web 198.51.100.9 443').join(), /^program.*has not changed for 26 hours/);
});

test('a routine entry becomes urgent once when a new program tries its server', async () => {
  const { as } = await enforced();
  const said = ['node', 'node', 'wget', 'nc'].flatMap((program) => as(program, STRANGER));
  assert.deepEqual(
    said.map((text) => text.split(':')[0]),
    ['routine', 'program'],
  );
});

test('the fifth neighbour within a minute is a scan, but not five sites, nor five neighbours in an hour', async () => {
  const { site, as } = await enforced();
  const kinds = (server: string, pauseMs = 0): string[] =>
    [1, 2, 3, 4, 5].flatMap(
      (at) => (
        (site.now += pauseMs),
        as('node', `shop/web ${server}.${at} 22`).map((text) => text.split(':')[0]!)
      ),
    );
  assert.deepEqual(new Set([...kinds('44.0.0'), ...kinds('192.168.1', 600_000)]), new Set(['routine']));
  site.now += 600_000;
  assert.deepEqual(kinds('192.168.2').slice(3), ['routine', 'scan']);
});

test('a denied attempt at cloud metadata is an urgent entry that cannot be allowed', async () => {
  const { site, as } = await enforced();
  site.outcome = { reasonCode: DROP_POLICY_DENY };
  assert.deepEqual(as('node', STRANGER, 'shop/web 169.254.169.254 53'), []);
  assert.match(as('node', 'shop/web 169.254.169.254 80').join(), /^metadata: .*the cloud's metadata service/);
  assert.deepEqual((await site.entries()).get('blocked shop/web 169.254.169.254 80/tcp')?.allows, []);
});

test('a contact with a block list is urgent, cannot be allowed, and ends with its entry on the list', async () => {
  const { site, as } = await enforced();
  site.blocked.push('198.51.100.7', 'evil.example');
  site.outcome = { reasonCode: DROP_BLOCKED };
  assert.match(as('node', STRANGER).join(), /^listed: .*A block list has that server/);
  site.outcome = { reasonCode: DROP_BLOCKED_DOMAIN, dnsName: 'evil.example' };
  assert.match(as('node', 'shop/web 127.0.0.11 53').join(), /^listed: .*tried to look up evil\.example/);
  const [address, domain] = ['blocked shop/web 198.51.100.7 443/tcp', 'blocked shop/web evil.example lookup'];
  await assert.rejects(site.decide('allow', address), /block list/);
  site.blocked.shift();
  assert.deepEqual(await site.open(), [domain]);
  await site.decide('deny', domain);
  assert.deepEqual([as('node', 'shop/web 127.0.0.11 53'), await site.open()], [[], []]);
});

test("Docker's forwarding is no program, and a program's name stays text", async () => {
  const { as } = await enforced();
  assert.match(as('dockerd', STRANGER).join(), /^routine: shop\/web: it tried/);
  assert.match(as('a`\nb', 'shop/web 198.51.100.8 443').join(), /`a\?\?b`/);
});

test('a request that the proxy denies has the program of its connection', async () => {
  const { site, as } = await enforced();
  [site.source, site.outcome] = [{ port: 1, process: { pid: 7, command: 'wget' } }, { proxied: true }];
  site.connect(WEB_API);
  [site.source, site.outcome] = [{ port: 1 }, {}];
  site.connect('shop/web api.example 443 SNI evil.example');
  assert.match(as('node').join(), /^program: .*`wget`/);
});

test('a service that has not learned here has new programs only after a day', () => {
  const habits = new Habits();
  const isNew = (name: string, days: number) =>
    habits.noteProgram('web', name, { isLearning: false, hasPassed: true }, days * DAY_MS);
  assert.deepEqual(
    [isNew('node', 0), isNew('node', 2), isNew('wget', 2), isNew('wget', 2.5), isNew('wget', 4)],
    [undefined, false, true, true, false],
  );
});

test('a flood of programs displaces none, and a replica with the former image does not change the image back', () => {
  const habits = new Habits();
  habits.noteProgram('web', 'node', { isLearning: true, hasPassed: true }, 0);
  for (let at = 0; at < 200; at++)
    habits.noteProgram('web', `p${at}`, { isLearning: false, hasPassed: true }, 0);
  assert.deepEqual(
    ['node', 'p199'].map((name) =>
      habits.noteProgram('web', name, { isLearning: false, hasPassed: true }, 2 * DAY_MS),
    ),
    [false, true],
  );
  const images = [
    ['a', 1],
    ['b', 5],
    ['a', 1],
    ['a', 9],
  ] as const;
  assert.deepEqual(
    images.map(([id, start]) => habits.noteImage('web', id, start, 10)?.since),
    [1, 5, undefined, 9],
  );
});

test('a program that is denied in the first day of a service that has not learned is new afterwards', () => {
  const habits = new Habits();
  const isNew = (days: number) =>
    habits.noteProgram('web', 'nc', { isLearning: false, hasPassed: false }, days * DAY_MS);
  assert.deepEqual([isNew(0), isNew(2)], [undefined, true]);
});

test('an entry names the other server name that a client has sent, and no runtime as a parent', async () => {
  const { site, as } = await enforced();
  await site.protect('add', { names: ['shop/db'], entries: ['api.example:443'] });
  site.source = { process: { pid: 7, command: 'node', parent: 'containerd-shim' } };
  site.connect('shop/db api.example 443', 'shop/web api.example 443 SNI evil.example');
  const [said = ''] = as('node');
  assert.match(said, /`node` tried the name evil\.example at the address of api\.example:443\./);
  assert.doesNotMatch(said, /also used/);
});

test('a blocked entry is in no group, and says if the rules deny it too', async () => {
  const { site, as } = await enforced();
  as('node', 'shop/web a.site.example 443', 'shop/web b.site.example 443', 'shop/web c.site.example 443');
  site.blocked.push('c.site.example', 'evil.site.example');
  site.outcome = { reasonCode: DROP_BLOCKED_DOMAIN, dnsName: 'evil.site.example' };
  as('node', 'shop/web 127.0.0.11 53');
  const entries = await site.entries();
  const { group, note } = entries.get('blocked shop/web evil.site.example lookup')!;
  assert.equal(group, undefined);
  assert.match(note!, /block exempt add .* the rules deny it too/s);
  const ids = [entries.get('denied shop/web a.site.example 443/tcp')!.group!.id];
  assert.equal((await site.protector.decide({ action: 'allow', ids })).added.length, 2);
});
