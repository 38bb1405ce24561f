/** How one host follows the cluster's setting for encryption, and keeps its WireGuard devices working. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
// past the index: no other part removes the encryption
import { removeEncryption } from '../../features/multi-host/encryption/encryption.ts';
import { keyIn, readDevice } from '../../features/multi-host/index.ts';
import { allowedIps } from '../../network/datapath/index.ts';
import { deleteDevice, EncryptedHost, enterWireguardNamespace, wireguardNames } from './encryption-rig.ts';

const netlink = enterWireguardNamespace();
after(() => netlink.close());
const DEVICE = 'weir-wg1';
const SETTING = 'encryption/setting';
const AWAY = memoryStore(new Map(), () => true);

function summary({ encryption, state, modeOfRoutes, hosts, keyFolder, programs }: EncryptedHost) {
  assert.equal(modeOfRoutes, state?.mode);
  assert.deepEqual([...programs.keys()].toSorted(), wireguardNames(netlink));
  return {
    phase: encryption.setting.current?.phase,
    mode: state?.mode,
    completed: hosts.ownEncryption?.completed,
    devices: state?.devices.map(({ ifindex }) => netlink.link(ifindex)?.name),
    files: existsSync(keyFolder) ? readdirSync(keyFolder).toSorted() : [],
  };
}

async function endpoints(): Promise<Record<string, string>> {
  const { peers } = await readDevice(DEVICE);
  return Object.fromEntries([...peers].map(([key, { endpoint }]) => [key, endpoint]));
}

/** Checks that the kernel, the datapath and the other hosts all have the key in the file. */
async function assertWorks(
  { state, hosts, keyFolder, programs }: EncryptedHost,
  message = 'the device',
): Promise<void> {
  const { publicKey } = await keyIn(join(keyFolder, '1.key'));
  const { index, up, mtu, kind } = netlink.link(DEVICE)!;
  const device = await readDevice(DEVICE);
  assert.deepEqual(
    [up, mtu, programs.get(DEVICE), device.publicKey, device.port],
    [true, 16_384, index, publicKey, 8474],
    message,
  );
  assert.deepEqual(
    state?.devices,
    [{ generation: 1, publicKey, ifindex: index, connected: new Set() }],
    message,
  );
  const implementation = kind === 'tun' ? 'wireguard-go' : 'kernel';
  assert.deepEqual(
    hosts.ownEncryption,
    { keys: [{ generation: 1, publicKey }], completed: 2, implementation },
    message,
  );
}

test('devices and keys follow the phases of on, rotate and off', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  assert.deepEqual([host.hosts.ownEncryption, host.delayMs], [{ keys: [], completed: 0 }, 60_000]);
  const [one, two] = [
    { devices: [DEVICE], files: ['1.key'] },
    { devices: ['weir-wg0'], files: ['2.key'] },
  ];
  const both = { devices: [DEVICE, 'weir-wg0'], files: ['1.key', '2.key'] };
  for (const [command, expected] of [
    ['on', { phase: 'starting', mode: 'optional', completed: 1, ...one }],
    [undefined, { phase: 'on', mode: 'required', completed: 2, ...one }],
    ['rotate', { phase: 'rotating', mode: 'required', completed: 3, ...both }],
    [undefined, { phase: 'on', mode: 'required', completed: 4, ...two }],
    ['off', { phase: 'accepting', mode: 'optional', completed: 5, ...two }],
    [undefined, { phase: 'stopping', mode: 'off', completed: 6, ...two }],
    [undefined, { phase: 'off', mode: 'off', completed: 7, devices: [], files: [] }],
  ] as const) {
    if (command === undefined) await host.poll();
    else await host.encryption.setting.change(command).then(() => host.settle());
    assert.deepEqual(summary(host), expected);
    assert.equal(host.delayMs, expected.phase === 'off' ? 60_000 : 5_000);
  }
  assert.deepEqual(wireguardNames(netlink), []);
});

test('a phase ends only after the handshake, and when the other host has completed it', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  const far = await host.keyOf('far', '127.0.0.2');
  const progress = (): unknown[] => {
    const { completed, problem } = host.hosts.ownEncryption!;
    return [host.encryption.setting.current?.phase, completed, problem, host.delayMs];
  };
  await host.setOthers([far], 1);
  await host.turnOn();
  assert.deepEqual(progress(), ['starting', undefined, undefined, 200]);
  host.now += 7_000;
  await host.setOthers([far], 0);
  const problem = 'has no handshake with far: allow UDP port 8474 between the hosts';
  assert.deepEqual(progress(), ['starting', undefined, problem, 5_000]);
  await host.shakeHands(far);
  assert.deepEqual(progress(), ['starting', 1, undefined, 5_000]);
  assert.deepEqual(host.state?.devices[0]?.connected, new Set([far.publicKey]));
  await host.setOthers([far], 1);
  assert.deepEqual(progress(), ['on', 2, undefined, 5_000]);
});

