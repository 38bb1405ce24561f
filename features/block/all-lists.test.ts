import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { findBlocker } from '../names/index.ts';
import { AllLists } from './all-lists.ts';
import { DomainLists } from './domains/domain-lists.ts';
import { startHost } from './host.test-support.ts';
import type { ListSource } from './parse/list.ts';

const INVALID = { code: 'BLOCK_LIST_INVALID' };

async function open(
  context: TestContext,
  folder = temporaryFolder(),
): Promise<{ all: AllLists; domains: DomainLists; folder: string; clock: { uptime: number } }> {
  const domains = await DomainLists.open(folder);
  const { lists, host } = await startHost(context);
  return { all: new AllLists(lists, domains), domains, folder, clock: host.clock };
}

const file = (text: string, encoding?: BufferEncoding): ListSource => ({
  name: 'f',
  chunks: [Buffer.from(text, encoding)],
});
const blocked = (all: AllLists, names: string): string =>
  names
    .split(' ')
    .filter((name) => all.check(name).blocked)
    .join(' ');

test('an exception for an alias lifts the entries of its target, as one for the target would', async (context) => {
  const { all, domains } = await open(context);
  await all.add('a', ['ads.test', '@@||mine.test^']);
  await all.add('manual', ['own.test']);
  const lists = (alias: string) =>
    ['ads.test', 'own.test', 'free.test'].map((name) => findBlocker(domains.sets, name, alias)?.list);
  assert.deepEqual(lists('cdn.ads.test'), ['a', 'manual', undefined]);
  assert.deepEqual(lists('www.mine.test'), [undefined, 'manual', undefined]);
});

test('an added domain blocks its subdomains until it is deleted, beside addresses', async (context) => {
  const { all } = await open(context);
  const change = await all.add('a', ['Ads.Test.', 'bücher.test', '20.0.0.1', 'ads.test']);
  assert.deepEqual(change, { list: 'a', entries: 3, added: 3, removed: 0, domains: 2, warnings: [] });
  assert.equal(
    blocked(all, 'ads.test x.y.ads.test bads.test xn--bcher-kva.test'),
    'ads.test x.y.ads.test xn--bcher-kva.test',
  );
  assert.match(
    (await all.delete('a', ['y.ads.test'])).warnings.join(),
    /still blocked by ads.test of list a/,
  );
  assert.equal((await all.delete('a', ['ads.test'])).removed, 1);
  assert.deepEqual(all.lists(), [{ name: 'a', entries: 2, addresses: 1, prefixes: 0, domains: 1 }]);
  assert.equal((await all.delete('a', 'all')).removed, 2);
});

test('a hosts file blocks exactly its names, in each encoding', async (context) => {
  const { all } = await open(context);
  const text =
    '\uFEFF# x\r\n127.0.0.1 localhost\r\n0.0.0.0 0.0.0.0\r\n20.0.0.1 nas.test\r\n0.0.0.0\ta.test b.test # c.test\r\n:: a.test\r\nd.test';
  for (const encoding of ['utf8', 'utf16le'] as const) {
    const { entries, skipped } = await all.import('a', file(text, encoding));
    assert.deepEqual([entries, skipped], [3, 3]);
    assert.equal(
      blocked(all, 'a.test x.a.test b.test c.test d.test x.d.test nas.test 20.0.0.1'),
      'a.test b.test d.test',
    );
  }
  assert.equal((await all.delete('a', ['a.test', '|b.test^'])).removed, 2);
});

test('rules of AdGuard that say more than a domain are counted, and block nothing', async (context) => {
  const { all, domains } = await open(context);
  const unusable =
    'b.test##.ad ||b.test^$third-party ||b.test/ads ||b.test ||b*.test^ /b.test/ ||20.0.0.1^ word';
  const text = `[Adblock]\n! x\n||a.test^$important\n@@||ok.a.test^|\n||zip^\n${unusable.replaceAll(' ', '\n')}`;
  const { skipped, warnings } = await all.import('a', file(text));
  assert.equal(skipped, 8);
  assert.ok(warnings.includes('f: skipped 3 (patterns and URLs), first in line 8: ||b.test/ads'));
  assert.equal(blocked(all, 'x.a.test x.ok.a.test b.test a.zip'), 'x.a.test a.zip');
  assert.equal(domains.blocker('zip'), undefined);
});

