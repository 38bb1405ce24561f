import assert from 'node:assert/strict';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { DB_OUT, DB_WEB, enforcedSite, manyServers, Site, WEB_API, WEB_DB } from '../site.test-support.ts';
import { findChoices } from './choices.ts';
import { EntryFile } from './entry-file.ts';
import { toSighting } from './sighting.ts';

const DENIAL = 'denied shop/db shop/web 80/tcp';

test('the entry of a refused lookup says that it opens all ports', async () => {
  const site = await enforcedSite();
  site.connect('shop/db mq.test 443');
  const entry = site.protector.entries.list().find(({ server }) => server === 'mq.test')!;
  const noteWith = (more: object) =>
    findChoices(site.protector.view(), toSighting({ ...entry.flow!, ...more }, 'denied')!).note ?? '';
  assert.match(noteWith({ dnsName: 'mq.test' }), /opens all ports of this name/);
  assert.doesNotMatch(noteWith({}), /all ports/);
});

test('a denial is listed and announced once, with its first and last time on all hosts', async () => {
  const [site, other] = [await enforcedSite(), await enforcedSite()];
  let announced = 0;
  site.protector.entries.onAdded.add(() => void announced++);
  site.hosts.set('other', () => other.protector.report());
  other.now += 5_000;
  for (const each of [site, site, other]) each.connect(DB_WEB);
  const { firstSeen, lastSeen, count } = (await site.entries()).get(DENIAL)!;
  assert.deepEqual(
    [await site.open(), announced, count, Date.parse(lastSeen) - Date.parse(firstSeen)],
    [[DENIAL], 1, 3, 5_000],
  );
});

test('allowing an entry adds the rules that it shows at both ends, whether a label or the protection closes them', async () => {
  for (const ofClient of [[], ['container:weir.egress=none']])
    for (const ofServer of [[], ['container:weir.ingress=none']]) {
      const site = new Site(['blog/db', 'blog/web']);
      site.run('shop/db', ...ofClient);
      site.run('shop/web', ...ofServer);
      await site.protect('enforce', { names: ['shop'] });
      site.expect([], [DB_WEB]);
      const { allows, id } = (await site.entries()).get(DENIAL)!;
      const { added } = await site.decide('allow', DENIAL);
      assert.deepEqual(
        added,
        allows.map((rule) => ({ ...rule, decision: id })),
      );
      site.expect([DB_WEB], ['blog/db shop/web 80', 'shop/db blog/web 80', 'shop/db shop/web 81']);
    }
});

test('a denied entry does not come back until the decision is undone', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  const { added, revision } = await site.decide('deny', DENIAL);
  const ids = [added[0]!.decision!];
  site.expect([], [DB_WEB]);
  assert.deepEqual(await site.open(), []);
  assert.equal((await site.protector.decide({ action: 'deny', ids })).revision, revision);
  await assert.rejects(site.protector.decide({ action: 'allow', ids }), /another decision/);
  await assert.rejects(site.protector.decide({ action: 'allow', ids: ['nothing'] }), /not open/);
  await site.protector.decide({ action: 'undo', ids });
  site.expect([], [DB_WEB]);
  assert.deepEqual(await site.open(), [DENIAL]);
});

test('a decision with --for ends at its time', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  await site.decide('allow', DENIAL, { seconds: 60 });
  await site.protector.expire();
  site.expect([DB_WEB]);
  site.now += 60_000;
  await site.protector.expire();
  site.expect([WEB_DB], [DB_WEB]);
});

test('a new connection that the user denies ends at once, and is not learned', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  const unwanted = ['shop/web ads.example 443', DB_OUT, DB_WEB];
  site.expect([WEB_API, ...unwanted]);
  for (const each of unwanted) await site.decide('deny', `new ${each}/tcp`);
  site.expect([WEB_API, 'shop/web ads.example 22'], unwanted);
  assert.doesNotMatch(JSON.stringify((await site.protect('enforce')).added), /ads/);
  site.expect([WEB_API], unwanted);
  assert.deepEqual(await site.open(), []);
});

