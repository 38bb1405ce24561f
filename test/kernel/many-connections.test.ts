/** Real connections up to the limits of the connection table. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { mapSizesFor } from '../../bpf/index.ts';
import {
  type Datapath,
  datapathChecks,
  type DatapathOptions,
  tearDownHost,
} from '../../network/datapath/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { longTest } from '../support/long.ts';
import { isEmulated } from '../support/needs.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { IdleConnections } from './idle-connections.ts';
import { Sandbox } from './sandbox.ts';
import { scratchBpffs } from './scratch.ts';
import { openWorld, WORLD } from './world.ts';

await enterEmptyNamespace();

const netlink = Netlink.open();
const [WEB, DB] = [1, 2];
const DB_ADDRESS = rig.specOf(DB).ipv4!;
/** web accepts no connections, so a server's packet only reaches it while the table has its connection. */
const RULES = parsePolicy(
  JSON.stringify([
    {
      endpointSelector: { matchLabels: { id: String(255 + WEB) } },
      ingressDeny: [{ fromEntities: ['all'] }],
    },
  ]),
  'policy.json',
);

/** Starts a datapath with two containers and a machine outside. */
async function openHost(options: Partial<DatapathOptions>) {
  const bpffs = scratchBpffs();
  const world = await openWorld(netlink);
  let datapath = rig.openDatapath(bpffs.path, options);
  await rig.adopt(datapath, [], RULES);
  const sandboxOf = async (index: number): Promise<Sandbox> => {
    const made = await datapath.createEndpoint(rig.specOf(index));
    await datapath.activateEndpoint(`endpoint-${index}`, rig.ownerOf(index));
    return Sandbox.of(made, rig.specOf(index));
  };
  const [web, db] = [await sandboxOf(WEB), await sandboxOf(DB)];
  return {
    ...{ world, web, db },
    datapath: (): Datapath => datapath,
    async restart(mapSizes: Record<string, number>): Promise<void> {
      await datapath.close();
      datapath = rig.openDatapath(bpffs.path, { mapSizes });
      await rig.adopt(datapath, [WEB, DB], RULES);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await datapath.close();
      for (const sandbox of [web, db, world]) await sandbox[Symbol.asyncDispose]();
      for (const { index, kind } of netlink.links()) if (kind === 'veth') await netlink.deleteLink(index);
      await tearDownHost(netlink);
      bpffs[Symbol.dispose]();
    },
  };
}

test('status and log name a container whose share is nearly full, until its connections are deleted', async () => {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (message: string) => void warnings.push(message) };
  await using host = await openHost({ log, mapSizes: { weir_ct: 1000 } });
  const idle = new IdleConnections();
  const { connectionLimits, conntrack } = host.datapath();
  const status = async () => datapathChecks(host.datapath())['maps']!();
  await idle.open({ from: host.web, to: host.db, address: DB_ADDRESS, port: 7000 }, 400);
  assert.equal((await status())?.state, 'ok');
  await idle.open({ from: host.web, to: host.db, address: DB_ADDRESS, port: 7001 }, 220);
  const expected = /^5\d\d of 600 connections from container name-1 are open: .* --bpf-map-size ct=2000$/;
  assert.match((await status())?.message ?? '', expected);
  await connectionLimits.review();
  await connectionLimits.review();
  assert.equal(warnings.filter((line) => expected.test(line)).length, 1);
  await conntrack.sweep([DB_ADDRESS]);
  await connectionLimits.review();
  assert.equal((await status())?.state, 'ok');
});

/** An emulated machine takes milliseconds for each connection. */
const PER_PORT = isEmulated ? 500 : 10_000;

longTest(
  `${(20 * PER_PORT).toLocaleString('en')} idle connections of one container all continue, also after a sweep and a migration`,
  async () => {
    await using host = await openHost({ mapSizes: mapSizesFor({}, { memory: 2 ** 33, conntrackMax: 0 }) });
    const idle = new IdleConnections();
    for (let port = 7000; port < 7010; port++) {
      await idle.open({ from: host.web, to: host.db, address: DB_ADDRESS, port }, PER_PORT);
      await idle.open({ from: host.web, to: host.world, address: WORLD, port }, PER_PORT);
    }
    await host.datapath().conntrack.sweep();
    await host.datapath().connectionLimits.review();
    await host.restart({ weir_ct: 500_000 });
    assert.equal(host.datapath().object.maps.ct.map.maxEntries, 500_000);
    assert.equal(await idle.continuing(), 20 * PER_PORT);
  },
);