test("a list's exception does not lift a manual domain, but an exemption does", async (context) => {
  const { all } = await open(context);
  await all.import('a', file('@@||a.test^'));
  assert.match((await all.add('b', ['a.test'])).warnings.join(), /list a has the exception @@a.test/);
  await all.add('manual', ['a.test']);
  assert.deepEqual(await all.exempt('add', ['ok.a.test']), ['ok.a.test']);
  assert.equal(blocked(all, 'a.test x.ok.a.test'), 'a.test');
});

test('a refused change leaves domains and addresses as they are', async (context) => {
  const { all } = await open(context);
  await all.add('a', ['a.test']);
  await all.add('ssh', ['20.0.0.2'], { ports: '22' });
  const before = all.lists();
  for (const wrong of ['com', '20.0.0.xx', '20.0.0.256', 'https://b.test/', 'b..test'])
    await assert.rejects(all.add('a', ['b.test', '20.0.0.1', wrong]), INVALID);
  for (const list of ['../a', 'crowdsec', '_exempt', 'ssh'])
    await assert.rejects(all.add(list, ['b.test']), INVALID);
  for (const text of ['', '! x\n/a/', '<html>\nb.test', '20.0.0.1 nas.test\n0.0.0.0 b.test'])
    await assert.rejects(all.import('a', file(text)), INVALID);
  for (const options of [{ set: true }, { inbound: true }, { ports: '22' }, { rollbackSeconds: 60 }]) {
    await assert.rejects(all.add('b', ['b.test'], options), INVALID);
    await assert.rejects(all.import('b', file('b.test'), options), INVALID);
    await assert.rejects(all.import('a', file('20.0.0.1'), options), INVALID);
  }
  await assert.rejects(all.add('a', ['20.0.0.1'], { set: true }), INVALID);
  assert.deepEqual(all.lists(), before);
});

test("Pi-hole's regex.list is refused with the line and the right form", async (context) => {
  const { all } = await open(context);
  for (const line of ['^ad[sx]?[0-9]*[_.-]', '(\\.|^)ads\\.test$', '[a-z]+\\.test;querytype=A', '.*ads']) {
    await assert.rejects(all.import('a', file(`# x\n${line}`)), {
      message: 'f, line 2: weir cannot block by regular expressions',
      hint: /\*\.ads\.example/,
    });
    assert.match((await all.import('a', file(`a.test\n${line}`))).warnings.join(), /regular expressions/);
  }
  assert.equal((await all.import('a', file('(name):20.0.0.0-20.0.0.255'))).entries, 1);
});

test('a domain expires at the later of its times', async (context) => {
  const { all, domains, clock } = await open(context);
  await all.add('a', ['a.test']);
  await all.add('a', ['a.test', 'b.test'], { seconds: 60 });
  clock.uptime += 62;
  assert.equal(blocked(all, 'a.test b.test'), 'a.test');
  assert.equal(await domains.removeExpired(), undefined);
  assert.deepEqual(all.entries('a'), [{ list: 'a', entry: 'a.test' }]);
});

test('domains outlast a restart, and a damaged file is a failure until the next import', async (context) => {
  const { all, folder } = await open(context);
  const names = Array.from({ length: 5000 }, (_, at) => `n${at}.test`).join(' ');
  await all.import('a', file(names.replaceAll(' ', '\n')));
  assert.equal(blocked((await open(context, folder)).all, names), names);
  appendFileSync(join(folder, 'a.domains'), 'x');
  const { all: damaged } = await open(context, folder);
  assert.equal(damaged.status()?.state, 'failure');
  await assert.rejects(damaged.add('a', ['b.test']), INVALID);
  await damaged.import('a', file('b.test'));
  assert.deepEqual(damaged.status(), { state: 'ok', message: '1 domain in 1 list' });
});

test('domains that cannot be saved apply with a warning, and are saved later', async (context) => {
  const { all, domains, folder } = await open(context, join(temporaryFolder(), 'block'));
  writeFileSync(folder, '');
  assert.match((await all.add('a', ['a.test'])).warnings.join(), /in force, but not saved/);
  for (const lost of [folder, join(folder, 'a.domains')]) {
    rmSync(lost);
    await domains.saveAgain();
    assert.ok((await DomainLists.open(folder)).blocker('a.test'));
  }
});

