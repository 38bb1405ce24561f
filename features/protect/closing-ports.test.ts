import assert from 'node:assert/strict';
import { test } from 'node:test';
import { changeText } from './cli/text.ts';
import { enforcedSite, publish, Site } from './site.test-support.ts';

const [LAN, STRANGER] = ['10.88.0.53', '198.51.100.30'];

test('the plan begins with the published ports that close, by the numbers of the host', async () => {
  const site = new Site(['shop/web', 'shop/db', 'shop/own']);
  site.run('shop/own', 'container:weir.ingress=world:80');
  publish(site, 'shop/web', '8080:80', '19090:9090', '5000-5002', '7000');
  publish(site, 'shop/db', '5432');
  publish(site, 'shop/own', '81:80');
  await site.protect('learn');
  site.expect([`${STRANGER} shop/web 80`, `${LAN} shop/web 9090`, 'shop/web shop/db 5432']);
  const plan = await site.protect('enforce');
  assert.deepEqual(changeText(plan).split('\n').slice(0, 5), [
    'Published ports that will stop working for other clients:',
    '  19090/tcp of shop/web: open only to 10.0.0.0/8',
    '  5000-5002/tcp, 7000/tcp of shop/web: closed to all clients outside',
    '  5432/tcp of shop/db: closed to all clients outside',
    'Add:',
  ]);
  site.expect(
    [`${STRANGER} shop/web 80`, `10.88.7.7 shop/web 9090`],
    [`${STRANGER} shop/web 9090`, `${LAN} shop/db 5432`],
  );
  assert.equal(
    (await site.protect('enforce', { sinceSeconds: 60 })).closes,
    undefined,
    'they are closed already',
  );
});

test('a connection that is first seen after the plan was shown is denied, and in the review at once', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  site.expect(['shop/web shop/db 5432']);
  const { added: only } = await site.protect('enforce', { dryRun: true });
  site.expect(['shop/web late.example 443']);
  await site.protect('enforce', { only });
  assert.deepEqual(await site.open(), ['denied shop/web late.example 443/tcp']);
  await site.decide('allow', 'denied shop/web late.example 443/tcp');
  site.expect(['shop/web late.example 443']);
});

test("the end of --for opens no new service's port to the internet, and is announced with what it has added", async () => {
  const site = await enforcedSite();
  const announced: string[] = [];
  site.protector.onStep.add(
    ({ added, closes = [] }) => void announced.push(...added.map(({ entry }) => entry), ...closes),
  );
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  site.run('shop/admin');
  publish(site, 'shop/admin', '9000', '9001');
  site.expect([`${STRANGER} shop/admin 9000`, `${LAN} shop/admin 9001`]);
  site.now += 60_000;
  await site.protector.expire();
  site.expect([`${LAN} shop/admin 9001`], [`${STRANGER} shop/admin 9000`]);
  assert.deepEqual(
    announced.filter((text) => text !== 'none'),
    [
      '10.0.0.0/8:9001/tcp',
      '9000/tcp of shop/admin: closed to all clients outside',
      '9001/tcp of shop/admin: open only to 10.0.0.0/8',
    ],
  );
});

test('the end of the first --for keeps a site open that has never been closed', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  site.expect([`${STRANGER} shop/web 80`]);
  site.now += 60_000;
  await site.protector.expire();
  site.expect([`${STRANGER} shop/web 80`], [`${STRANGER} shop/web 81`]);
});
