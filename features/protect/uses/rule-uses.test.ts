import assert from 'node:assert/strict';
import { test } from 'node:test';
import { questionsTo } from '../../../cluster/questions.test-support.ts';
import { namedBy } from '../../../observe/index.ts';
import { serviceId } from '../../suggest/index.ts';
import { protectionText } from '../cli/text.ts';
import { Site, WEB_API, WEB_DB } from '../site.test-support.ts';
import { RuleUses, type Use } from './rule-uses.ts';

const DAY = 86_400_000;

/** An enforced site. Each list is that of a new agent, whose history has only what was used since the last one. */
async function enforced(...added: string[]) {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  site.connect(WEB_DB, WEB_API);
  await site.protect('enforce');
  if (added.length > 0) await site.protect('add', { names: ['shop/web'], entries: added });
  let stored: Use[] | undefined;
  const listAfter = async (days: number) => {
    const uses = new RuleUses({
      file: { load: async () => stored, save: async (state) => void (stored = state) },
      questions: questionsTo(site.hosts),
      lines: () => site.protector.view().protection.lines,
      observe: async () => ({ seen: site.seen.splice(0), lookups: site.lookups, running: [] }),
      outages: () => site.outages,
      now: () => site.now,
    });
    await uses.load();
    await uses.save();
    site.now += days * DAY;
    return uses.annotate(site.protector.get().rules);
  };
  const unusedAfter = async (days: number) =>
    (await listAfter(days)).flatMap(({ entry, isUnused }) => (isUnused ? entry : []));
  return { site, listAfter, unusedAfter };
}

test('a rule keeps its last use beyond the history, and is offered for removal after 90 days without one', async () => {
  const { site, listAfter, unusedAfter } = await enforced();
  assert.deepEqual(await unusedAfter(60), []);
  site.connect(WEB_DB);
  const rules = await listAfter(31);
  const lastUsed = (entry: string) =>
    rules.find((rule) => rule.entry.startsWith(entry))?.lastUsed?.slice(0, 10);
  assert.deepEqual(['api.example', 'db@shop', 'web@shop'].map(lastUsed), [
    '2026-03-01',
    '2026-04-30',
    '2026-04-30',
  ]);
  assert.match(
    protectionText({ scopes: [], rules }),
    /three months:\n {2}weir protect 'shop\/web' --remove 'api\.example:443\/tcp'\n$/,
  );
});

test('each kind of entry is used by its own connections and lookups, and a ping is never unused', async () => {
  const pairs = [
    ['*.cdn.example:443', '*.img.example:443'],
    ['192.168.1.0/24:445', '192.168.2.0/24:445'],
    ['internet:8000-8010', 'internet:9000'],
    ['mx.example:53/udp', 'ns.example:53/udp'],
  ];
  const { site, unusedAfter } = await enforced(...pairs.flat(), 'db/icmp');
  await unusedAfter(60);
  site.connect(
    WEB_DB,
    WEB_API,
    'shop/web a.cdn.example 443',
    'shop/web 192.168.1.9 445',
    'shop/web 44.0.0.1 8005',
  );
  const { name, labels } = site.members.get('shop/web')!;
  site.lookups.push({ client: serviceId(namedBy(name, labels)), text: 'mx.example', lastSeen: site.now });
  const unused = (await unusedAfter(31)).map((entry) => entry.replace('/tcp', ''));
  assert.deepEqual(unused.toSorted(), pairs.map(([, other]) => other!).toSorted());
});

test('no rule is unused while a host does not answer, has used it, or was off', async () => {
  const { site, listAfter, unusedAfter } = await enforced();
  site.outages.push([site.now, site.now + 10 * DAY]);
  assert.deepEqual(await unusedAfter(95), []);
  assert.equal((await unusedAfter(10)).length, 3);
  site.hosts.set('second', () => Promise.reject(new Error('down')));
  assert.deepEqual(await unusedAfter(0), []);
  site.hosts.set('second', async () => ({
    uses: [['shop/web egress api.example:443/tcp', 0, site.now]],
    outages: [],
  }));
  assert.equal((await listAfter(0)).filter(({ isUnused }) => isUnused).length, 2);
});
