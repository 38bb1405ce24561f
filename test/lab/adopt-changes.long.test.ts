/** Changes the definition of a network after a move. The control is the same Compose on Docker's bridge. */
import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { composeAt, serves, Stack } from './adopt-lab.ts';
import { statusOf } from './api.ts';
import { importLabImage, reaches } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';

const RICH = `labels: { z: 'a<b&$$c', '10': x, '9': y }, attachable: true, driver_opts: { com.docker.network.driver.mtu: 1400 }, ipam: { config: [{ subnet: 10.77.0.0/24 }] }`;
const file = (...fields: string[]): string =>
  `services:\n  web:\n    ${serves('web')}\nnetworks:\n  default: { ${fields.join(', ')} }\n`;

const shared = lab(
  { name: 'changes', prefersNewDockerd: true },
  async (host) => void (await Promise.all([importLabImage(host), host.agent()])),
);

async function networkOf(host: LabHost): Promise<{ Id: string; Driver: string; Internal: boolean }> {
  return JSON.parse(await host.callDocker('/networks/shop_default')) as never;
}

/** Runs `up`, and returns what has become of the network, and whether the container has a way out. */
async function up(host: LabHost, stack: Stack): Promise<object> {
  const before = await networkOf(host);
  await stack.compose('up', '-d');
  const { Id, Driver: driver, Internal: isInternal } = await networkOf(host);
  const hasWayOut = (await host.runIn('shop-web-1', 'ip', 'route')).includes('default');
  return { driver, isReplaced: Id !== before.Id, isInternal, hasWayOut };
}

const kept = (driver: string): object => ({ driver, isReplaced: false, isInternal: false, hasWayOut: true });
const closed = (driver: string): object => ({ driver, isReplaced: true, isInternal: true, hasWayOut: false });

for (const compose of ['2', '5']) {
  const test = (title: string, body: (host: LabHost, stack: Stack) => Promise<void>): void =>
    shared.test(`${title}, with Compose ${compose}`, async (host) => {
      const env = compose === '5' ? composeAt(host, join(peer('compose'), 'bin/docker-compose')) : {};
      const stack = new Stack(host, 'shop', { 'compose.yaml': file(RICH) }, env);
      await stack.compose('up', '-d');
      try {
        await body(host, stack);
      } finally {
        await stack.compose('down');
        await stack.attemptWeir('adopt', '--undo', '--yes');
      }
    });

  for (const [title, driver, commands] of [
    ['on the bridge', 'bridge', []],
    ['after an adoption', 'weir', [[]]],
    ['after an undo', 'bridge', [[], ['--undo']]],
  ] as const)
    test(`${title}, up replaces the network only if its definition has changed`, async (host, stack) => {
      for (const flags of commands) await stack.weir('adopt', '--yes', ...flags);
      assert.deepEqual(await up(host, stack), kept(driver));
      stack.write('compose.yaml', file(RICH, 'internal: true'));
      assert.deepEqual(await up(host, stack), closed(driver));
    });

  test('up applies a change that the file had before the adoption', async (host, stack) => {
    stack.write('compose.yaml', file(RICH, 'internal: true'));
    await stack.weir('adopt', '--yes');
    assert.deepEqual(await up(host, stack), closed('weir'));
  });

  test('rules hold after an up without the override file, and the advice restores the names', async (host, stack) => {
    const db = `db:\n    ${serves('db')}\n    labels: { weir.ingress: 'web:80' }`;
    const drift = async () => (await statusOf(host)).components['drift']?.message ?? '';
    const passes = (name: string) =>
      Promise.all(['web', 'guest'].map((from) => reaches(host, `shop-${from}-1`, name)));
    await host.weir('bridges', 'off', '--yes');
    await stack.weir('adopt', '--yes');
    stack.write(
      'compose.yaml',
      file(RICH).replace('web:', `${db}\n  guest:\n    ${serves('guest')}\n  web:`),
    );
    await stack.compose('up', '-d');
    await stack.compose('-f', 'compose.yaml', 'up', '-d');
    assert.equal((await networkOf(host)).Driver, 'bridge');
    assert.equal(await reaches(host, 'shop-guest-1', 'shop-db-1'), false);
    await eventually(async () => assert.deepEqual(await passes('shop-db-1'), [true, false]));
    await stack.weir('adopt', '--yes', '-p', 'shop');
    await eventually(async () =>
      assert.match(await drift(), /names.*run docker compose up -d --force-recreate in/),
    );
    await stack.compose('up', '-d', '--force-recreate');
    assert.deepEqual(await passes('db'), [true, false]);
    await eventually(async () => assert.match(await drift(), /^no differences/));
  });

  test('up applies a change to files that weir could not read', async (host, stack) => {
    renameSync(join(stack.folder, 'compose.yaml'), join(stack.folder, 'elsewhere'));
    await stack.weir('adopt', '--yes', '--edited', '--force', '-p', 'shop');
    stack.write('compose.yaml', file(RICH, 'driver: weir'));
    assert.deepEqual(await up(host, stack), kept('weir'));
    stack.write('compose.yaml', file(RICH, 'driver: weir', 'internal: true'));
    assert.deepEqual(await up(host, stack), closed('weir'));
  });
}
