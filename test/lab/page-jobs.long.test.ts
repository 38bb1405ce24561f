/**
 * A user does each job of the permanent page on a phone, and then on a desktop. What the page reports is checked with real
 * traffic. With WEIR_SCREENSHOTS=FOLDER, it saves a picture of each view.
 */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { setPolicy } from './api.ts';
import { assertAccessible, DESKTOP, PHONE, visitPermanent } from './browser.ts';
import { IMAGE, importLabImage, start } from './containers.ts';
import { isDropped, isNameRefused } from './denials.ts';
import { WEIR } from './host.ts';
import { type api, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { PageUser } from './page-user.ts';
import { entryId, fetches, HOST, protect, PUBLIC, startService, startSites } from './protect-lab.ts';

const [WEB, DB, network, PASSWORD] = ['shop-web-1', 'shop-db-1', 'shop_default', 'the admin password'];

let lan: Lan;
let browser: Awaited<ReturnType<typeof visitPermanent>>;
let outside: Awaited<ReturnType<typeof startSites>>;
let db = '';
const { agree, button, logIn, message, open, press, reports, shows, undo } = new PageUser(() => browser);

after(async () => {
  await browser?.[Symbol.asyncDispose]();
  await lan?.[Symbol.asyncDispose]();
});

const { test } = lab({ name: 'jobs' }, async (host) => {
  [lan, browser] = await Promise.all([Lan.start('jobs-lan'), visitPermanent(host.machine, PHONE)]);
  await Promise.all([
    host.agent([...browser.flags, '--bridges', 'on']),
    importLabImage(host),
    host.docker('network', 'create', network),
  ]);
  outside = await startSites(lan, host);
  await host.run(['sh', '-c', `echo ${PASSWORD} | ${WEIR} ui password`]);
  [db] = await Promise.all([
    startService(host, 'db', { network }),
    startService(host, 'web', { network, flags: ['-p', '8080:80', '-p', '8081:81'] }),
    start(host, 'tool', { network }),
    start(host, 'vpn', { network, labels: ['weir.egress=none'], flags: ['--cap-add', 'NET_ADMIN'] }),
    host.docker('run', '-d', '--name', 'exporter', '--network', 'host', IMAGE, 'sleep', '3600'),
  ]);
  await open('');
  await logIn(PASSWORD);
  await shows('Protect this server');
});

async function look(name: string): Promise<void> {
  const folder = process.env['WEIR_SCREENSHOTS'];
  if (folder)
    await browser.page.screenshot({ path: `${folder}/${browser.page.viewportSize()!.width}-${name}.png` });
  await assertAccessible(browser.page);
}

async function openNewestRevision(title: RegExp): Promise<void> {
  await open('view=rules&tab=history');
  await press(browser.page.getByRole('link', { name: new RegExp(`${title.source}.*in force`) }));
  await press(button('Undo these changes'));
}

for (const [viewport, port, domain] of [
  [PHONE, 81, 'ads.example'],
  [DESKTOP, 82, 'new.example'],
] as const) {
  const at = `at ${viewport.width} px`;

  test(`${at}, the banner enforces only the project that has learned`, async (host) => {
    await browser.page.setViewportSize(viewport);
    await protect(host, { action: 'off', all: true });
    await open('');
    await press(button('Start learning: shop'));
    await agree(/records which connections/, 'Start learning', 'Learning: shop');
    await fetches(host, WEB, 'db');
    await fetches(host, DB, `${domain}:8000`);
    await entryId(host, `new shop/db ${domain} 8000/tcp`);
    await shows('weir is learning for shop');
    await press(button('Enforce: all that learn'));
    await agree(/^shop: watched for [^.]+\.$/, 'Enforce', 'Enforced: shop');
    assert.ok(await isDropped(host, WEB, db, port));
    await fetches(host, 'tool', `${PUBLIC}:80`);
    await look('server');
  });

  test(`${at}, Block everywhere names whom it misses and hits, and the history undoes it`, async (host) => {
    assert.ok(await isNameRefused(host, WEB, domain));
    await open(`view=review&entry=${await entryId(host, `denied shop/web ${domain} lookup`)}`);
    await shows('This domain is also needed by shop/db');
    await shows(/^A refused lookup shows no port/);
    await look('entry');
    await press(button('Block everywhere'));
    await reports(`Blocked, with exceptions: ${domain}`);
    await reports('does not reach exporter');
    await look('message');
    assert.ok(await isNameRefused(host, DB, domain));
    await open('view=container&name=shop/db');
    await shows('block list manual, overrides the allows');
    await openNewestRevision(/Denied an entry/);
    await browser.page.getByRole('dialog').waitFor();
    await look('undo');
    await agree(/The block list has/, 'Undo and unblock', 'Removed from the block list');
    await fetches(host, DB, `${domain}:8000`);
  });

  test(`${at}, the history undoes a cut, and the end of a cut`, async (host) => {
    await host.weir('cut', WEB);
    await openNewestRevision(/Cut off/);
    await agree(/deny to all/, 'Undo', `Connected again: ${WEB}`);
    await fetches(host, WEB, 'db');
    await openNewestRevision(/Connected again/);
    await agree(/deny to all/, 'Undo', `Cut off: ${WEB}`);
    assert.ok(await isDropped(host, WEB, db, 80));
    await undo('Connected again');
    await fetches(host, WEB, 'db');
  });

  test(`${at}, one tap on an urgent entry cuts its container off`, async (host) => {
    await host.weir('block', 'add', 'backup.example');
    assert.ok(await isNameRefused(host, WEB, 'backup.example'));
    const id = await entryId(host, 'blocked shop/web backup.example lookup');
    await open('view=review');
    await shows('Urgent: a block list has the server');
    await look('review');
    await open(`view=review&entry=${id}`);
    await button('Hide').waitFor();
    assert.equal(await button('Allow').count(), 0);
    await look('urgent');
    await press(button('Cut off'));
    await reports(`Cut off: ${WEB}`);
    assert.ok(await isDropped(host, WEB, db, 80));
    await undo('Connected again');
  });

  test(`${at}, Deny on the closed ports names its rules, and can be undone`, async (host) => {
    const route = [HOST, 'via', HOST, 'src', PUBLIC];
    await outside.run(['ip', 'route', 'add', ...route]);
    for (const published of [8080, 8081]) assert.ok(await isDropped(host, outside, HOST, published));
    await outside.run(['ip', 'route', 'del', ...route]);
    await open(`view=review&entry=${await entryId(host, 'denied world (closed ports)')}`);
    await shows('world:81/tcp');
    await press(button('Deny'));
    await reports('Added for shop/web: deny from');
    await undo('is undone');
    assert.doesNotMatch(await host.weir('protect'), /deny world/);
  });

  test(`${at}, the entry of a new service is hidden, and not called allowed`, async (host) => {
    await startService(host, `new${port}`, { network });
    await open(`view=review&entry=${await entryId(host, `new shop/new${port} (new service)`)}`);
    await press(button('Hide'));
    await reports('Hidden, with no change of the rules');
    await host.docker('rm', '-f', `shop-new${port}-1`);
  });

  test(`${at}, a rule shows its last use, and an unused one can be removed`, async (host) => {
    // The agent marks a rule only after months, so the browser gets that mark here.
    await browser.page.route('**/v1/protection', async (route) => {
      if (route.request().method() !== 'GET') return route.continue();
      const json = (await (await route.fetch()).json()) as api.Protection;
      for (const rule of json.rules) if (rule.entry.startsWith(domain)) rule.isUnused = true;
      return route.fulfill({ json });
    });
    await open('view=container&name=shop/db');
    await shows(/^last used/);
    await button('Remove 1 unused rule').scrollIntoViewIfNeeded();
    await look('unused');
    await press(button('Remove 1 unused rule'));
    await agree(new RegExp(domain), 'Remove', 'Removed: shop/db');
    await browser.page.unrouteAll({ behavior: 'wait' });
    assert.ok(await isNameRefused(host, DB, domain));
  });

  test(`${at}, timed learning shows its end, and its message covers nothing and goes away`, async (host) => {
    await open('');
    await press(button('Learn for an hour: shop'));
    await agree(/^shop: open, except/, 'Learn for an hour', 'Learning: shop');
    await shows(/Learning ends in/);
    await fetches(host, WEB, `${PUBLIC}:80`);
    const [view, box] = await Promise.all([
      browser.page.locator('main').boundingBox(),
      message().boundingBox(),
    ]);
    assert.ok(view!.y + view!.height <= box!.y + 1);
    await press(browser.page.getByLabel('Search'));
    await browser.page.getByLabel('Search').fill('zebra');
    await shows('Nothing matches “zebra”');
    await message().getByText('Learning: shop').waitFor({ state: 'detached' });
  });

  test(`${at}, a container without full protection has its cause, and no button that must fail`, async () => {
    await open('view=container&name=exporter');
    await shows(/^host network: .*bridge/);
    assert.equal(await browser.page.getByRole('button', { name: /Cut off|learn|Protect/ }).count(), 0);
    await open('view=container&name=vpn');
    await shows('bypassable');
    await shows(/^cap-add NET_ADMIN: .*remove/);
    await look('container');
  });

  test(`${at}, an imported rule and its revision show entries`, async (host) => {
    const toPorts = [{ ports: [{ port: String(port), protocol: 'TCP' }] }];
    const egress = [{ toCIDR: ['192.0.2.0/24'], toPorts }];
    await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'none' } }, egress }]);
    await open('view=rules');
    await shows(`192.0.2.0/24:${port}/tcp`);
    await look('rules');
    await open('view=rules&tab=history');
    await press(browser.page.getByRole('link', { name: /rule for app=none.*in force/ }));
    await shows(`+ allow to 192.0.2.0/24:${port}/tcp`);
  });

  test(`${at}, the page recovers from a failed first request, and reports a failed Log out`, async () => {
    await open('');
    await browser.page.route(/session$|logout$/, (route) => route.abort());
    await browser.page.reload();
    await shows('The page keeps trying');
    await browser.page.unrouteAll();
    await browser.page.route('**/logout', (route) => route.abort());
    await press(button('Log out'));
    await reports('You may still be logged in');
    await browser.page.unrouteAll();
  });

  test(`${at}, a frozen agent is not Ok`, async (host) => {
    await open('view=review');
    await browser.page.getByRole('link', { name: /^Status: (Ok|Warning)/ }).waitFor();
    process.kill(host.agentPid, 'SIGSTOP');
    try {
      await browser.page.getByRole('link', { name: 'Status: No answer' }).waitFor();
      await shows('The agent does not answer');
    } finally {
      process.kill(host.agentPid, 'SIGCONT');
    }
    await browser.page.getByRole('link', { name: /^Status: (Ok|Warning)/ }).waitFor();
    assert.deepEqual(browser.errors, []);
  });
}