test('a list has its addresses beside its domains, and one command deletes both kinds', async (context) => {
  const { all } = await open(context);
  const entriesOf = (list: string): string[] => all.entries(list).map(({ entry }) => entry);
  await all.add('addresses', ['20.0.0.9']);
  await all.add('mixed', ['20.0.0.1', '20.0.0.2', '20.0.0.3', 'a.test', 'b.test']);
  assert.deepEqual(
    ['addresses', 'mixed', 'other'].map((list) => all.has(list)),
    [true, true, false],
  );
  assert.deepEqual(entriesOf('addresses'), ['20.0.0.9']);
  assert.throws(() => all.entries('other'), { code: 'BLOCK_LIST_NOT_FOUND' });
  assert.equal((await all.delete('mixed', ['20.0.0.1', 'a.test'])).removed, 2);
  assert.equal((await all.delete('mixed', ['20.0.0.2'], { rollbackSeconds: 60 })).entries, 2);
  assert.deepEqual(entriesOf('mixed'), ['20.0.0.3', 'b.test']);
});

test('addresses and domains are exempted together, until their exemptions are deleted', async (context) => {
  const { all } = await open(context);
  await all.add('a', ['20.0.0.1', 'a.test']);
  assert.deepEqual(await all.exempt('add', ['20.0.0.1', 'a.test']), ['20.0.0.1', 'a.test']);
  assert.equal(blocked(all, '20.0.0.1 a.test'), '');
  assert.deepEqual(await all.exempt('delete', ['20.0.0.1', 'a.test']), []);
  assert.equal(blocked(all, '20.0.0.1 a.test'), '20.0.0.1 a.test');
});

test('deleting an exception does not warn that its domain is blocked', async (context) => {
  const { all } = await open(context);
  await all.add('a', ['ads.test', '@@||mine.ads.test^']);
  assert.deepEqual((await all.delete('a', ['@@||mine.ads.test^'])).warnings, []);
  assert.equal(blocked(all, 'mine.ads.test'), 'mine.ads.test');
});

test('the status has no line without lists, and counts addresses and domains', async (context) => {
  const { all } = await open(context);
  assert.equal(all.status(), undefined);
  await all.add('a', ['20.0.0.1']);
  assert.equal(all.status()?.message, '1 entry in 1 list');
  await all.add('a', ['a.test', 'b.test']);
  assert.equal(all.status()?.message, '1 entry in 1 list; 2 domains in 1 list');
});

test('the options of addresses work for an import without domains, and not for deleting a domain', async (context) => {
  const { all } = await open(context);
  assert.equal('domains' in (await all.import('a', file('20.0.0.1'), { inbound: true })), false);
  await all.add('b', ['ads.test']);
  await assert.rejects(all.delete('b', ['ads.test'], { rollbackSeconds: 60 }), INVALID);
  assert.deepEqual((await all.add('b', ['@@||mine.ads.test^'])).warnings, []);
});

test('a change of only domains leaves the addresses alone, even if their file is damaged', async (context) => {
  const { host } = await startHost(context);
  mkdirSync(host.folder, { recursive: true });
  for (const name of ['a.list', '_exempt.list']) writeFileSync(join(host.folder, name), 'damaged');
  const all = new AllLists(await host.start(), await DomainLists.open(temporaryFolder()));
  assert.equal((await all.add('a', ['a.test'])).added, 1);
  assert.equal((await all.delete('a', ['a.test'])).removed, 1);
  assert.deepEqual(await all.exempt('add', ['b.test']), ['b.test']);
});

test('no domain is deleted from a list whose domains cannot be read, and the status counts none of them', async (context) => {
  const folder = temporaryFolder();
  writeFileSync(join(folder, 'a.domains'), 'damaged');
  const { all } = await open(context, folder);
  await assert.rejects(all.delete('a', ['a.test']), INVALID);
  assert.doesNotMatch(all.status()?.message ?? '', /0 domains/);
});

test('a list with only domains exists, and an import reports its skipped lines also without any domain left', async (context) => {
  const { all } = await open(context);
  await all.add('a', ['ads.test']);
  assert.deepEqual([all.has('a'), all.status()?.state], [true, 'ok']);
  const { domains, skipped } = await all.import('a', file('! x\n/a/'), { allowEmpty: true });
  assert.deepEqual([domains, skipped, all.has('a')], [0, 1, false]);
});
