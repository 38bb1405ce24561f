/** Devices of wireguard-go, which outlives the agent and its own program file. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
// past the index: no other part looks for the process of a device
import {
  compareWireguardPrograms,
  findWireguardProcess,
} from '../../features/multi-host/encryption/wireguard-process.ts';
import { keyIn, openDevice, readDevice, setKey, setPeers } from '../../features/multi-host/index.ts';
import { deleteDevice, enterWireguardNamespace, wireguardNames } from './encryption-rig.ts';

const netlink = enterWireguardNamespace();
const folder = temporaryFolder();
after(() => netlink.close());
const { signal } = new AbortController();
const OBJECT = { attach: async () => {} };
const [DEVICE, OTHER] = ['weir-wg1', 'weir-wg0'];
const COPY = join(folder, 'wireguard-go');

/** Starts two devices: DEVICE with a copy of the program, which a test can delete as an update would. */
function startDevices(context: TestContext): void {
  context.after(async () => {
    for (const name of wireguardNames(netlink)) await deleteDevice(netlink, name);
  });
  copyFileSync(execFileSync('sh', ['-c', 'command -v wireguard-go'], { encoding: 'utf8' }).trim(), COPY);
  execFileSync('wireguard-go', [OTHER], { stdio: 'ignore' });
  execFileSync(COPY, [DEVICE], { stdio: 'ignore' });
}

test('finds the process of a device, also if the one that was known serves another', (context) => {
  startDevices(context);
  const [own, other] = [findWireguardProcess(DEVICE), findWireguardProcess(OTHER)];
  assert.equal(readFileSync(`/proc/${own}/cmdline`, 'utf8'), `${COPY}\0${DEVICE}\0`);
  assert.deepEqual(
    [own, other, process.pid].map((known) => findWireguardProcess(DEVICE, known)),
    [own, own, own],
  );
  assert.equal(findWireguardProcess('weir-none'), undefined);
  const module = new URL('../../features/multi-host/encryption/wireguard-process.js', import.meta.url);
  const script = `import('${module.href}').then((m) => console.log(String(m.findWireguardProcess('${DEVICE}'))))`;
  const elsewhere = execFileSync('unshare', ['--net', process.execPath, '-e', script], {
    encoding: 'utf8',
  });
  assert.equal(elsewhere, 'undefined\n', 'in another network namespace');
});

test('a device whose program was updated is reported, and replaced with its key and peers', async (context) => {
  startDevices(context);
  const { file } = await keyIn(join(folder, 'own'));
  const { publicKey } = await keyIn(join(folder, 'peer'));
  const index = await openDevice(netlink, OBJECT, DEVICE);
  await setKey(DEVICE, { file, port: 8474 });
  await setPeers(
    DEVICE,
    new Map([[publicKey, { endpoint: '127.0.0.2:8474', allowedIps: ['192.0.2.1/32'] }]]),
    new Map(),
  );
  const [before, programs] = [await readDevice(DEVICE), compareWireguardPrograms()];
  assert.deepEqual(
    [await programs.differences(signal), await openDevice(netlink, OBJECT, DEVICE)],
    [[], index],
  );
  rmSync(COPY);
  assert.deepEqual(await programs.differences(signal), [
    `the device ${DEVICE} still runs the old version of wireguard-go: restart weir`,
  ]);

  const path = process.env['PATH'];
  process.env['PATH'] = folder;
  const kept = await openDevice(netlink, OBJECT, DEVICE).finally(() => (process.env['PATH'] = path));
  assert.equal(kept, index, 'it stays while no other wireguard-go is installed');

  assert.notEqual(await openDevice(netlink, OBJECT, DEVICE), index);
  assert.deepEqual([await programs.differences(signal), await readDevice(DEVICE)], [[], before]);
});

test('an error of wg has its reason', async () => {
  await assert.rejects(readDevice('weir-none'), {
    code: 'NO_WIREGUARD',
    message: /^wg has failed: Unable to access interface/,
  });
});