test('allowing keeps the rules on requests of a label, and what it adds ends when the label changes', async () => {
  const site = await enforcedSite();
  site.run('shop/web', 'container:weir.ingress=db:80 GET /a');
  site.connect(DB_WEB);
  await site.decide('allow', DENIAL);
  assert.deepEqual(await site.open(), []);
  site.expect([`${DB_WEB} GET /a`], [`${DB_WEB} POST /b?c`, `${DB_WEB} POST /admin`]);
  assert.match((await site.entries()).get(DENIAL)!.note!, /adds only POST \/b, and also opens any query/);
  await site.decide('allow', DENIAL);
  site.expect([`${DB_WEB} POST /b?c`], [`${DB_WEB} POST /admin`]);
  site.run('shop/web', 'container:weir.ingress=none');
  site.expect([], [`${DB_WEB} POST /b?c`]);
});

test('allowing is refused, and changes nothing, if another rule would still deny the connection', async () => {
  const site = await enforcedSite();
  site.run('shop/web', 'weir:image-ingress=none');
  site.connect(DB_WEB);
  const { revision } = site.policy;
  await assert.rejects(site.decide('allow', DENIAL), /would still deny/);
  assert.equal(site.policy.revision, revision);
});

test('allowing a blocked domain is refused', async () => {
  const site = await enforcedSite();
  site.connect('shop/db mq.test 443');
  site.blocked.push('mq.test');
  await assert.rejects(
    site.decide('allow', 'denied shop/db mq.test 443/tcp'),
    /block list manual has mq.test/,
  );
});

test('an entry ends when a new label allows it, or when it is older than the history', async () => {
  const site = await enforcedSite();
  site.connect(DB_OUT, 'shop/web ads.example 443');
  site.run('shop/db', 'container:weir.egress=world');
  assert.deepEqual(await site.open(), ['denied shop/web ads.example 443/tcp']);
  site.now += 31 * 86_400_000;
  assert.deepEqual(await site.open(), []);
});

test('the denials of a sandbox and of a deny rule are not listed', async () => {
  const site = new Site(['shop/db']);
  site.run('box', 'weir:only-labels=true');
  const text = '[{labels: [explicit], endpointSelector: {}, egressDeny: [{toCIDR: [203.0.113.9]}]}]';
  await site.policy.import([{ name: 'f', text }], { replaceAll: false });
  site.expect([], [DB_OUT, 'box api.example 443']);
  assert.deepEqual(await site.open(), []);
});

test('scanners are one line that cannot be allowed, and allowing the LAN opens nothing to them', async () => {
  const site = await enforcedSite();
  const scans = ['203.0.113.1 shop/web 80', '203.0.113.2 shop/web 80', '203.0.113.3 shop/db 5432'];
  site.connect(...scans, '192.168.1.5 shop/web 80');
  assert.deepEqual(await site.open(), [
    'denied 192.168.0.0/16 shop/web 80/tcp',
    'denied world (closed ports)',
  ]);
  await assert.rejects(site.protector.decide({ action: 'allow', ids: ['outside'] }), /--outside/);
  await site.decide('allow', 'denied 192.168.0.0/16 shop/web 80/tcp');
  await site.protector.decide({ action: 'deny', ids: ['outside'] });
  site.expect(['192.168.1.5 shop/web 80'], scans);
  assert.deepEqual(await site.open(), []);
});

test('the entry for scanners shows the lines that denying it adds, and its ID undoes them', async () => {
  const site = await enforcedSite();
  const scans = ['203.0.113.1 shop/web 80', '203.0.113.3 shop/db 5432'];
  site.connect(...scans);
  const { denies = [] } = (await site.entries()).get('denied world (closed ports)')!;
  const { added } = await site.protector.decide({ action: 'deny', ids: ['outside'] });
  assert.equal(denies.length, 2);
  assert.deepEqual(
    added.map(({ decision: _decision, group: _group, ...line }) => line),
    denies,
  );
  const { removed } = await site.protector.decide({ action: 'undo', ids: ['outside'] });
  assert.deepEqual(new Set(removed), new Set(added));
});

test('past the limit, the entries of a client are folded, and one decision gives it the internet', async () => {
  const site = await enforcedSite();
  site.connect(...manyServers('shop/db', 60), 'shop/db 10.0.0.1 22');
  const entries = await site.entries();
  assert.equal(entries.size, 52);
  assert.match(entries.get('denied shop/db (others)')!.note!, /folded/);
  await site.decide('deny', 'denied shop/db 203.0.113.0 6000/tcp');
  await site.decide('allow', 'denied shop/db internet');
  assert.deepEqual(await site.open(), ['denied shop/db (others)']);
  site.expect([DB_OUT], ['shop/db 10.0.0.1 22', 'shop/db 203.0.113.0 6000']);
});

