/** A trial, `--auto`, series and the file of rules, on a bridge and on a weir network. Each test continues the one before. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { peer } from '../support/peers.ts';
import { allAdmitted } from './bridge-lab.ts';
import { IMAGE, importLabImage, remove } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { HttpsServer, makeCertificate, serveNames } from './https-sites.ts';
import { eventually, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { decide, entryId, fetches, HOST, openEntries, ROUTER, startService } from './protect-lab.ts';
import { Mirror } from './sockets.ts';

const NETWORKS = { plain: [], own: DRIVERS };
const SITES: Record<string, string> = { 'api.example': '11.0.0.1', 'backup.example': '11.0.0.2' };
const webOn = (network: string): string => `shop-web-${network}-1`;
const each = (work: (network: string) => Promise<unknown>) => Promise.all(Object.keys(NETWORKS).map(work));

let lan: Lan;
const resources = new DisposableStack();

const { test } = lab(
  async () => {
    lan = await Lan.start('auto-lan');
    const network = { segment: lan, address: `${HOST}/24`, gateway: ROUTER };
    return LabHost.start({
      name: 'auto',
      lan: network,
      prefersNewDockerd: true,
      resolvConf: `nameserver ${ROUTER}\n`,
    });
  },
  async (host) => {
    const outside = await lan.neighbour('sites', `${ROUTER}/24`);
    await outside.run(['ip', 'route', 'add', 'local', '11.0.0.0/24', 'dev', 'lo']);
    resources.use(serveNames(outside, ROUTER, (name) => [SITES[name] ?? '11.0.0.9']));
    resources.use(new HttpsServer(outside, 443, await makeCertificate(host.machine.folder, ['api.example'])));
    for (const port of [80, 8000]) resources.use(new Mirror(outside, port));
    const released = host.spawnAgent([], `${peer('release-9e541de7')}/bin/weir`);
    await Promise.all([importLabImage(host), released.ready()]);
    await each(async (network) => {
      await host.docker('network', 'create', ...NETWORKS[network as keyof typeof NETWORKS], network);
      await startService(host, `db-${network}`, { network, flags: ['--network-alias', 'db'] });
      await startService(host, `web-${network}`, { network });
    });
    await host.weir('protect', 'shop', '--yes');
    await allAdmitted(host);
    await use(host);
    await each((network) => entryId(host, `new shop/web-${network} api.example 443/tcp`));
    await host.weir('protect', 'shop', '--enforce', '--yes');
    await released.stop();
    await host.agent();
  },
);
after(async () => {
  resources.dispose();
  await lan[Symbol.asyncDispose]();
});

function use(host: LabHost): Promise<unknown> {
  return each(async (network) => {
    await fetches(host, webOn(network), 'db', 'api.example');
    await host.runIn(webOn(network), 'curl', '-skf', 'https://api.example');
  });
}

const works = async (host: LabHost, from: string, ...words: string[]): Promise<boolean> =>
  (await host.attemptIn(from, 'curl', '-skf', '-m', '3', ...words)).code === 0;

/** What no service has done while it learned, with the server and port of its entry. */
const NEWS = {
  'backup.example 8000/tcp': ['backup.example:8000'],
  'api.example 80/tcp': ['-H', 'Host: other.example', 'api.example'],
  'api.example 443/tcp': ['--connect-to', '::api.example', 'https://other.example'],
  '11.0.0.7 80/tcp': ['11.0.0.7'],
};

test('after an upgrade from 0.5.0, the rules hold, and a new service learns', async (host) => {
  await eventually(async () => assert.match(await host.weir('policy', 'get'), /"?protect"?:/));
  await use(host);
  await each(async (network) => {
    assert.equal(await works(host, webOn(network), '11.0.0.7'), false);
    await startService(host, `migrate-${network}`, { network });
    await fetches(host, `shop-migrate-${network}-1`, 'db');
    await entryId(host, `new shop/migrate-${network} (new service)`);
    await entryId(host, `new shop/migrate-${network} shop/db-${network} 80/tcp`);
  });
  await host.weir('protect', 'shop', '--enforce', '--yes');
  await each(async (network) => {
    await fetches(host, `shop-migrate-${network}-1`, 'db');
    assert.equal(await works(host, `shop-migrate-${network}-1`, `web-${network}`), false);
    await remove(host, `shop-migrate-${network}-1`);
  });
});