test('a handshake stops counting when either host has another key', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  const [far, next] = [await host.keyOf('far', '127.0.0.2'), await host.keyOf('next', '127.0.0.3')];
  await host.turnOn();
  await host.setOthers([far]);
  await host.shakeHands(far);
  await host.setOthers([next]);
  assert.deepEqual(
    [host.state?.devices[0]?.connected, await endpoints()],
    [new Set(), { [next.publicKey]: '127.0.0.3:8474' }],
  );
  await deleteDevice(netlink, 'far');
  await host.shakeHands(next);
  assert.deepEqual(host.state?.devices[0]?.connected, new Set([next.publicKey]));
  writeFileSync(join(host.keyFolder, '1.key'), 'damaged');
  await host.poll();
  assert.deepEqual(
    [host.state?.devices[0]?.connected, host.hosts.ownEncryption?.completed],
    [new Set(), undefined],
  );
});

test('the peers of a device are the hosts with an address and a key of its generation', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  await host.turnOn();
  const [four, six] = [await host.keyOf('four', '127.0.0.2'), await host.keyOf('six', '2001:db8::2')];
  await host.setOthers([
    four,
    six,
    await host.keyOf('newer', '127.0.0.3', 2),
    await host.keyOf('named', 'no address'),
  ]);
  assert.deepEqual(await endpoints(), {
    [four.publicKey]: '127.0.0.2:8474',
    [six.publicKey]: '[2001:db8::2]:8474',
  });
  await host.setOthers([{ ...four, address: '127.0.0.4' }]);
  assert.deepEqual(await endpoints(), { [four.publicKey]: '127.0.0.4:8474' });
  const { peers } = await readDevice(DEVICE);
  assert.deepEqual(peers.get(four.publicKey)?.allowedIps.toSorted(), allowedIps(four.publicKey).toSorted());
});

test('a device is repaired after each kind of damage', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  await host.turnOn();
  await assertWorks(host);
  const sysctl = `/proc/sys/net/ipv6/conf/${DEVICE}/disable_ipv6`;
  if (existsSync(sysctl)) assert.equal(readFileSync(sysctl, 'utf8'), '1\n');
  const damages: Record<string, () => unknown> = {
    down: () => netlink.setLinkDown(netlink.link(DEVICE)!.index),
    deleted: () => deleteDevice(netlink, DEVICE),
    'without its program': () => host.programs.clear(),
    'with a damaged key file': () => writeFileSync(join(host.keyFolder, '1.key'), 'AAAA'),
    'with another port, half a minute ago': () => {
      execFileSync('wg', ['set', DEVICE, 'listen-port', '9999']);
      host.now += 30_000;
    },
  };
  for (const [name, damage] of Object.entries(damages)) {
    await damage();
    host.onLinkChange.emit();
    await host.settle();
    await assertWorks(host, name);
  }
});

test('a host that cannot set up its device still refuses the clear, reports why, and tries again', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  await host.turnOn();
  host.programs.clear();
  host.attachError = new Error('no program');
  await host.poll();
  const { completed, problem } = host.hosts.ownEncryption!;
  assert.deepEqual(
    [host.state, completed, problem, host.delayMs],
    [{ mode: 'required', devices: [] }, undefined, 'no program', 1_000],
  );
  host.attachError = undefined;
  await host.poll();
  await assertWorks(host);
});

test('after a restart without the shared store, a host encrypts at once and keeps peers and sessions', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  const far = await host.keyOf('far', '127.0.0.2');
  await host.turnOn();
  await host.setOthers([far]);
  await host.shakeHands(far);
  const before = host.state;
  await host.encryption.close();
  assert.equal(host.tasks.size, 0);
  Object.assign(host.hosts, { facts: undefined, keys: [] });
  host.state = undefined;
  await host.restore(AWAY);
  assert.deepEqual([host.state, Object.keys(await endpoints())], [before, [far.publicKey]]);
  assert.deepEqual(
    [host.hosts.ownEncryption?.completed, host.hosts.ownEncryption?.problem],
    [undefined, undefined],
  );
});

test('a new host that cannot read the setting sends nothing in the clear', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  await host.encryption.close();
  await host.local.delete(`cluster/${SETTING}`);
  await host.restore(AWAY);
  assert.deepEqual(host.state, { mode: 'required', devices: [] });
});

test('a host follows a command of another one, and writes a lost setting again', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  const on = { phase: 'on', step: 2, generations: [1] };
  await host.shared.put(SETTING, on);
  await host.settle();
  await host.shared.delete(SETTING);
  await host.poll();
  assert.deepEqual((await host.shared.get(SETTING))?.value, on);
  await assertWorks(host);
});

test('leaving the cluster removes devices, programs and keys', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  await host.turnOn();
  await removeEncryption(host.datapath, host.keyFolder);
  assert.deepEqual([wireguardNames(netlink), host.programs.size, existsSync(host.keyFolder)], [[], 0, false]);
});

test('the check for WireGuard leaves no device, also if wg is missing', async (context) => {
  const host = await EncryptedHost.start(context, netlink);
  await host.encryption.check();
  assert.deepEqual(wireguardNames(netlink), []);
  await deleteDevice(netlink, 'weir-wgtest');
  execFileSync('wireguard-go', ['weir-wgtest'], { stdio: 'ignore' });
  const path = process.env['PATH'];
  process.env['PATH'] = host.folder;
  const checked = host.encryption.check().finally(() => (process.env['PATH'] = path));
  await assert.rejects(checked, {
    code: 'NO_WIREGUARD',
    message: 'wg is not installed',
    hint: /wireguard-tools/,
  });
  assert.deepEqual(wireguardNames(netlink), []);
});
