import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DB_OUT, enforcedSite, Site, WEB_DB } from './site.test-support.ts';

const NAMES = ['shop/web', 'shop/db', 'job'];
const [SEEN, UNSEEN, REFUSED] = ['shop/web 203.0.113.1 22', 'shop/web 203.0.113.2 22', 'job 203.0.113.3 22'];

/** For a minute, `DB_OUT` is allowed and shop/web learns. For a day, `REFUSED` is denied to a container that learns. */
async function timedSite(): Promise<Site> {
  const site = await enforcedSite();
  site.run('job');
  site.connect(DB_OUT, REFUSED);
  await site.decide('allow', `denied ${DB_OUT}/tcp`, { seconds: 60 });
  await site.decide('deny', `new ${REFUSED}/tcp`, { seconds: 86_400 });
  await site.protect('learn', { names: ['shop/web'], seconds: 60 });
  site.expect([DB_OUT, SEEN], [REFUSED]);
  return site;
}

async function restart({ disk }: Site, laterMs: number): Promise<Site> {
  const next = new Site(NAMES, 'on', laterMs);
  next.disk.value = disk.value;
  await next.policy.load();
  return next;
}

test('a stopping agent withdraws timed permissions but not what was learned, and the next one restores them', async () => {
  const site = await timedSite();
  await site.protector.withdrawal.withdraw(Infinity);
  await site.protector.withdrawal.withdraw(site.now);
  site.expect([WEB_DB, SEEN], [DB_OUT, UNSEEN, REFUSED]);
  (await restart(site, 10_000)).expect([DB_OUT, UNSEEN], [REFUSED]);
  await site.protect('learn', { names: ['shop/db'], seconds: 60 });
  site.expect([WEB_DB], [DB_OUT, UNSEEN, REFUSED]);
});

test('a starting agent applies no overdue permission, unless the clock is set back', async () => {
  const site = await restart(await timedSite(), 100_000);
  site.expect([WEB_DB], [DB_OUT, UNSEEN, REFUSED]);
  site.now -= 90_000;
  site.policy.applyAgain();
  site.expect([DB_OUT]);
});

test('permissions end in time although the policy cannot be changed', async () => {
  const site = await timedSite();
  site.disk.isFull = true;
  site.now = site.protector.nextEnd;
  await assert.rejects(site.protector.expire(), /disk is full/);
  site.expect([], [DB_OUT]);
  site.now += 1_000;
  await assert.rejects(site.protector.expire(), /disk is full/);
  site.expect([WEB_DB, SEEN], [DB_OUT, UNSEEN]);
});

test('permissions are withdrawn although the connections cannot be read', async () => {
  const site = await timedSite();
  site.hosts.set('broken', () => assert.fail('cannot read'));
  await site.protector.withdrawal.withdraw(Infinity);
  site.expect([WEB_DB], [DB_OUT, SEEN, REFUSED]);
});

test('a repeated withdrawal applies nothing again, until more is due', async (context) => {
  const site = await timedSite();
  const applied = context.mock.method(site.policy, 'applyAgain').mock;
  const end = site.protector.nextEnd;
  for (const time of [end, end + 1]) await site.protector.withdrawal.withdraw(time);
  assert.equal(applied.callCount(), 1);
  await site.protector.withdrawal.withdraw(end + 1_000);
  assert.equal(applied.callCount(), 2);
});

test('a slow withdrawal does not bring back what a later one has withdrawn', async () => {
  const site = await timedSite();
  site.now += 60_000;
  site.connect('shop/db 203.0.113.4 22');
  await site.decide('allow', 'denied shop/db 203.0.113.4 22/tcp', { seconds: 600 });
  let answer = (): void => {};
  site.hosts.set('slow', () => new Promise<void>((resolve) => (answer = resolve)));
  const slow = site.protector.withdrawal.withdraw(site.now);
  site.hosts.clear();
  await site.protector.withdrawal.withdraw(Infinity);
  answer();
  await slow;
  site.expect([SEEN], ['shop/db 203.0.113.4 22']);
});

test('a starting agent ends only the learning that is overdue', async () => {
  (await restart(await timedSite(), 100_000)).expect(['job 203.0.113.4 22'], [UNSEEN]);
});
