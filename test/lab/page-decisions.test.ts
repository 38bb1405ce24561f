/**
 * A user protects a stack on Docker's bridge from a phone, with the permanent page in Chromium. Each click is checked with
 * real traffic. Each test continues the one before.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { setPolicy } from './api.ts';
import { assertAccessible, PHONE, visitPermanent } from './browser.ts';
import { importLabImage } from './containers.ts';
import { isDropped, isNameRefused } from './denials.ts';
import { WEIR } from './host.ts';
import { eventually, isLong, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { PageUser } from './page-user.ts';
import { decide, entryId, fetches, PUBLIC, ROUTER, startService, startSites } from './protect-lab.ts';
import { until } from './run.ts';

const [WEB, DB, network] = ['shop-web-1', 'shop-db-1', 'shop_default'];
const [ADMIN, VIEWER] = ['the admin password', 'the viewer password'];
/** Prints the link of each message, as a phone gets it from ntfy. */
const NTFY =
  'http.createServer((request, response) => (console.log(request.headers.click), response.end())).listen(9000)';
/** Taps Allow as soon as it appears, as the second half of a double tap does. */
const SECOND_TAP = `new MutationObserver((_, observer) => {
  const allow = [...document.querySelectorAll('.choice button')].find((each) => each.textContent === 'Allow');
  if (allow) observer.disconnect();
  allow?.click();
}).observe(document.body, { childList: true, subtree: true })`;

let lan: Lan;
let browser: Awaited<ReturnType<typeof visitPermanent>>;
let [db, links, webhooks] = ['', '', ''];
after(async () => {
  await browser?.[Symbol.asyncDispose]();
  await lan?.[Symbol.asyncDispose]();
});

const { test } = lab({ name: 'phone', prefersNewDockerd: !isLong }, async (host) => {
  [lan, browser] = await Promise.all([Lan.start('phone-lan'), visitPermanent(host.machine, PHONE)]);
  writeFileSync((webhooks = join(host.machine.folder, 'webhooks')), `ntfy http://${ROUTER}:9000/\n`, {
    mode: 0o600,
  });
  await Promise.all([
    host.agent([...browser.flags, '--notify-file', webhooks, '--notify-wait=0']),
    importLabImage(host),
    host.docker('network', 'create', network),
  ]);
  const outside = await startSites(lan, host);
  outside.background([process.execPath, '-e', NTFY]).stdout!.on('data', (data) => (links += data));
  await host.run([
    'sh',
    '-c',
    `echo ${ADMIN} | ${WEIR} ui password; echo ${VIEWER} | ${WEIR} ui password --read-only`,
  ]);
  [db] = await Promise.all([
    startService(host, 'db', { network }),
    startService(host, 'web', { network, flags: ['-p', '8080:80'] }),
  ]);
});

const { agree, button, logIn, message, open, reports, shows, undo } = new PageUser(() => browser);

