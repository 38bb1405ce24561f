/** Runs the agent as a process in its own network namespace: start, refused start and exit. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { longTest, variants } from '../support/long.ts';
import { socketRequest } from '../support/socket-request.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { call, Place } from './place.ts';
import { scratchBpffs } from './scratch.ts';

await enterEmptyNamespace();

const netlink = Netlink.open();
netlink.setLinkUp(1); // the loopback device, as on any host

test('exits after SIGTERM although Docker hangs and a client monitors flows, and the datapath stays', async () => {
  await using place = new Place();
  const { agent, ended, isReady } = await place.start();
  assert.ok(isReady, 'ready without Docker');
  const listener = await socketRequest(place.api, '/v1/monitor');
  assert.equal(listener.statusCode, 200);
  listener.on('error', () => {}).resume();
  const status = socketRequest(place.api, '/v1/status').catch(() => undefined);
  agent.kill('SIGTERM');
  const { code, stderr } = await ended;
  assert.equal(code, 0, stderr);
  await status;
  assert.ok(!existsSync(place.api) && !existsSync(join(place.folder, 'plugin.sock')));
  assert.ok(netlink.link('weir0'));
  assert.ok(existsSync(join(place.bpffs.path, 'weir', 'maps', 'weir_policy')));
});

for (const signal of variants(['SIGTERM', 'SIGKILL'] as const)) {
  longTest(
    `an agent that starts before the previous one has exited after ${signal} waits and continues`,
    async () => {
      await using place = new Place();
      const { agent, ended } = await place.start();
      const successor = place.start();
      await sleep(100);
      agent.kill(signal);
      assert.ok((await successor).isReady);
      await ended;
      assert.equal((await socketRequest(place.api, '/v1/version')).statusCode, 200);
    },
  );
}

async function assertReportsDocker(place: Place): Promise<void> {
  const response = await socketRequest(place.api, '/v1/status');
  let text = '';
  for await (const part of response) text += String(part);
  const { components } = JSON.parse(text) as {
    components: Record<string, { state: string; message: string }>;
  };
  assert.equal(components['docker']?.state, 'warning');
  assert.match(components['docker']?.message ?? '', /cannot connect/);
  assert.equal(components['datapath']?.state, 'ok');
}

test('an agent reports that Docker hangs, and another one with its socket, store or datapath refuses to start', async () => {
  await using place = new Place();
  await place.start();
  await assertReportsDocker(place);
  using other = scratchBpffs();
  const elsewhere = (name: string): Record<string, string> => ({
    bpffs: other.path,
    'run-dir': join(place.folder, `${name}-run`),
    'plugin-socket': join(place.folder, `${name}.sock`),
    'state-dir': join(place.folder, `${name}-state`),
  });
  for (const [shared, message] of variants([
    ['bpffs', /another weir agent uses the datapath/],
    ['state-dir', /state/],
    ['run-dir', /socket .*weir\.sock is already in use/],
    ['plugin-socket', /socket .*plugin\.sock is already in use/],
  ] as const)) {
    const { [shared]: _, ...own } = elsewhere(shared);
    assert.match(await place.refusal(own), message);
  }
  assert.ok(!existsSync(join(other.path, 'weir')), 'nothing was changed');
  assert.equal((await socketRequest(place.api, '/v1/version')).statusCode, 200);
});

function assertKeepsCode(place: Place): void {
  const folder = join(dirname(place.api), 'code-cache');
  assert.equal(statSync(folder).mode & 0o777, 0o700);
  assert.ok(existsSync(join(folder, 'agent')), 'the code is saved before the agent says that it is ready');
}

test('a failed start prints one line and leaves nothing behind, and the next one keeps its compiled code for root', async () => {
  await using place = new Place();
  const weir0 = netlink.link('weir0');
  if (weir0 !== undefined) await netlink.deleteLink(weir0.index);
  const file = join(place.folder, 'file');
  writeFileSync(file, '');
  const corrupt = join(place.folder, 'corrupt');
  mkdirSync(corrupt);
  writeFileSync(join(corrupt, 'store.json'), 'no JSON');
  for (const [option, value, message] of variants([
    ['state-dir', corrupt, /store\.json.* \[weir help [A-Z_]+]\n$/],
    ['state-dir', join(file, 'state'), /file/],
    ['bpffs', '/proc/nowhere/at/all', /bpffs/],
    ['run-dir', join(file, 'run'), /file/],
  ] as const))
    assert.match(await place.refusal({ [option]: value }), message);
  // the folder that the runner of the tests names would take precedence
  const { isReady } = await place.start({}, { env: { NODE_COMPILE_CACHE: undefined } });
  assert.ok(isReady, 'it starts after the problem is fixed');
  assertKeepsCode(place);
});

test('warns about a route that overlaps the cluster CIDR, and refuses only new networks', async () => {
  await using place = new Place();
  const { agent, ended } = await place.start();
  const pool = { AddressSpace: 'local', Pool: '', V6: false };
  const request = <T>(method: string, body: object): Promise<T> =>
    call<T>(place.plugin, `/IpamDriver.${method}`, body);
  const { PoolID } = await request<{ PoolID: string }>('RequestPool', pool);
  agent.kill('SIGTERM');
  await ended;
  netlink.addRoute({ destination: '10.0.0.0/8', ifindex: 1 });
  try {
    const { isReady } = await place.start();
    assert.ok(isReady);
    const { components } = await call<api.Status>(place.api, '/v1/status');
    assert.equal(components['ipam']?.state, 'warning');
    assert.match(components['ipam'].message, /10\.210\.0\.0\/16 overlaps the host's route to 10\.0\.0\.0\/8/);
    const { Address } = await request<{ Address: string }>('RequestAddress', { PoolID, Address: '' });
    assert.equal(Address, '10.210.1.1/24');
    const { Error: refusal } = await request<{ Error: string }>('RequestPool', pool);
    assert.match(
      refusal,
      /10\.210\.0\.0\/16 is inside 10\.0\.0\.0\/8.*--subnet.*--cluster-cidr.*POOL_OVERLAP/,
    );
  } finally {
    netlink.deleteRoute({ destination: '10.0.0.0/8' });
  }
});
