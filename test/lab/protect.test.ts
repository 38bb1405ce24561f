/** A project learns, is enforced and changes. Each test continues with what the one before has left. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { statusOf } from './api.ts';
import { remove } from './containers.ts';
import { isDenied, isDropped, isNameRefused } from './denials.ts';
import { DRIVERS } from './driver.ts';
import { Lan } from './lan.ts';
import {
  decide,
  entryId,
  fetches,
  openEntries,
  protect,
  PUBLIC,
  startService,
  startSites,
} from './protect-lab.ts';
import { scene } from './scene.ts';

const [WEB, DB, network] = ['shop-web-1', 'shop-db-1', 'protected'];
let [web, db] = ['', ''];
let lan: Lan;
after(() => lan[Symbol.asyncDispose]());

const { test } = scene('l7', async (host) => {
  lan = await Lan.start('protect');
  await startSites(lan, host);
  await host.docker('network', 'create', ...DRIVERS, network);
  [web, db] = await Promise.all([
    startService(host, 'web', { network }),
    startService(host, 'db', { network }),
  ]);
});

test('a new domain can be denied while a project learns, and others at its address still pass', async (host) => {
  assert.match(await host.weir('protect', '--all'), /^shop: learn$/m);
  await fetches(host, WEB, 'db', 'api.example', 'ads.example');
  await host.runIn(WEB, 'ping', '-c', '1', db);
  await decide(host, 'deny', 'new shop/web ads.example 80/tcp');
  await eventually(async () =>
    assert.match((await host.attemptIn(WEB, 'curl', '-sSf', 'ads.example')).stderr, /403/),
  );
  await fetches(host, WEB, 'api.example');
});

test('--enforce allows only what was seen', async (host) => {
  await entryId(host, 'new shop/web shop/db icmp');
  assert.match(
    await host.weir('protect', '--all', '--enforce', '--yes'),
    /api\.example:80\/tcp[^]*shop: enforce, after watching for \d/,
  );
  await fetches(host, WEB, 'db', 'api.example');
  await host.runIn(WEB, 'ping', '-c', '1', db);
  assert.ok(await isDropped(host, WEB, db, 81));
  assert.ok(await isDropped(host, DB, web));
  assert.ok(await isDenied(host, WEB, PUBLIC), 'another host at the address of an allowed name');
  assert.ok(await isNameRefused(host, WEB, 'ads.example'));
  assert.ok(await isNameRefused(host, DB, 'new.example'));
  await entryId(host, 'denied shop/db new.example 443/tcp');
});

test('allowing a denied connection opens both ends, and status stays Ok', async (host) => {
  const text = 'denied shop/db shop/web 80/tcp';
  const id = await entryId(host, text);
  const { state, details } = (await statusOf(host)).components['protect']!;
  assert.deepEqual([state, Number(details?.['openEntries']) > 0], ['ok', true]);
  await host.weir('review', '--allow', id);
  await fetches(host, DB, 'web');
  assert.ok(await isDropped(host, DB, web, 81));
  assert.equal((await openEntries(host)).has(text), false);
});

test('the agent ends a decision whose time is over', async (host) => {
  await decide(host, 'allow', 'denied shop/web shop/db 81/tcp', 1);
  await eventually(async () => assert.ok(await isDropped(host, WEB, db, 81)));
});

test('a redeployed service keeps its rules, and a new one is denied and reported', async (host) => {
  await remove(host, DB);
  [db] = await Promise.all([
    startService(host, 'db', { network, labels: ['version=2'] }),
    startService(host, 'worker', { network }),
  ]);
  await fetches(host, WEB, 'db');
  assert.ok(await isDropped(host, DB, PUBLIC, 8000));
  assert.ok(await isDropped(host, 'shop-worker-1', PUBLIC, 8000));
  await entryId(host, 'denied shop/worker (new service)');
  // Only web has resolved a name to this address.
  await entryId(host, `denied shop/worker ${PUBLIC} 8000/tcp`);
});

test('status warns when a service of an enforced project is on a bridge, and --off opens the project', async (host) => {
  await host.docker('network', 'connect', 'bridge', DB);
  await eventually(async () =>
    assert.match((await statusOf(host)).components['protect']!.message, /enforced, but open: shop\/db/),
  );
  await protect(host, { action: 'off', all: true });
  await fetches(host, WEB, 'db:81', 'ads.example');
});
