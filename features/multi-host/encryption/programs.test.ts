/** How the programs `wg` and `wireguard-go` are used, with stand-ins for them and for the kernel. */
import assert from 'node:assert/strict';
import childProcess from 'node:child_process';
import { EventEmitter } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { ERRNO, KernelError, type Netlink } from '../../../base/kernel/index.ts';
import {
  createDevice,
  openDevice,
  readDevice,
  requireWireguard,
  setPeers,
  wireguardEndpoint,
} from './wireguard.ts';

const NO_MODULE = new KernelError('create a device', ERRNO.EOPNOTSUPP);

/** Returns the programs that are started. Each prints a line on both streams, and ends with a code or fails to start. */
function programs(context: TestContext, outcome: number | string = 0): string[] {
  const started: string[] = [];
  const spawn = context.mock.method(childProcess, 'spawn', (program: string) => {
    const child = Object.assign(new EventEmitter(), {
      stdout: new EventEmitter(),
      stderr: new EventEmitter(),
    });
    started.push(program);
    queueMicrotask(() => {
      child.stdout.emit('data', Buffer.from('its output'));
      child.stderr.emit('data', Buffer.from('its error'));
      if (typeof outcome === 'number') child.emit('close', outcome);
      else child.emit('error', Object.assign(new Error(outcome), { code: outcome }));
    });
    return child;
  });
  syncBuiltinESMExports();
  context.after(() => {
    spawn.mock.restore();
    syncBuiltinESMExports();
  });
  return started;
}

function kernel(refusal: Error): Netlink {
  const createWireguard = (): never => {
    throw refusal;
  };
  return sketchOf<Netlink>({ createWireguard, link: () => undefined });
}

test('wireguard-go is started only if the kernel has no WireGuard, and is asked once before it is used', async (context) => {
  const started = programs(context);
  for (const refusal of [
    new KernelError('create a device', ERRNO.EPERM),
    Object.assign(new Error('other'), { errno: 'EOPNOTSUPP' }),
  ])
    await assert.rejects(createDevice(kernel(refusal), 'wg0'), refusal);
  await createDevice(kernel(NO_MODULE), 'wg0');
  assert.deepEqual(started, ['wireguard-go', 'wg']);
});

test('a device that is gone after the start of wireguard-go is an error', async (context) => {
  programs(context);
  await assert.rejects(
    openDevice(kernel(NO_MODULE), { attach: () => assert.fail('it has attached a program') }, 'wg0'),
    /device wg0 is missing/,
  );
});

test('a missing program is reported with its package', async (context) => {
  programs(context, 'ENOENT');
  await assert.rejects(readDevice('wg0'), { message: 'wg is not installed', hint: /wireguard-tools$/ });
  await assert.rejects(requireWireguard(kernel(NO_MODULE)), {
    message: 'the kernel has no WireGuard',
    hint: /wireguard-go$/,
  });
});

test('a program that cannot start for another reason is not reported as missing', async (context) => {
  programs(context, 'EACCES');
  await assert.rejects(readDevice('wg0'), { code: 'NO_WIREGUARD', message: /^start wg: .*EACCES/ });
});

test('an error never has the output of wg, which contains the private key', async (context) => {
  programs(context, 1);
  await assert.rejects(readDevice('wg0'), { message: 'wg has failed: its error' });
  await assert.rejects(createDevice(kernel(NO_MODULE), 'wg0'), {
    message: 'wireguard-go has failed: its output',
  });
});

test('peers that have not changed need no program', async (context) => {
  const started = programs(context);
  const peers = new Map([['key', { endpoint: wireguardEndpoint('192.0.2.1', 8474), allowedIps: [] }]]);
  await setPeers('wg0', peers, new Map([['key', { endpoint: '192.0.2.1:8474' }]]));
  assert.deepEqual(started, []);
});
