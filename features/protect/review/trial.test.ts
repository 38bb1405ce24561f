import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DB_OUT, DB_WEB, enforcedSite, Site, WEB_API, WEB_DB } from '../site.test-support.ts';
import { trialSighting } from './trial.ts';

async function triedSite(site = new Site(['shop/web', 'shop/db'])): Promise<Site> {
  await site.protect('learn');
  site.expect([WEB_DB, WEB_API]);
  await site.protect('trial');
  return site;
}

const OTHER_NAME = `${WEB_API} SNI other.example`;

test('a trial denies nothing, and lists exactly what enforcing then denies', async () => {
  const site = await triedSite();
  const denied = [DB_OUT, DB_WEB, '203.0.113.5 shop/web 80', OTHER_NAME];
  site.expect([WEB_DB, WEB_API, `${WEB_API} SNI api.example`, ...denied]);
  assert.deepEqual(await site.open(), [
    'trial shop/db 203.0.113.9 443/tcp',
    'trial shop/db shop/web 80/tcp',
    'trial shop/web api.example 443/tcp',
    'trial world shop/web 80/tcp',
  ]);
  const { added, notes } = await site.protect('enforce');
  assert.deepEqual(added, []);
  assert.match(notes.join(), /`weir review` has 4 of these open/);
  site.expect([WEB_DB, WEB_API], denied);
});

test('the traffic of a trial passes the proxy', async () => {
  const { policy } = await triedSite();
  const ports = policy.rules.flatMap(({ egress = [] }) => egress).flatMap(({ toPorts = [] }) => toPorts);
  assert.ok(ports.some(({ serverNames }) => serverNames?.includes('*')));
});

test('a lookup that would be refused is listed until its connection is, and that of a container is not', async () => {
  const site = await triedSite();
  for (const name of ['api.example', 'backup.example', 'mx.example']) site.lookUp('shop/web', name);
  site.lookUp('shop/web', 'db.shop_default', ['10.210.0.3']);
  site.expect(['shop/web backup.example 8000']);
  assert.deepEqual(await site.open(), [
    'trial shop/web backup.example 8000/tcp',
    'trial shop/web mx.example lookup',
  ]);
  await site.decide('allow', 'trial shop/web backup.example 8000/tcp');
  const { added } = await site.decide('allow', 'trial shop/web mx.example lookup');
  assert.deepEqual([added.map(({ entry }) => entry), await site.open()], [['mx.example:53/udp'], []]);
});

test('a broadcast that only its receiver would deny is an entry of that receiver', async () => {
  const site = await triedSite();
  site.connect(DB_WEB);
  const flow = { ...site.protector.entries.list().at(-1)!.flow!, protocol: 'UDP', broadcast: true } as const;
  await site.protect('add', { names: ['shop/db'], entries: ['broadcast'] });
  const { client, server } = trialSighting(site.protector.view(), flow, new Set())!;
  assert.deepEqual([client, server], ['broadcast', 'shop/web']);
});

test('a label and a denial stay in force during a trial', async () => {
  const site = new Site(['shop/web']);
  site.run('shop/db', 'container:weir.egress=none');
  await triedSite(site);
  site.expect(['shop/web ads.example 443'], [DB_OUT]);
  await site.decide('deny', 'trial shop/web ads.example 443/tcp');
  site.expect([WEB_API], ['shop/web ads.example 443']);
});

test('only its name takes an enforced project back into a trial', async () => {
  const site = await enforcedSite();
  await site.protect('trial');
  site.expect([], [DB_OUT]);
  await site.protect('trial', { names: ['shop'] });
  site.expect([DB_OUT]);
});
