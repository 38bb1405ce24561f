/** The real ConnMan and dhcpcd, with the package's generator for systemd. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { peer } from '../support/peers.ts';
import { BootedMachine, NEEDS_SYSTEMD } from './booted-machine.ts';
import { CHECKOUT } from './host.ts';
import { run, until } from './run.ts';

/** Linux adds `weir1` first, so a manager that has finished with `eth0` has had its chance. */
const DEVICES = `for name in weir1 eth0; do
  ip link add $name up type veth peer name peer netns lan; ip -n lan link set peer name to-$name up
done`;
/** A manager first waits for a DHCP server. */
const FALLBACK_MS = 180_000;

/** Boots a machine that has a Debian package and the generator. */
async function machineWith(name: string): Promise<BootedMachine> {
  const unpacked = peer(name);
  const machine = await BootedMachine.start(name, '/');
  const root = `/proc/${machine.init}/root`;
  await run(['sh', '-ec', `tar -C ${unpacked} -c . | tar -C ${root} -x --keep-directory-symlink`]);
  await run([
    'install',
    '-D',
    join(CHECKOUT, 'packaging/systemd-generator'),
    join(root, 'usr/lib/systemd/system-generators/weir'),
  ]);
  await machine.run(['sh', '-ec', 'systemctl daemon-reload; ip netns add lan']);
  return machine;
}

async function expectOnlyUplink(machine: BootedMachine): Promise<void> {
  const shown = (): Promise<string> => machine.run(['sh', '-c', 'ip -4 -o address; ip -4 route']);
  await until('eth0 has an address', async () => /eth0 +inet 169\.254/.test(await shown()), FALLBACK_MS);
  assert.doesNotMatch(await shown(), /weir/);
  assert.match(await machine.run(['ip', 'link', 'show', 'weir1']), /state UP/);
}

test('dhcpcd ignores the devices of weir, and keeps the options of a drop-in', NEEDS_SYSTEMD, async () => {
  await using machine = await machineWith('dhcpcd');
  const sh = (script: string): Promise<string> => machine.run(['sh', '-ec', script]);
  await sh(`useradd -r -d /usr/lib/dhcpcd dhcpcd; mkdir -p /var/lib/dhcpcd /etc/systemd/system/dhcpcd.service.d
    printf '[Service]\\nExecStart=\\nExecStart=/usr/sbin/dhcpcd -q -b --nodev\\n' >/etc/systemd/system/dhcpcd.service.d/own.conf
    systemctl daemon-reload; systemctl start dhcpcd; ${DEVICES}`);
  await expectOnlyUplink(machine);
  assert.doesNotMatch(await sh('journalctl -u dhcpcd'), /weir1/);
});

test('ConnMan ignores the devices of weir, and keeps the options of its unit', NEEDS_SYSTEMD, async () => {
  await using machine = await machineWith('connman');
  const sh = (script: string): Promise<string> => machine.run(['sh', '-ec', script]);
  await sh(`sed 's/connmand -n/& --nodnsproxy/' /lib/systemd/system/connman.service >/etc/systemd/system/connman.service
    mkdir -p /var/lib/connman; systemctl daemon-reload; ${DEVICES}; systemctl restart dbus; systemctl start connman`);
  assert.match(await sh('systemctl show -P ExecStart connman'), /connmand -n --nodnsproxy --nodevice=weir\*/);
  await expectOnlyUplink(machine);
  assert.equal((await sh('connmanctl services')).split('\n').length, 1);
});