test('after the login, a new host shows what is open, and leads to learning', async (host) => {
  await open('');
  await logIn('a wrong password');
  await browser.page
    .getByRole('alert')
    .getByText(/password/)
    .waitFor();
  await logIn(ADMIN);
  await browser.page.getByRole('link', { name: '8080 shop/web' }).waitFor();
  await browser.page.getByRole('row', { name: /^db .*open open$/ }).waitFor();
  await assertAccessible(browser.page);
  await button('Start learning: all containers').tap();
  await agree(/turns on the rules on Docker's bridges/, 'Start learning', 'Learning: all containers');
  assert.match(await host.weir('ps'), /^shop-db-1 +learning/m);
  await browser.page.getByRole('row', { name: /^db learning learning$/ }).waitFor();
});

test('the notification of a new domain opens its entry, where one tap blocks it and another undoes that', async (host) => {
  await fetches(host, WEB, 'ads.example:8000');
  const id = await entryId(host, 'new shop/web ads.example 8000/tcp');
  await browser.page.goto(
    await until('the link arrives', async () => new RegExp(`^http.*${id}$`, 'm').exec(links)?.[0], 120_000),
  );
  await shows('lookups of ads.example and its subdomains');
  await assertAccessible(browser.page);
  await button('Block everywhere').tap();
  await reports('Blocked for all containers');
  assert.ok(await isNameRefused(host, DB, 'ads.example'));
  assert.ok(await isDropped(host, WEB, PUBLIC, 8000), 'also at the address that it knows');
  await undo('is undone');
  await fetches(host, WEB, 'ads.example:8000');
  await open(`view=review&entry=${await entryId(host, 'new shop/web ads.example 8000/tcp')}`);
  await button('Block everywhere').tap();
  await message().getByRole('button', { name: 'Dismiss' }).tap();
  await button('Undo').tap();
  await agree(/block list has ads\.example/, 'Undo and unblock', 'is undone');
  await fetches(host, WEB, 'ads.example:8000');
});

test('the page does not cut off the container through which it is reached', async (host) => {
  const { host: name, origin, port } = new URL(browser.url);
  const gateway = await host.docker(
    'network',
    'inspect',
    '-f',
    '{{(index .IPAM.Config 0).Gateway}}',
    network,
  );
  const curl = (path: string, ...flags: string[]) =>
    host.docker(
      'exec',
      WEB,
      'curl',
      '-fsS',
      '-H',
      `Host: ${name}`,
      ...flags,
      `${gateway.trim()}:${port}/${path}`,
    );
  const headers = ['-H', 'weir-page: 1', '-H', `Origin: ${origin}`, '-H', 'content-type: application/json'];
  const login = await curl('login', '-i', ...headers, '-d', JSON.stringify({ password: ADMIN }));
  const body = await curl('session', '-b', /^set-cookie: ([^;]+)/im.exec(login)![1]!);
  // The browser has a tunnel to the host, so it gets the answer that a browser behind that container would get.
  await browser.page.route('**/session', (route) => route.fulfill({ body }));
  await open('view=container&name=shop/web');
  await button('Cut off').tap();
  await shows(`You reach this page through ${WEB}`);
  assert.deepEqual(
    await browser.page.getByRole('dialog').getByRole('button', { name: 'Cut off' }).count(),
    0,
  );
  await button('Close').tap();
  await browser.page.unrouteAll();
});

test('enforcing shows the rules first, and its undo returns to learning', async (host) => {
  await fetches(host, WEB, 'db', 'api.example:8000');
  await entryId(host, 'new shop/web api.example 8000/tcp');
  await open('');
  for (const isKept of [false, true]) {
    await button('Enforce: shop').tap();
    await browser.page.getByRole('dialog').waitFor();
    if (isKept) await assertAccessible(browser.page);
    await agree(/^api\.example:8000\/tcp$/, 'Enforce', 'Enforced: shop');
    assert.match(await host.weir('ps'), /^shop-db-1 +restricted/m);
    if (isKept) break;
    await undo('is undone');
    assert.match(await host.weir('ps'), /^shop-db-1 +learning/m);
  }
});

test('a denial is not allowed by a double tap, but for an hour, undone, and then denied', async (host) => {
  const entry = browser.page.getByRole('link', { name: /^denied shop\/web → shop\/db 81/ });
  await open('view=review');
  assert.ok(await isDropped(host, WEB, db, 81));
  await browser.page.evaluate(SECOND_TAP);
  await entry.tap();
  await button('Allow for an hour').tap();
  await reports('Allowed for an hour');
  await fetches(host, WEB, 'db:81');
  assert.match(await host.weir('protect'), /db@shop:81\/tcp \(\w+, for /);
  await undo('is undone');
  assert.ok(await isDropped(host, WEB, db, 81));
  await entry.tap();
  await button('Deny').tap();
  await reports('Denied');
  await entry.waitFor({ state: 'detached' });
  assert.match(await host.weir('protect'), /deny db@shop:81\/tcp/);
});

test('a connection is one row with its lookup, and a denial says when it is allowed without new traffic', async (host) => {
  const rowWithLookup = (server: string) =>
    browser.page.getByRole('row', { name: new RegExp(`${server}.*with lookup`) }).first();
  await open('view=flows&from=web&verdict=allowed');
  await rowWithLookup('api.example').waitFor();
  assert.ok(await isNameRefused(host, WEB, 'backup.example'));
  await decide(host, 'allow', 'denied shop/web backup.example lookup');
  await open('view=flows&search=backup.example');
  await shows('now allowed');
  await browser.page.getByText('backup.example').first().tap();
  await shows('The rules allow this name on port 443 now');
  await assertAccessible(browser.page);
});

test('leaving the live views ends the stream, which would hold one of the six connections of a browser', async () => {
  const ended = browser.page.waitForEvent('requestfailed', (request) => request.url().endsWith('/v1/flows'));
  await browser.page.getByRole('link', { name: 'Server', exact: true }).tap();
  assert.match((await ended).failure()!.errorText, /ABORTED/);
});

test('an entry is added on the page of its container, allowed as a pattern, and edited in the file', async (host) => {
  // The entry is typed before the contacts arrive. They move its button, so that an earlier tap could miss it.
  const typed = Promise.withResolvers<void>();
  await browser.page.route(/activity/, (route) => typed.promise.then(() => route.continue()), { times: 1 });
  await open('view=container&name=shop/web');
  await browser.page.getByLabel('New entry').fill('files.example:8000').then(typed.resolve);
  for (const loaded of ['It is contacted by', 'api.example:8000/tcp']) await shows(loaded);
  await button('Add outgoing').tap();
  await agree(/files\.example:8000/, 'Add', 'Added: shop/web');
  assert.ok(await isNameRefused(host, WEB, 'a1.cdn.example'));
  await open(`view=review&entry=${await entryId(host, 'denied shop/web a1.cdn.example lookup')}`);
  await button('Allow the pattern').tap();
  await reports('*.cdn.example');
  await open('view=rules&tab=file');
  const file = browser.page.getByLabel('File of rules');
  await eventually(async () => assert.match(await file.inputValue(), /\*\.cdn\.example/));
  await assertAccessible(browser.page);
  await file.fill((await file.inputValue()).replace('files.example', 'pay.example'));
  await button('Show the difference').tap();
  await agree(/files\.example:8000/, 'Apply', 'The file is applied.');
  assert.match(await host.weir('protect'), /pay\.example:8000/);
});

test('a container shows its contacts and its rules, and can be cut off', async (host) => {
  await open('');
  await browser.page.getByRole('link', { name: 'web', exact: true }).tap();
  await browser.page.locator('.contacts', { hasText: /api\.example 8000.*first .* last / }).waitFor();
  await browser.page.getByRole('img', { name: /^Traffic over time, up to [1-9]/ }).waitFor();
  await browser.page.getByRole('listitem').filter({ hasText: 'api.example:8000/tcplearned' }).waitFor();
  await assertAccessible(browser.page);
  await button('Cut off').tap();
  await agree(/Denies all traffic of shop-web-1/, 'Cut off', `Cut off: ${WEB}`);
  assert.ok(await isDropped(host, WEB, db, 80));
  await shows(`The cut of ${WEB} overrides all of these rules`);
  await button('Connect again').tap();
  await agree(/Ends the cut/, 'Connect again', 'Connected again');
  await fetches(host, WEB, 'db');
});

test('the rules have their history, the firewall and the block lists, and names in them stay text', async (host) => {
  const markup = '<img/src=x>';
  await host.weir('block', 'add', 'new.example');
  await setPolicy(host, [
    { endpointSelector: { matchLabels: { app: 'none' } }, description: markup, egress: [{}] },
  ]);
  for (const [tab, text] of [
    ['', 'db@shop:80/tcp'],
    ['firewall', 'It has no rules'],
    ['history', /policy\.cut by page \(login/],
  ] as const) {
    await open(`view=rules&tab=${tab}`);
    await shows(text);
  }
  await browser.page.getByRole('link', { name: /in force/ }).tap();
  await shows(markup);
  assert.equal(await browser.page.locator('img').count(), 0);
  await assertAccessible(browser.page);
  await open('view=rules&tab=blocks');
  await button('Unblock new.example').tap();
  await agree(/removes the entry/, 'Unblock', 'Removed from the block list');
  assert.equal((await host.attemptWeir('block', 'check', 'new.example')).code, 1);
});

test('each click is in the audit log with its login', async (host) => {
  const lines = (await host.run(['cat', '/var/lib/weir/audit.log'])).trim().split('\n');
  const events = lines.map((line) => JSON.parse(line) as { event: string; origin: string });
  const ofPage = new Set(events.filter(({ origin }) => origin === 'page').map(({ event }) => event));
  for (const event of 'bridges.turn protect.learn protect.enforce review.allow review.deny review.undo policy.cut policy.uncut policy.revert'.split(
    ' ',
  ))
    assert.ok(ofPage.has(event), event);
  assert.ok([...ofPage].some((event) => event.startsWith('block.')));
});

test('a read-only login gets commands in place of buttons, and its end returns to the form', async (host) => {
  assert.ok(await isDropped(host, DB, PUBLIC, 8000));
  const id = await entryId(host, `denied shop/db ${PUBLIC} 8000/tcp`);
  await button('Log out').tap();
  await browser.page.getByLabel('Password').waitFor();
  await open(`view=review&entry=${id}`);
  await logIn(VIEWER);
  await shows(`sudo weir review --allow ${id}`);
  assert.equal(await button('Allow').count(), 0);
  await host.weir('ui', 'logout', '--all');
  await browser.page.getByLabel('Password').waitFor();
  assert.deepEqual(browser.errors, []);
});
