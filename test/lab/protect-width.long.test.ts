/** What `weir protect` learns on one of Docker's bridges, beyond a replay of the traffic. Each test continues the one before. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { allAdmitted } from './bridge-lab.ts';
import { importLabImage, start } from './containers.ts';
import { LabHost } from './host.ts';
import { serveNames } from './https-sites.ts';
import { eventually, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { lookUp, visitNames } from './lookup-load.ts';
import type { LabNamespace } from './namespace.ts';
import { fetches, HOST, PUBLIC, ROUTER, startService } from './protect-lab.ts';
import { Mirror, placeOf } from './sockets.ts';

const [WEB, CHECK] = ['shop-web-1', 'shop-check-1'];
const [SITE, STRANGER] = ['11.0.0.1', PUBLIC];
const RANGE = Array.from({ length: 11 }, (_, at) => 21_000 + at);

let lan: Lan;
let outside: LabNamespace;
const resources = new DisposableStack();
const asked: string[] = [];

const { test } = lab(
  async () => {
    lan = await Lan.start('width-lan');
    const network = { segment: lan, address: `${HOST}/24`, gateway: ROUTER };
    return LabHost.start({
      name: 'width',
      lan: network,
      prefersNewDockerd: true,
      resolvConf: `nameserver ${ROUTER}\n`,
    });
  },
  async (host) => {
    outside = await lan.neighbour('sites', `${ROUTER}/24`, `${STRANGER}/32`, `${SITE}/32`);
    resources.use(serveNames(outside, ROUTER, (name) => (asked.push(name), [SITE])));
    for (const port of [80, 8000]) resources.use(new Mirror(outside, port));
    await Promise.all([importLabImage(host), host.agent()]);
    await host.docker('network', 'create', 'shop');
    const ports = ['8080:80', '19090:9090', '7000:7000', '21000-21010:21000-21010'];
    await startService(host, 'web', { network: 'shop', flags: ports.flatMap((each) => ['-p', each]) });
    await startService(host, 'check', { network: 'shop' });
    for (const port of [9090, 7000, ...RANGE])
      resources.use(new Mirror(await placeOf(host, WEB), port, ['0.0.0.0']));
    await host.weir('protect', 'shop', '--yes');
    await allAdmitted(host);
  },
);
after(async () => {
  resources.dispose();
  await lan[Symbol.asyncDispose]();
});

/** Whether a client outside gets an answer. A denied one is given less time, which can only hide a fault. */
async function isServed(from: string, port: number, seconds = 2): Promise<boolean> {
  const curl = ['curl', '-s', '-m', String(seconds), '--interface', from, `http://${HOST}:${port}/`];
  return (await outside.attempt(curl)).code === 0;
}

const expectServed = async (from: string, port: number): Promise<void> =>
  assert.ok(await isServed(from, port, 30), `${from} at ${port}`);

test('the plan says which ports close and which entries are wider, also after a restart of the agent', async (host) => {
  await expectServed(STRANGER, 8080);
  for (const port of [8080, 19_090, 21_001, 21_002, 21_007]) await expectServed(ROUTER, port);
  await visitNames(
    await placeOf(host, WEB),
    [1, 2, 3].map((number) => `edge-${number}.cdn.mirror.example`),
    8000,
  );
  await lookUp(await placeOf(host, CHECK), 'mx.example');
  const expectPlan = async (): Promise<void> => {
    const plan = await host.weir('protect', 'shop', '--enforce', '--dry-run');
    assert.match(plan, /^Published ports that will stop working/);
    assert.match(plan, /^ {2}7000\/tcp of shop\/web: closed to all clients outside$/m);
    assert.match(plan, /^ {2}19090\/tcp, 21000-21010\/tcp of shop\/web: open only to 192\.168\.0\.0\/16$/m);
    assert.match(plan, /\*\.cdn\.mirror\.example:8000\/tcp \(wider: it has used 3 names/);
    assert.match(plan, /egress +mx\.example:53\/udp\n +shop\/web/);
  };
  await eventually(expectPlan);
  process.kill(host.agentPid, 'SIGTERM');
  await eventually(() => assert.throws(() => process.kill(host.agentPid, 0)));
  await host.agent();
  await expectPlan();
  await host.weir('protect', 'shop', '--enforce', '--yes');
});

test('a port that only the LAN has used is closed to the internet, and a range is open as a whole', async () => {
  await expectServed(STRANGER, 8080);
  for (const port of [8080, 19_090, 21_000, 21_010]) await expectServed(ROUTER, port);
  const denied = [isServed(STRANGER, 19_090), isServed(STRANGER, 21_001), isServed(ROUTER, 7000)];
  assert.deepEqual(await Promise.all(denied), [false, false, false]);
});

test('the next host of the CDN works, and a service that has only looked a name up can ask for no other', async (host) => {
  const [web, check] = [await placeOf(host, WEB), await placeOf(host, CHECK)];
  await visitNames(web, ['edge-21.cdn.mirror.example'], 8000);
  assert.equal(await lookUp(check, 'mx.example'), SITE);
  for (const place of [web, check])
    await assert.rejects(lookUp(place, 'secret.evil.example'), { code: 'ESERVFAIL' });
  assert.ok(!asked.includes('secret.evil.example'));
});

test('--add opens a pattern, both ends of a connection, and a published port', async (host) => {
  await host.weir('protect', 'shop/check', '--add', '*.files.example:80', '--add', 'web:80', '--yes');
  await fetches(host, CHECK, 'a.files.example', 'web');
  await host.weir('protect', 'shop/web', '--add', 'world:7000', '--ingress', '--yes');
  await expectServed(STRANGER, 7000);
});

test('--add internet closes the LAN and the host for a container that has never learned', async (host) => {
  await start(host, 'previewer', { network: 'shop', flags: ['-p', '8081:80'] });
  resources.use(new Mirror(host.machine, 8000));
  const local = [ROUTER, HOST].map((address) => `${address}:8000`);
  await fetches(host, 'previewer', ...local);
  await host.weir('protect', 'previewer', '--add', 'internet', '--yes');
  await fetches(host, 'previewer', 'any.example', 'other.example:8000');
  await expectServed(STRANGER, 8081);
  for (const url of local)
    assert.equal((await host.attemptIn('previewer', 'curl', '-s', '-m', '2', url)).code, 28, url);
});

test('--add internet beside names leaves no site restricted', async (host) => {
  await host.weir('protect', 'shop/check', '--add', 'internet', '--yes');
  await fetches(host, CHECK, 'a.files.example', 'any.example', 'a.files.example:8000', 'web');
});

test("the end of --for leaves a new service's port closed to the internet, and says so", async (host) => {
  await host.weir('protect', 'shop', '--for', '1h', '--yes');
  await startService(host, 'admin', { network: 'shop', flags: ['-p', '9000:80'] });
  await expectServed(STRANGER, 9000);
  await host.weir('protect', 'shop', '--for', '2s', '--yes');
  await eventually(() =>
    assert.match(host.agentLog(), /shop is enforced; added: nothing; 9000\/tcp of shop\/admin: closed/),
  );
  assert.equal(await isServed(STRANGER, 9000), false);
});
