/** A protected project on a bridge and on a weir network, while the store's disk is full and after its journal is lost. */
import assert from 'node:assert/strict';
import { statusOf } from './api.ts';
import { allAdmitted, isDenied } from './bridge-lab.ts';
import { importLabImage, remove } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { entryId, fetches, startService } from './protect-lab.ts';

const STATE = '/var/lib/weir';
const NETWORKS = { plain: [], own: DRIVERS };

const { test } = lab({ name: 'store' }, async (host) => {
  await host.run(['sh', '-ec', `mkdir -p ${STATE}; mount -t tmpfs -o size=4m none ${STATE}`]);
  await Promise.all([importLabImage(host), host.agent()]);
  for (const [network, flags] of Object.entries(NETWORKS)) {
    await host.docker('network', 'create', ...flags, network);
    for (const role of ['web', 'db']) await startService(host, `${role}-${network}`, { network });
  }
  await host.weir('protect', 'shop', '--yes');
  for (const network of Object.keys(NETWORKS)) {
    await fetches(host, `shop-web-${network}-1`, `db-${network}`);
    await entryId(host, `new shop/web-${network} shop/db-${network} 80/tcp`);
  }
  await host.weir('protect', 'shop', '--enforce', '--yes');
});

/** Asserts that `web` is denied a port of its database. It needs no DNS, which may need the agent. */
async function denies(host: LabHost, network: string, port: number): Promise<void> {
  await isDenied(host, async () => curl(host, network, port));
}

async function curl(host: LabHost, network: string, port: number): Promise<{ code: number }> {
  const format = `{{.NetworkSettings.Networks.${network}.IPAddress}}`;
  const address = await host.docker('inspect', '-f', format, `shop-db-${network}-1`);
  return host.attemptIn(
    `shop-web-${network}-1`,
    'curl',
    '-sSf',
    '-m',
    port === 80 ? '3' : '1',
    `${address}:${port}`,
  );
}

async function enforces(host: LabHost): Promise<void> {
  for (const network of Object.keys(NETWORKS)) {
    await fetches(host, `shop-web-${network}-1`, `db-${network}`);
    await denies(host, network, 81);
  }
}

test('on a full disk, a recreated service has its rules, and a cut works and outlasts the agent', async (host) => {
  await host.attempt(['dd', 'if=/dev/zero', `of=${STATE}/filler`, 'bs=4k']);
  for (let round = 0; round < 5; round++)
    for (const network of Object.keys(NETWORKS)) {
      await remove(host, `shop-web-${network}-1`);
      await startService(host, `web-${network}`, { network });
    }
  await allAdmitted(host);
  await enforces(host);
  assert.match((await statusOf(host)).components['drift']!.message, /is full: free some space/);
  await host.weir('cut', 'shop-web-plain-1', 'shop-web-own-1');
  await host.killAgent();
  await host.agent();
  for (const network of Object.keys(NETWORKS)) await denies(host, network, 80);
  await host.weir('cut', '--undo', 'shop-web-plain-1', 'shop-web-own-1');
  await enforces(host);
  await host.run(['rm', `${STATE}/filler`]);
  assert.equal((await statusOf(host)).components['drift']!.state, 'ok');
});

test('an emptied journal keeps the rules in the kernel, and the advice of the status brings them back', async (host) => {
  await host.weir('protect', 'shop', '--enforce', '--yes');
  await host.killAgent();
  await host.run([
    'sh',
    '-ec',
    `cp ${STATE}/store.json.journal /run/journal; : >${STATE}/store.json.journal`,
  ]);
  assert.match((await host.attempt([WEIR, 'agent'])).stderr, /^weir agent: the store has gone back in time/);
  for (const network of Object.keys(NETWORKS)) {
    assert.equal((await curl(host, network, 80)).code, 0);
    assert.notEqual((await curl(host, network, 81)).code, 0);
  }
  const { code, stderr } = await host.attemptWeir('status');
  assert.equal(code, 1);
  const [, file = ''] = /gone back in time.*`sudo touch (\S+)`/.exec(stderr) ?? assert.fail(stderr);

  await host.run(['cp', '/run/journal', `${STATE}/store.json.journal`]);
  await host.agent();
  await enforces(host);

  await host.killAgent();
  await host.run(['sh', '-ec', `: >${STATE}/store.json.journal; touch ${file}`]);
  await host.agent();
  await fetches(host, 'shop-web-plain-1', 'db-plain');
  await denies(host, 'plain', 81);
  assert.notEqual((await curl(host, 'own', 81)).code, 0);
});