test('a trial denies nothing, lists what enforcing then denies, and leaves a cut in force', async (host) => {
  await host.weir('protect', 'shop', '--trial', '--yes');
  await host.weir('protect', 'shop/migrate-own', 'shop/migrate-plain', '--off', '--yes');
  assert.match(await host.weir('ps'), /^shop-web-own-1 +trial +trial/m);
  const tried = async () => [...(await openEntries(host)).keys()].filter((text) => text.startsWith('trial'));
  await use(host);
  await each(async (network) => {
    for (const words of Object.values(NEWS))
      assert.ok(await works(host, webOn(network), ...words), words.join());
    await host.runIn(webOn(network), 'nslookup', '-type=a', 'mx.example');
  });
  // The address is listed as denied already.
  const expected = Object.keys(NETWORKS).flatMap((network) =>
    [...Object.keys(NEWS).slice(0, 3), 'mx.example lookup'].map(
      (text) => `trial shop/web-${network} ${text}`,
    ),
  );
  await eventually(async () => assert.deepEqual((await tried()).toSorted(), expected.toSorted()));
  await host.weir('cut', webOn('plain'));
  assert.equal(await works(host, webOn('plain'), '11.0.0.7'), false);
  await host.weir('cut', '--undo', webOn('plain'));
  await host.weir('protect', 'shop', '--enforce', '--yes');
  await use(host);
  await each(async (network) => {
    for (const words of Object.values(NEWS))
      assert.equal(await works(host, webOn(network), ...words), false, words.join());
  });
});

test('one allow of a refused lookup opens the port that follows, and a width its pattern', async (host) => {
  await decide(host, 'allow', 'denied shop/web-plain backup.example lookup');
  await fetches(host, webOn('plain'), 'backup.example:8000');
  assert.equal(await works(host, webOn('own'), 'a1.cdn.example'), false);
  await host.weir(
    'review',
    '--allow',
    await entryId(host, 'denied shop/web-own a1.cdn.example lookup'),
    '--width',
    'pattern',
  );
  await fetches(host, webOn('own'), 'b2.cdn.example');
});

test('the file of rules restores them, and an edit takes effect', async (host) => {
  const [file, text] = [
    join(host.machine.folder, 'rules.yaml'),
    await host.weir('protect', '--export', 'rules'),
  ];
  await host.weir('protect', '--all', '--off', '--yes');
  writeFileSync(file, text.replace('- backup.example', '- new.example'));
  assert.match(await host.weir('protect', '--check', file), /is valid/);
  assert.match(await host.weir('protect', '--apply', file, '--yes'), /new\.example[^]*shop: enforce/);
  await use(host);
  await fetches(host, webOn('plain'), 'new.example');
  assert.equal(await works(host, webOn('plain'), 'backup.example:8000'), false);
});

test('--auto enforces a running service after its next start, a job, and the next release of a series', async (host) => {
  const release = (hash: string) =>
    host.docker(
      'run',
      '-d',
      '--name',
      `blog-${hash}`,
      '--network',
      'plain',
      IMAGE,
      'httpd',
      '-f',
      '-h',
      '/www',
    );
  const job = (url: string) =>
    host.docker('run', '--rm', '--network', 'plain', IMAGE, 'curl', '-sSf', '-m', '3', url);
  await host.weir('protect', '--all', '--off', '--yes');
  await release('4f1c9a7');
  await host.weir('protect', '--all', '--auto', '--after', '8s', '--yes');
  const waitFor = (state: RegExp, blog: string) =>
    eventually(async () => {
      await Promise.all([use(host), job('db'), fetches(host, blog, 'db')]);
      assert.match(await host.weir('protect'), state);
    });
  await waitFor(/^shop\/db-own +trial, auto .*its next start/m, 'blog-4f1c9a7');
  assert.match(await host.weir('ps'), /waits for its next start/);
  await host.docker(
    'restart',
    '-t',
    '0',
    ...Object.keys(NETWORKS).flatMap((network) => [webOn(network), `shop-db-${network}-1`]),
  );
  await release('b82d6e0');
  await remove(host, 'blog-4f1c9a7');
  await waitFor(
    /^blog--lab +enforced.*\ncurl-\w{4}--lab +enforced.*\nshop +enforced.*\nRules/m,
    'blog-b82d6e0',
  );
  assert.match(host.agentLog(), /in \d+s, weir enforces/);
  await release('07d3c11');
  await Promise.all([use(host), job('db'), fetches(host, 'blog-07d3c11', 'db')]);
  assert.equal(await works(host, 'blog-07d3c11', '11.0.0.7'), false);
  // Another command is another series, which learns, and which the enforced server does not accept.
  await job('api.example');
  await assert.rejects(job('db/index.html'));
});