test('past the limit of a host, all further entries are one', async () => {
  const site = await enforcedSite();
  site.connect(DB_OUT);
  const [entry] = (await site.protector.report()).entries;
  site.protector.entries.restore(
    Array.from({ length: 999 }, (_, at) => ({ ...entry!, id: `${at}`, client: `${at}` })),
  );
  site.connect(DB_WEB, 'shop/web ads.example 443');
  assert.deepEqual(
    site.protector.entries
      .list()
      .slice(1_000)
      .map(({ client, count }) => [client, count]),
    [['(others)', 2]],
  );
});

test('open entries outlast a restart, and a damaged file only causes a warning', async (context) => {
  const folder = temporaryFolder();
  const [path, log] = [join(folder, 'review.json'), { warn: context.mock.fn() }];
  const [site, next] = [await enforcedSite(), await enforcedSite()];
  site.connect(DB_WEB);
  await new EntryFile(path, site.protector.entries).save();
  await new EntryFile(path, next.protector.entries).load(log);
  writeFileSync(path, '{"vers');
  await new EntryFile(path, next.protector.entries).load(log);
  assert.deepEqual([await next.entries(), log.warn.mock.callCount()], [await site.entries(), 1]);
});

test('a new entry is saved at once, and a change of only its count after ten minutes or at the end', async (context) => {
  const folder = temporaryFolder();
  let now = 0;
  context.mock.method(performance, 'now', () => now);
  const [site, path] = [await enforcedSite(), join(folder, 'review.json')];
  const file = new EntryFile(path, site.protector.entries);
  const isWritten = async (connections: string[], isLast = false): Promise<boolean> => {
    rmSync(path, { force: true });
    site.connect(...connections);
    await file.save(isLast);
    return existsSync(path);
  };
  assert.deepEqual([await isWritten([DB_WEB]), await isWritten([DB_WEB])], [true, false]);
  now += 600_000;
  assert.deepEqual([await isWritten([]), await isWritten([], true)], [true, false]);
  assert.equal(await isWritten([DB_WEB], true), true);
});

test('an unknown decision cannot be undone, and a lasting one is not made temporary by a repetition', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  const ids = [(await site.decide('allow', DENIAL)).added[0]!.decision!];
  await assert.rejects(site.protector.decide({ action: 'undo', ids: [...ids, 'none'] }), /no decision has/);
  await assert.rejects(site.protector.decide({ action: 'allow', ids, seconds: 60 }), /another decision/);
  site.expect([DB_WEB]);
});

test('the entry for all other servers is hidden for a day, and any other entry for good', async () => {
  const site = await enforcedSite();
  site.connect(...manyServers('shop/db', 50), 'shop/db 10.0.0.1 22');
  const [folded] = (await site.decide('deny', 'denied shop/db (others)')).added;
  assert.equal(Date.parse(folded?.until ?? ''), site.now + 86_400_000);
  const [single] = (await site.decide('deny', 'denied shop/db 203.0.113.0 6000/tcp')).added;
  assert.equal(single?.until, undefined);
});

test('an entry that is named twice gets its lines once', async () => {
  const site = await enforcedSite();
  site.connect(DB_OUT);
  const [id = ''] = [...(await site.entries()).values()].map((entry) => entry.id);
  const { added } = await site.protector.decide({ action: 'allow', ids: [id, id] });
  assert.equal(added.length, 1);
});

test('allowing a blocked domain is refused too if a container has refused its lookup', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  const [entry] = (await site.protector.report()).entries;
  const lookup = { ...entry!, ...toSighting({ ...entry!.flow!, dnsName: 'mq.test' }, 'denied')! };
  site.protector.entries.restore([lookup]);
  site.blocked.push('mq.test');
  await assert.rejects(site.protector.decide({ action: 'allow', ids: [lookup.id] }), /block list manual/);
});

test('a file of another version is skipped, and what a crash has left beside it is removed', async (context) => {
  const folder = temporaryFolder();
  const [path, log] = [join(folder, 'review.json'), { warn: context.mock.fn() }];
  const [site, next] = [await enforcedSite(), await enforcedSite()];
  site.connect(DB_WEB);
  writeFileSync(path, JSON.stringify({ version: 2, entries: site.protector.entries.list() }));
  writeFileSync(`${path}.1-1.tmp`, '');
  await new EntryFile(path, next.protector.entries).load(log);
  assert.deepEqual(
    [await next.open(), log.warn.mock.callCount(), existsSync(`${path}.1-1.tmp`)],
    [[], 1, false],
  );
});
