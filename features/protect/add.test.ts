import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { enforcedSite, Site } from './site.test-support.ts';

const add = (site: Site, name: string, entry: string, more: Partial<api.ProtectionRequest> = {}) =>
  site.protect('add', { names: [name], entries: [entry], ...more });

test('an added pattern holds at once, can be added again, and outlasts further learning', async () => {
  const site = await enforcedSite();
  const check = (): void =>
    site.expect(['shop/web a.cdn.example 443'], ['shop/web a.cdn.example 22', 'shop/db a.cdn.example 443']);
  const { revision } = await add(site, 'shop/web', '*.cdn.example:443');
  check();
  assert.equal((await add(site, 'shop/web', '*.cdn.example:443')).revision, revision);
  await site.protect('learn', { seconds: 60 });
  await site.protect('enforce');
  check();
  await site.protect('remove', { names: ['shop/web'], entries: ['*.cdn.example:443'] });
  site.expect([], ['shop/web a.cdn.example 443']);
});

test('an entry with a container opens both ends, and only that container', async () => {
  const site = await enforcedSite([], new Site(['shop/web', 'shop/db', 'blog/db', 'backup']));
  await add(site, 'shop/web', 'db:5432/tcp');
  await add(site, 'blog/db', 'backup:5432, 192.168.0.0/16:5432', { direction: 'ingress' });
  site.expect(
    ['shop/web shop/db 5432', 'backup blog/db 5432', '192.168.1.5 blog/db 5432'],
    ['shop/web blog/db 5432', 'shop/web shop/db 22', 'shop/db shop/web 5432', 'backup shop/db 5432'],
  );
});

test('--add internet restricts a service without learning: it keeps its clients and its project, but loses the LAN', async () => {
  const site = new Site(['shop/web', 'shop/db', 'blog/db']);
  await add(site, 'shop/web', 'internet');
  site.expect(
    [
      'shop/web any.example 8000',
      'shop/web 20.0.0.1 22',
      'shop/web shop/db 5432',
      '198.51.100.30 shop/web 80',
      'shop/db 192.168.1.9 80',
    ],
    ['shop/web 192.168.1.9 80', 'shop/web nas.lan 80', 'shop/web blog/db 5432'],
  );
});

test('an entry that cannot work is refused with its reason, and changes nothing', async () => {
  const site = await enforcedSite();
  site.run('shop/own', 'container:weir.egress=db:5432');
  site.expect([], ['shop/db ads.example 443']);
  await site.decide('deny', 'denied shop/db ads.example 443/tcp');
  const { revision } = site.policy;
  for (const [name, entry, reason] of [
    ['shop/web', 'api.example:99999', /99999/],
    ['shop/web', 'https://api.example', /https/],
    ['shop/web', 'api.example:443 GET /a', /not one peer with a port/],
    ['shop/web', '@github', /@github/],
    ['shop/web', 'a=b#c', /a=b#c/],
    ['shop/web', ' ', /is empty/],
    ['shop/web', 'cahce:6379', /no such service/],
    ['shop/own', 'api.example:443', /a label or an imported rule/],
    ['shop/db', 'ads.example:443/tcp', /was denied/],
  ] as const)
    await assert.rejects(add(site, name, entry), { code: 'PROTECT_ENTRY_REFUSED', message: reason });
  await assert.rejects(add(site, 'shop/web', 'a.example:80', { direction: 'ingress' }), {
    code: 'PROTECT_ENTRY_REFUSED',
  });
  await assert.rejects(site.protect('add', { entries: ['internet'] }), /all containers/);
  assert.equal(site.policy.revision, revision);
});

test('internet restricts a container that learns at once, and another entry says that it stays open', async () => {
  const site = new Site(['previewer']);
  await site.protect('learn');
  const add = (entry: string) => site.protect('add', { names: ['previewer'], entries: [entry] });
  assert.match((await add('a.example:443')).notes.join(), /previewer stays open until/);
  assert.deepEqual((await add('internet')).notes, []);
  site.expect(['previewer b.example 443'], ['previewer nas.lan 445']);
});
