/** How a real agent connects the host firewall and the block lists with its policy, its flows and its status. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { Netlink, readChains } from '../../base/kernel/index.ts';
import { Client, dial, Mirror } from '../lab/sockets.ts';
import { needsNetfilter } from '../support/needs.ts';
import { Crowd } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import type { Sandbox } from './sandbox.ts';
import { openWorld, UPLINK, WORLD } from './world.ts';

await enterEmptyNamespace();

const hasTable = (): boolean => readChains().some(({ table }) => table === 'weir-firewall');

describe('the firewall and the block lists of an agent', needsNetfilter(), () => {
  const crowd = new Crowd();
  let world: Sandbox, server: Mirror;
  const setList = (entries: string) => crowd.client.call('setFirewallRule', { body: { entries } });
  const importList = (id: string, text: string, query: object = {}): Promise<unknown> =>
    crowd.client.call('importBlockList', { id, query, body: Buffer.from(text) });
  const statusOf = async (name: string): Promise<string> => {
    const { state, message } = (await crowd.client.call('getStatus')).components[name] ?? {};
    return state === undefined ? '' : `${state}: ${message}`;
  };
  const ask = async (): Promise<string> => {
    using client = new Client(world, UPLINK, 8080);
    return await client.get('/');
  };
  /** Connects until a flow shows the attempt. */
  const assertFlow = async (port: number): Promise<void> => {
    const flows = await crowd.monitor();
    await eventually(() => {
      dial(world, UPLINK, port)
        .on('error', () => {})
        .destroy();
      assert.ok(flows().some((line) => line.includes(WORLD) && line.includes(`:${port}`)));
    });
  };

  before(async () => {
    const netlink = Netlink.open();
    netlink.setLinkUp(1);
    world = await openWorld(netlink);
    netlink.close();
    await crowd.start();
    server = new Mirror(process, 8080, ['0.0.0.0']);
  });
  afterEach(() => crowd.setPolicy([], { force: true }));
  after(async () => {
    server[Symbol.dispose]();
    for (const each of [crowd, world]) await each[Symbol.asyncDispose]();
  });

  test('a list closes the other ports, and what it drops is in the flows, also after a restart without the store', async () => {
    assert.equal(await statusOf('host-firewall'), '');
    const { changed } = await setList('world:80');
    assert.deepEqual(
      changed.filter(({ port }) => port === 8080).map(({ openTo }) => openTo),
      [[]],
    );
    await assertFlow(8080);
    await crowd.stop('SIGTERM');
    for (const name of readdirSync(crowd.stateDir))
      if (name !== 'firewall.json') rmSync(join(crowd.stateDir, name), { recursive: true });
    await crowd.start();
    await assertFlow(8081);
    await crowd.client.call('deleteFirewallRule');
    assert.deepEqual([await ask(), hasTable()], [`200 ${WORLD}`, false]);
    await setList('world:80');
    await assertFlow(8082);
  });

  test('a table that another program deletes or changes is written again', async () => {
    await setList('world:80');
    const listed = (): string =>
      execFileSync('nft', ['-s', 'list chain inet weir-firewall from-world'], {
        encoding: 'utf8',
        stdio: 'pipe',
      });
    const expected = listed();
    for (const command of [
      'delete table inet weir-firewall',
      'insert rule inet weir-firewall from-world accept',
    ]) {
      execFileSync('nft', [command]);
      await eventually(() => assert.equal(listed(), expected));
    }
    assert.match(await statusOf('host-firewall'), /^ok: 1 rule, mode enforce/);
  });

  test("the host's containers get the mode too", async () => {
    await crowd.createNetwork();
    const { sandbox, address } = await crowd.run(0, { app: 'a' });
    await setList('world:80');
    const flows = await crowd.monitor();
    const denied = dial(sandbox, UPLINK, 8080).on('error', () => {});
    await until('the drop', () => flows().some((line) => line.includes(address) && /drop/i.test(line)));
    denied.destroy();
    for (const mode of ['audit', 'off'] as const) {
      await crowd.client.call('setFirewallMode', { body: { mode } });
      using client = new Client(sandbox, UPLINK, 8080);
      assert.equal(await client.get('/'), `200 ${address}`, mode);
    }
    await crowd.client.call('setFirewallMode', { body: { mode: 'enforce' } });
  });

  test('a rule needs its set and follows it, and the set stays while the rule names it', async () => {
    await assert.rejects(setList('@office:8080'), /this host has no such set/);
    await importList('office', '198.51.100.1', { set: true });
    await setList('@office:8080');
    await importList('office', WORLD, { set: true });
    assert.equal(await ask(), `200 ${WORLD}`);
    await assert.rejects(crowd.client.call('deleteBlockList', { id: 'office' }), /names @office/);
    await setList('world:80');
    await crowd.client.call('deleteBlockList', { id: 'office' });
  });

  test('the change of a block list is confirmed and rolled back as one of the policy is, with lines in the audit log', async () => {
    await importList('a', '20.0.0.1', { rollbackSeconds: 3600 });
    await crowd.client.call('confirmPolicy');
    await importList('a', '20.0.0.2', { rollbackSeconds: 3600 });
    await crowd.client.call('rollBackPolicy');
    await assert.rejects(crowd.client.call('confirmPolicy'));
    await importList('a', '20.0.0.3', { rollbackSeconds: 1 });
    await eventually(() =>
      assert.deepEqual(
        crowd
          .audited('block.')
          .flatMap(({ event, list }) => (list === 'a' && event !== 'block.import' ? event : [])),
        ['block.confirm', 'block.rollback', 'block.rollback'],
      ),
    );
    assert.deepEqual(await crowd.client.call('getBlockList', { id: 'a' }), [
      { list: 'a', entry: '20.0.0.1' },
    ]);
    assert.deepEqual([await statusOf('block'), await statusOf('crowdsec')], ['ok: 1 entry in 1 list', '']);
    await crowd.client.call('deleteBlockList', { id: 'a' });
  });
});
