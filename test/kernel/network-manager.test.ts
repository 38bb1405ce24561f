/** The datapath on hosts whose network other software manages. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import test from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { containerRoutes } from '../../network/datapath/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { missing } from '../support/peers.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';

await enterEmptyNamespace();

const NETWORKD = '/lib/systemd/systemd-networkd';
/**
 * Runs systemd-networkd with a configuration that matches all Ethernet devices, also those of containers. It reads the
 * routes of a device only after udev has processed it, which the files in /run/udev say.
 */
const RUN_NETWORKD = `
  mount -t sysfs sysfs /sys
  mount -t tmpfs tmpfs /run
  mkdir -p /run/systemd/network /run/udev/data
  touch /run/udev/control
  for index in $(cat /sys/class/net/*/ifindex); do echo I:1 >/run/udev/data/n$index; done
  printf '[Match]\\nType=ether\\n' >/run/systemd/network/all.network
  chown -R systemd-network /run/systemd
  exec ${NETWORKD}`;

test(
  'systemd-networkd keeps the routes to containers when it starts while the agent is stopped',
  existsSync(NETWORKD) ? {} : { skip: missing('systemd-networkd') },
  async () => {
    using bpffs = loadedBpffs();
    const netlink = Netlink.open();
    const datapath = await rig.startDatapath(bpffs.path, { subnets: () => [{ cidr: '10.210.0.0/24' }] });
    await rig.populate(datapath, 2);
    await datapath.close();
    const routes = (): unknown => [containerRoutes(netlink), netlink.rules(4), netlink.rules(6)];
    const before = routes();
    const foreign = { priority: 20_990, table: 20_990, protocol: 4 };
    netlink.addRule(foreign);
    const networkd = spawn('unshare', ['--mount', 'sh', '-c', RUN_NETWORKD], { stdio: 'ignore' });
    const isForeign = ({ table }: { table: number }): boolean => table === foreign.table;
    await rig.until('systemd-networkd has removed other rules', () => !netlink.rules(4).some(isForeign));
    await sleep(200); // it may remove further rules and routes
    networkd.kill();
    assert.deepEqual(routes(), before);
    netlink.close();
  },
);
