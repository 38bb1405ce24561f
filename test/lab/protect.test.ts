/** A project learns, is enforced and changes. Each test continues with what the one before has left. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi, statusOf } from './api.ts';
import { remove, start } from './containers.ts';
import { isDenied, isDropped, isNameRefused } from './denials.ts';
import { DRIVERS } from './driver.ts';
import { Lan } from './lan.ts';
import {
  decide,
  DNS_SERVER,
  entryId,
  HOST,
  ROUTER,
  fetches,
  openEntries,
  protect,
  PUBLIC,
  startService,
  startSites,
} from './protect-lab.ts';
import { killResolver } from './proxies.ts';
import { scene } from './scene.ts';

const [WEB, DB, network] = ['shop-web-1', 'shop-db-1', 'protected'];
let [web, db] = ['', ''];
let lan: Lan;
let outside: Awaited<ReturnType<typeof startSites>>;
after(() => lan[Symbol.asyncDispose]());

const { test } = scene('l7', async (host) => {
  lan = await Lan.start('protect');
  outside = await startSites(lan, host);
  await host.docker('network', 'create', ...DRIVERS, network);
  [web, db] = await Promise.all([
    startService(host, 'web', { network }),
    startService(host, 'db', { network }),
  ]);
});

test('a new domain can be denied while a project learns, and others at its address still pass', async (host) => {
  assert.match(await host.weir('protect', '--all'), /^shop: learn$/m);
  await fetches(host, WEB, 'db', 'api.example', 'ads.example', 'backup.example:443');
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
  await entryId(host, 'denied shop/db new.example lookup');
});

test('a new replica resolves and reaches its names while the agent is frozen, and the resolver is replaced', async (host) => {
  const labels = ['com.docker.compose.project=shop', 'com.docker.compose.service=web'];
  await start(host, 'shop-web-2', { network, labels });
  assert.ok(await isDropped(host, 'shop-web-2', PUBLIC), 'only the first replica has resolved this address');
  await killResolver(host);
  await fetches(host, WEB, 'api.example');
  process.kill(host.agentPid, 'SIGSTOP');
  try {
    await fetches(host, 'shop-web-2', 'db', 'api.example', 'backup.example:443');
    assert.match(
      (await host.attemptIn('shop-web-2', 'nslookup', '-type=a', 'late.example')).stdout,
      /SERVFAIL/,
    );
  } finally {
    process.kill(host.agentPid, 'SIGCONT');
  }
  await entryId(host, 'denied shop/web late.example lookup');
  await remove(host, 'shop-web-2');
});

test('a TLS client without an SNI reaches a learned name, and one with another SNI does not', async (host) => {
  // The site answers a handshake with plain HTTP, which the client reports as a wrong version.
  const errorOf = async (...url: string[]) =>
    (await host.attemptIn(WEB, 'curl', '-skSm', '30', ...url)).stderr;
  await fetches(host, WEB, 'backup.example:443');
  assert.match(await errorOf(`https://${PUBLIC}`), /wrong version/);
  assert.doesNotMatch(
    await errorOf('--resolve', `ads.example:443:${PUBLIC}`, 'https://ads.example'),
    /wrong version/,
  );
});

test("an entry names an intruder's program and its parent, also for a lookup and a blocked address, and counts attempts", async (host) => {
  const tries = {
    'denied shop/web 203.0.113.8 8001/tcp': 'wget -q http://203.0.113.8:8001',
    'denied shop/web intruder.example lookup': 'wget -q http://intruder.example',
    'denied shop/web direct.example lookup': `nslookup -type=a direct.example ${ROUTER}`,
    'blocked shop/web 203.0.113.99 80/tcp': 'wget -q http://203.0.113.99',
  };
  await host.weir('block', 'add', '203.0.113.99');
  const script = Object.values(tries).map((command) => `timeout 2 ${command} &`);
  await host.attemptIn(WEB, 'sh', '-c', `${script.join(' ')} wait`);
  for (const [text, command] of Object.entries(tries)) {
    await entryId(host, text);
    const { evidence, count } = (await openEntries(host)).get(text)!;
    assert.deepEqual(
      [evidence?.program, evidence?.parent, evidence?.isNewProgram, count],
      [command.split(' ')[0], 'sh', true, 1],
      text,
    );
  }
  await host.weir('block', 'delete', '203.0.113.99');
  assert.match(
    host.agentLog(Infinity),
    /urgent: shop\/web: a new program, `wget` \(started by `sh`\), tried 203\.0\.113\.8:8001\./,
  );
  assert.match(await host.weir('review', '--list'), /URGENT\. .* weir cut shop-web-1$/m);
  const rules = await host.weir('protect', '--list', 'shop/web');
  for (const entry of ['api.example:80/tcp', 'backup.example:443/tcp', 'db@shop:80/tcp'])
    assert.ok(rules.includes(`${entry} (last used `), rules);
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

test('the review can allow a client that sends another Host, or no server name', async (host) => {
  const curl = ['curl', '-sSf', '-H', 'Host: shop.example', 'api.example'];
  assert.match((await host.attemptIn(WEB, ...curl)).stderr, /403/);
  await decide(host, 'allow', 'denied shop/web api.example 80/tcp');
  await eventually(() => host.runIn(WEB, ...curl));

  const [text, hello] = ['denied shop/db new.example 443/tcp', ['curl', '-skSm', '3', `https://${PUBLIC}`]];
  await decide(host, 'allow', 'denied shop/db new.example lookup');
  await fetches(host, DB, 'new.example:443');
  await host.attemptIn(DB, ...hello);
  await decide(host, 'allow', text);
  assert.match(await host.weir('protect', '--list', 'shop/db'), /new\.example:443\/tcp any-name/);
});

test('the agent ends a decision whose time is over', async (host) => {
  await decide(host, 'allow', 'denied shop/web shop/db 81/tcp', 1);
  await eventually(async () => assert.ok(await isDropped(host, WEB, db, 81)));
});

test('a redeployed service keeps its rules, and a new one learns and is reported', async (host) => {
  await remove(host, DB);
  [db] = await Promise.all([
    startService(host, 'db', { network, labels: ['version=2'] }),
    startService(host, 'worker', { network }),
  ]);
  await fetches(host, WEB, 'db');
  assert.ok(await isDropped(host, DB, PUBLIC, 8000));
  await fetches(host, 'shop-worker-1', 'db', `${PUBLIC}:8000`);
  await entryId(host, 'new shop/worker (new service)');
  // Only web has resolved a name to this address.
  await entryId(host, `new shop/worker ${PUBLIC} 8000/tcp`);
});

test('status warns when a service of an enforced project is on a bridge, and --off opens the project', async (host) => {
  await callApi(host, '/v1/bridges', { on: false }, 'PUT');
  await host.docker('network', 'connect', 'bridge', DB);
  await eventually(async () =>
    assert.match(
      (await statusOf(host)).components['protect']!.message,
      /enforced, but open: shop\/db.*weir bridges on/,
    ),
  );
  await protect(host, { action: 'off', all: true });
  await fetches(host, WEB, 'db:81', 'ads.example');
});

test('names keep resolving through the published port of a DNS container, and at a server that the review allows', async (host) => {
  await startService(host, 'dns', { network, flags: ['-p', '53:53/udp'] });
  const { Pid } = (await host.inspect('shop-dns-1')).State;
  await once(host.machine.background(['nsenter', '-t', String(Pid), '--net', ...DNS_SERVER]).stdout!, 'data');
  await host.setResolvConf(`nameserver ${HOST}\n`);
  await Promise.all([
    startService(host, 'plain', { network }),
    startService(host, 'late', { network }),
    startService(host, 'own', { network, flags: ['--dns', HOST] }),
  ]);
  await protect(host, { action: 'learn', names: ['shop'] });
  const clients = ['shop-plain-1', 'shop-own-1'];
  for (const client of clients) await fetches(host, client, 'api.example');
  assert.doesNotMatch(
    JSON.stringify((await protect(host, { action: 'enforce', names: ['shop'] })).added),
    /internet/,
  );
  for (const client of clients) await fetches(host, client, 'api.example');

  for (const text of ['denied shop/late new.example lookup', 'denied shop/late shop/dns 53/udp'])
    await eventually(async () => {
      assert.ok(await isNameRefused(host, 'shop-late-1', 'new.example'));
      assert.ok((await openEntries(host)).has(text));
      await decide(host, 'allow', text);
    });
  await fetches(host, 'shop-late-1', 'new.example:443');
  assert.ok(await isNameRefused(host, 'shop-late-1', 'ads.example'));

  const ask = async (name: string) =>
    (await host.attemptIn('shop-own-1', 'nslookup', '-type=a', name, ROUTER)).stdout;
  assert.doesNotMatch(await ask('api.example'), /^Name:/m);
  await decide(host, 'allow', `denied shop/own ${ROUTER} 53/udp`);
  await eventually(async () => assert.match(await ask('new.example'), /^Name:/m));
});

test('`internet` opens IPv6, but no network of the site, whether routed or added later', async (host) => {
  const [router, seen, routed, later] = [
    '2001:db8:1::2',
    '2001:db8:2::1',
    '2001:db8:1:2::2',
    '2001:db8:9::2',
  ];
  const add = (address: string): string[] => [
    'ip',
    'address',
    'add',
    `${address}/64`,
    'dev',
    'eth0',
    'nodad',
  ];
  for (const address of [router, seen, routed, later]) await outside.run(add(address));
  await host.run(add('2001:db8:1::1'));
  await host.run(['ip', 'route', 'add', 'default', 'via', router]);
  await host.docker('network', 'create', ...DRIVERS, '--ipv6', '--subnet', 'fd00:83::/64', 'both');
  await start(host, 'crawler', { network: 'both' });
  await fetches(host, 'crawler', `http://[${seen}]:8000`, 'http://203.0.113.[1-51]:8000');
  await eventually(async () => {
    const plan = await protect(host, { action: 'enforce', names: ['crawler'], dryRun: true });
    assert.match(JSON.stringify(plan.added), /internet:8000/);
  });
  await protect(host, { action: 'enforce', names: ['crawler'] });
  await host.run(add('2001:db8:9::1'));
  await fetches(host, 'crawler', `http://[${seen}]:8000`, '203.0.113.250:8000');
  await eventually(async () => {
    const probe = await host.attemptIn('crawler', 'curl', '-s', '-m', '1', `http://[${later}]:8000`);
    assert.notEqual(probe.code, 0);
  });
  for (const address of [ROUTER, router, routed, later])
    assert.ok(await isDropped(host, 'crawler', address, 8000), address);
  await decide(host, 'allow', `denied crawler [${routed}] 8000/tcp`);
  await fetches(host, 'crawler', `http://[${routed}]:8000`);
});
