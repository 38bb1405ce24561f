/** The rules of published lists mean what they mean to AdGuard and Pi-hole, or the import says that they do not. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { AllLists } from './all-lists.ts';
import { DomainLists } from './domains/domain-lists.ts';
import { file, startHost } from './host.test-support.ts';

async function open(context: TestContext): Promise<AllLists> {
  return new AllLists((await startHost(context)).lists, await DomainLists.open(temporaryFolder()));
}

function assertVerdicts(all: AllLists, blocked: string, free: string): void {
  const names = `${blocked} ${free}`.split(' ');
  assert.equal(names.filter((name) => all.check(name).blocked).join(' '), blocked);
}

test('a rule with wildcards or without an anchor blocks the names that fit it', async (context) => {
  const all = await open(context);
  for (const [rule, blocked, free] of [
    ['||*.actor^', 'a.actor b.a.actor', 'a.factor actor.test'],
    ['||*.a.test^', 'x.a.test y.x.a.test', 'a.test xa.test'],
    ['.a.test^', 'x.a.test', 'a.test'],
    ['||Ad*.a.test^|', 'ad.a.test ad1.x.a.test x.ad2.a.test', 'bad.a.test a.test'],
    ['|ad*.a.test^', 'ad1.a.test', 'x.ad1.a.test'],
    ['||ab*b*ba.a.test^', 'abbba.a.test', 'abba.a.test aba.a.test acba.a.test'],
    ['||a*c*.a.test^', 'abc.a.test', 'ab.a.test'],
    ['-ads.a.test^', 'x-ads.a.test', 'ads.a.test'],
    ['://a.test^', 'a.test', 'x.a.test'],
  ] as const) {
    assert.deepEqual((await all.import('a', file(rule))).warnings, [], rule);
    assertVerdicts(all, blocked, free);
    assert.equal((await all.delete('a', [all.entries('a')[0]!.entry])).entries, 0, rule);
  }
});

test('an exception with a wildcard lifts only the names that fit it', async (context) => {
  const all = await open(context);
  await all.import('a', file('||t.example^', '@@||go*.t.example^|', '@@-ds.t.example^|'));
  assertVerdicts(all, 't.example ago.t.example', 'go.t.example x.go2.t.example 1-ds.t.example');
});

test('each exception that cannot be applied is named, or counted after the tenth', async (context) => {
  const all = await open(context);
  const lost = ['@@/^go/', '@@||a.test^$dnstype=A', '@@||go*.test^', '@@||a.*^', '@@||a.test'];
  const { warnings, skipped } = await all.import('a', file('||a.test^', '/x/', ...lost, ...lost, ...lost));
  assert.equal(skipped, 16);
  assert.match(warnings[0]!, /^list.txt: cannot apply these exceptions.*; and 5 more$/);
  for (const [at, rule] of lost.entries()) assert.ok(warnings[0]!.includes(`line ${at + 3}: ${rule};`), rule);
});

test('patterns beyond the limit are skipped with a warning, but not those for all subdomains', async (context) => {
  const all = await open(context);
  const rules = Array.from({ length: 2_001 }, (_, at) => `||a*.n${at}.test^`);
  const { entries, warnings } = await all.import('a', file(...rules, '||*.b.test^'));
  assert.equal(entries, 2_001);
  assert.match(warnings.join(), /skipped 1 \(more than 2000 patterns\)/);
});

test('$badfilter disables its rule in any line and file of the import, and says if it finds none', async (context) => {
  const all = await open(context);
  const { warnings } = await all.import('a', [
    file(
      '||a.test^$badfilter',
      '||a.test^',
      '||x.a.test^',
      '||b.test^$important',
      '||c.test^',
      '@@||c.test^',
    ),
    file('||d.test^', '||b.test^$badfilter,important', '@@||c.test^$badfilter', '||e.test^$badfilter'),
  ]);
  assertVerdicts(all, 'x.a.test c.test d.test', 'a.test b.test e.test');
  assert.match(warnings.join(), /^\$badfilter does not reach other lists, and 1 of/);
});

test('a comment needs no space before it, and a rule for a part of a page blocks nothing', async (context) => {
  const all = await open(context);
  for (const line of [
    'a.test#note',
    'a.test#note ## more',
    'a.test ! note',
    '||a.test^#note',
    '0.0.0.0 a.test#note',
  ]) {
    await all.import('a', file(line));
    assertVerdicts(all, 'a.test', 'b.test');
  }
  for (const line of ['b.test##.ad', 'b.test,c.test#@#.ad', 'b.test#$#body {}', 'b.test^$image']) {
    assert.equal((await all.import('a', file(line, 'a.test'))).skipped, 1, line);
    assertVerdicts(all, 'a.test', 'b.test');
  }
  await all.import('a', file('20.0.0.1##note'));
  assertVerdicts(all, '20.0.0.1', 'a.test');
});

test('a CIDR with host bits gets a warning, as an argument and in each form of file', async (context) => {
  const all = await open(context);
  const warning = '45.1.1.1/8 stands for all of 45.0.0.0/8; write 45.1.1.1 for one address';
  assert.deepEqual((await all.add('a', ['45.1.1.1/8', '46.0.0.0/8', '47.0.0.1/32'])).warnings, [warning]);
  assert.match((await all.add('a', ['2400:cb00::1/32'])).warnings.join(), /all of 2400:cb00::\/32/);
  for (const text of ['46.0.0.0/8 # 46.1.1.1/8\n45.1.1.1/8', 'name;ip\na;45.1.1.1/8', '[\n"45.1.1.1/8"\n]'])
    assert.deepEqual((await all.import('a', file(text))).warnings, [`list.txt, line 2: ${warning}`]);
  const { warnings } = await all.import('a', file('45.1.1.1/8\n'.repeat(7)));
  assert.deepEqual(warnings.slice(5), ['2 more CIDRs have host bits']);
});
