import assert from 'node:assert/strict';
import childProcess from 'node:child_process';
import { EventEmitter } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { monotonicClock } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { Device, type DevicePeer } from './device.ts';

const PEER: DevicePeer = {
  endpoint: '192.0.2.1:8475',
  allowedIps: ['fd00::1/128'],
  session: 'first',
  isAnswering: false,
  canDial: true,
};

/** Stands in for the program `wg`, and for the device that it configures. */
class Wireguard {
  readonly peers = new Map<string, { endpoint: string; allowed: string; handshakeAt: number }>();
  readonly changes: string[] = [];

  run([verb, , ...rest]: string[]): string {
    for (const section of verb === 'set'
      ? rest
          .join(' ')
          .split(/ ?peer /)
          .slice(1)
      : []) {
      const [key = '', action, endpoint = '', , , , allowed = ''] = section.split(' ');
      this.changes.push(`${action === 'remove' ? '-' : '+'}${key}`);
      if (action === 'remove') this.peers.delete(key);
      else this.peers.set(key, { endpoint, allowed, handshakeAt: 0 });
    }
    const lines = Array.from(this.peers, ([key, each]) => [key, '', ...Object.values(each)].join('\t'));
    return ['private\tpublic\t8475', ...lines].join('\n');
  }
}

/** `setAt` sets the peers at a second, and returns the peers that this has removed (-) and added (+). */
function openDevice(context: TestContext) {
  const wireguard = new Wireguard();
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => now);
  context.mock.method(Date, 'now', () => 1_000_000 + now);
  const spawn = context.mock.method(childProcess, 'spawn', (_: string, args: string[]) => {
    const child = Object.assign(new EventEmitter(), { stdout: new EventEmitter() });
    queueMicrotask(() => {
      child.stdout.emit('data', Buffer.from(wireguard.run(args)));
      child.emit('close', 0);
    });
    return child;
  });
  syncBuiltinESMExports();
  context.after(() => {
    spawn.mock.restore();
    syncBuiltinESMExports();
  });
  type Given = ConstructorParameters<typeof Device>;
  const device = new Device(sketchOf<Given[0]>({}), sketchOf<Given[1]>({}), { file: '', publicKey: '' });
  const setAt = async (second: number, peers: Record<string, Partial<DevicePeer>>): Promise<string> => {
    now = second * 1_000;
    await device.setPeers(new Map(Object.entries(peers).map(([key, each]) => [key, { ...PEER, ...each }])));
    return wireguard.changes.splice(0).join(' ');
  };
  const shakeHands = (second: number) =>
    Object.assign(wireguard.peers.get('a')!, { handshakeAt: 1_000 + second });
  return { device, wireguard, setAt, shakeHands, calls: () => spawn.mock.callCount() };
}

test('a peer that answers is left alone, also at another endpoint, until it is removed or has other addresses', async (context) => {
  const { device, wireguard, setAt, calls } = openDevice(context);
  const a = { isAnswering: true };
  assert.equal(await setAt(0, { a }), '+a');
  const before = calls();
  assert.deepEqual([await setAt(60, { a }), calls(), device.dueAt], ['', before, Infinity]);
  Object.assign(wireguard.peers.get('a')!, { endpoint: '198.51.100.1:4000' });
  assert.equal(await setAt(61, { a, b: a }), '+b');
  assert.equal(await setAt(62, { a }), '-b');
  assert.equal(await setAt(63, { a: { ...a, allowedIps: ['fd00::2/128'] } }), '-a +a');
});

test('a silent peer is renewed each second for 15 seconds, and again after it has a new session', async (context) => {
  const { device, setAt } = openDevice(context);
  await setAt(0, { a: {} });
  assert.deepEqual([await setAt(0.5, { a: {} }), device.dueAt], ['', 500]);
  for (const second of [1, 14]) assert.equal(await setAt(second, { a: {} }), '-a +a');
  assert.equal(await setAt(14.5, { a: {} }), '');
  assert.deepEqual([await setAt(16, { a: {} }), device.dueAt], ['', 44_000]);
  assert.equal(await setAt(20, { a: { session: 'second' } }), '');
  assert.equal(await setAt(21, { a: { session: 'second' } }), '-a +a');
});

test('a peer with a recent handshake or answer is not renewed', async (context) => {
  const { setAt, shakeHands } = openDevice(context);
  await setAt(0, { a: {} });
  shakeHands(1);
  assert.deepEqual([await setAt(3, { a: {} }), await setAt(4, { a: {} })], ['', '-a +a']);
  assert.deepEqual([await setAt(6, { a: { isAnswering: true } }), await setAt(8, { a: {} })], ['', '']);
  shakeHands(10);
  assert.deepEqual([await setAt(39, { a: {} }), await setAt(69, { a: {} })], ['', '-a +a']);
});

test('a peer that this host cannot dial is renewed slowly, and only if it is not as it was added', async (context) => {
  const { wireguard, setAt } = openDevice(context);
  const peers = { a: { canDial: false } };
  await setAt(0, peers);
  assert.deepEqual([await setAt(1, peers), await setAt(30, peers)], ['', '']);
  Object.assign(wireguard.peers.get('a')!, { endpoint: '198.51.100.1:4000' });
  assert.deepEqual([await setAt(59, peers), await setAt(60, peers)], ['', '-a +a']);
});

test('of very many silent peers, 32 are renewed at a time, those first that have waited longest', async (context) => {
  const { device, wireguard, setAt } = openDevice(context);
  const peers = Object.fromEntries(Array.from({ length: 40 }, (_, at) => [`p${at}`, {}]));
  await setAt(0, peers);
  for (const each of wireguard.peers.values()) each.handshakeAt = 1;
  assert.deepEqual([(await setAt(30, peers)).match(/-/g)?.length, device.dueAt], [32, 90_000]);
  assert.equal((await setAt(90, peers)).match(/-/g)?.length, 8);
});

test('a device is removed once, however often that is requested', async (context) => {
  const deleted: number[] = [];
  const netlink = {
    link: () => ({ index: 7 }),
    deleteLink: (index: number) => deleted.push(index),
    close: () => {},
  };
  context.mock.method(Netlink, 'open', () => netlink);
  const map = { get: () => undefined, replace: () => {} };
  const object = { maps: { config: map, node: map, wireguard: map }, forget: () => {} };
  const device = new Device(
    sketchOf<Netlink>({}),
    sketchOf<ConstructorParameters<typeof Device>[1]>(object),
    { file: '', publicKey: '' },
  );
  for (let round = 0; round < 2; round++) await device.remove();
  assert.deepEqual(deleted, [7]);
});

test('a peer gets its new addresses also beside one that stays as it is', async (context) => {
  const { setAt } = openDevice(context);
  const a = { isAnswering: true };
  await setAt(0, { a, b: a });
  assert.equal(await setAt(1, { a, b: { ...a, allowedIps: ['fd00::2/128'] } }), '-b +b');
});
