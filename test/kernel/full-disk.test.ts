/**
 * With a full disk the agent starts, serves existing endpoints, and stores changes in the reserve of its journal. After
 * that, it refuses them with one line. Bans and the mode of the firewall apply, and are saved later.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import type { api } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { call, Place } from './place.ts';

await enterEmptyNamespace();

const NETWORK = {
  NetworkID: '5'.repeat(64),
  Options: {},
  IPv4Data: [{ AddressSpace: 'local', Pool: '10.210.1.0/24', Gateway: '10.210.1.1/24' }],
  IPv6Data: [],
};
const MAX_TRIES = 2_000;
const REFUSAL = /^[^\n]*write store \S*\/state\/store\.json: ENOSPC[^\n]*disk is full or damaged[^\n]*$/;

/** Fills the disk. */
function fill(file: string): void {
  for (const size of [65_536, 4096, 1])
    try {
      for (;;) appendFileSync(file, Buffer.alloc(size));
    } catch (error) {
      assert.equal((error as NodeJS.ErrnoException).code, 'ENOSPC');
    }
}

test('refuses changes on a full disk, starts with a full disk, and continues when there is space', async () => {
  await using place = new Place();
  const state = join(place.folder, 'state');
  const journal = join(state, 'store.json.journal');
  mkdirSync(state);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=256k', 'tmpfs', state]);
  const callPlugin = <T>(method: string, body: object): Promise<T> =>
    call<T>(place.plugin, `/${method}`, body);
  const kvstore = async (): Promise<api.Component> =>
    (await call<api.Status>(place.api, '/v1/status')).components['kvstore']!;
  try {
    const { agent, ended } = await place.start();
    const { PoolID } = await callPlugin<{ PoolID: string }>('IpamDriver.RequestPool', {
      AddressSpace: 'local',
      Pool: '',
      V6: false,
    });
    await callPlugin('NetworkDriver.CreateNetwork', NETWORK);
    const address = (): Promise<{ Address?: string; Err?: string }> =>
      callPlugin('IpamDriver.RequestAddress', { PoolID, Address: '', Options: {} });
    const { Address } = await address();
    const endpoint = { NetworkID: NETWORK.NetworkID, EndpointID: 'e1', Interface: { Address } };
    assert.deepEqual(Object.keys(await callPlugin<object>('NetworkDriver.CreateEndpoint', endpoint)), [
      'Interface',
    ]);
    assert.equal((await kvstore()).state, 'ok');

    fill(join(state, 'ballast'));
    const drift = async (): Promise<api.Component> =>
      (await call<api.Status>(place.api, '/v1/status')).components['drift']!;
    assert.match(
      (await drift()).message,
      /store\.json is full: free some space, the store has [23]\d KiB left/,
    );
    let [refused, stored]: [string | undefined, number] = [undefined, 0];
    for (; refused === undefined && stored < MAX_TRIES; stored++) refused = (await address()).Err;
    assert.ok(stored > 150, `only ${stored} addresses were stored on the full disk`);
    assert.match(refused ?? '', REFUSAL);
    const { state: health, message } = await kvstore();
    assert.equal(health, 'failure');
    assert.match(message, REFUSAL);

    agent.kill('SIGKILL');
    await ended;
    const { isReady } = await place.start();
    assert.ok(isReady, 'the agent starts on a full disk');
    const endpoints = await call<api.Endpoint[]>(place.api, '/v1/endpoints');
    assert.deepEqual(
      endpoints.map(({ ipv4 }) => ipv4),
      [Address?.split('/')[0]],
    );
    assert.match((await address()).Err ?? '', REFUSAL);

    const ban = await call<api.BlockChange>(place.api, '/v1/block/lists/a', { add: ['20.0.0.1'] }, 'PATCH');
    const mode = await call<api.FirewallModeSetting>(place.api, '/v1/firewall/mode', { mode: 'off' }, 'PUT');
    for (const { warnings } of [ban, mode])
      assert.match(String(warnings), /in force, but not saved yet.*ENOSPC/);

    rmSync(join(state, 'ballast'));
    assert.match((await address()).Address ?? '', /^10\.210\./);
    assert.equal((await kvstore()).state, 'ok');
    assert.doesNotMatch((await drift()).message, /is full/);
    assert.ok(statSync(journal).blocks * 512 - statSync(journal).size > 24 * 1024, 'the reserve is back');
    const isSaved = (): boolean =>
      ['block/a.list', 'firewall.json'].every((name) => existsSync(join(state, name)));
    await until('the ban and the mode are saved', isSaved);
  } finally {
    await place.end();
    execFileSync('umount', [state]);
  }
});
