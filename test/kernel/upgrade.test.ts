/** Migrates maps of another layout under traffic, also if the agent is killed meanwhile. */
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { DatapathObject } from '../../bpf/index.ts';
import { ConfigFlag } from '../../bpf/index.ts';
import { tearDownHost } from '../../network/datapath/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { BpfMap, hasFeature, Netlink } from '../../base/kernel/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { isEmulated, needs } from '../support/needs.ts';
import { isLong, longTest, variants } from '../support/long.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { type Former, formerObject, goBack } from './former-layout.ts';
import { Sandbox } from './sandbox.ts';
import { scratchBpffs } from './scratch.ts';
import type { Result } from './talker.ts';
import { openWorld, WORLD } from './world.ts';

await enterEmptyNamespace();

const netlink = Netlink.open();
const [WEB, DB] = [1, 2];
const PORT = 7000;
const FORMER_CONNECTIONS = 4096;
const TALKER = fileURLToPath(new URL('./talker.js', import.meta.url));
const ADOPTER = fileURLToPath(new URL('./adopting-process.js', import.meta.url));
/**
 * Times at which the agent is killed, in milliseconds after the start of the commit, which takes about 10 to 30. Each
 * needs minutes on an emulated machine.
 */
const KILLS = isEmulated ? [35] : [0, 2, 4, 6, 8, 10, 13, 16, 20, 25, 30, 35];
/** The default run migrates from maps of other sizes, because compiling another layout takes longer than the test. */
const FORMER: Former = isLong
  ? { elf: formerObject() }
  : { maxEntries: { weir_ct: FORMER_CONNECTIONS, weir_device: 64 } };

/** db's policy denies all egress, so its packets are only forwarded as replies on known connections. */
const RULES = parsePolicy(
  JSON.stringify([
    { endpointSelector: { matchLabels: { id: String(255 + DB) } }, egressDeny: [{ toEntities: ['all'] }] },
  ]),
  'policy.json',
);

async function up(process: ChildProcess): Promise<ChildProcess> {
  const [output] = (await once(process.stdout!, 'data')) as [Buffer];
  assert.equal(output.toString().trim(), 'up');
  return process;
}

class Talk {
  readonly #process: ChildProcess;

  private constructor(process: ChildProcess) {
    this.#process = process;
  }

  static async between(from: Sandbox, to: Sandbox, address: string): Promise<Talk> {
    const stdio = ['pipe', 'pipe', 'inherit'] as const;
    await up(to.start([process.execPath, TALKER, 'serve', String(PORT)], [...stdio]));
    return new Talk(
      await up(from.start([process.execPath, TALKER, 'talk', address, String(PORT)], [...stdio])),
    );
  }

  /** Ends the traffic and checks that nothing was lost. */
  async isWhole(): Promise<void> {
    this.#process.stdin!.end();
    const [output] = (await once(this.#process.stdout!, 'data')) as [Buffer];
    const result = JSON.parse(output.toString()) as Result;
    assert.ok(result.sent > 500 && result.pushed > 500, JSON.stringify(result));
    const { sent, written, pushed } = result;
    assert.deepEqual(result, { ...result, datagrams: sent, read: written, pulled: pushed });
    assert.equal(result.error, undefined);
  }
}

/** A datapath with two containers and a machine outside, and traffic between them. */
class Stage implements AsyncDisposable {
  readonly bpffs = scratchBpffs();
  readonly tcx: boolean;
  readonly talks: Talk[] = [];
  readonly #sandboxes: Sandbox[] = [];
  #datapath: Datapath;

  private constructor(tcx: boolean) {
    this.tcx = tcx;
    this.#datapath = rig.openDatapath(this.bpffs.path, { tcx, hostRouting: 'direct' });
  }

  static async open(tcx: boolean): Promise<Stage> {
    const world = await openWorld(netlink);
    const stage = new Stage(tcx);
    await stage.#populate(world);
    return stage;
  }

  /** Replaces the datapath by one of another version. */
  async goBack(): Promise<void> {
    await this.#datapath.close();
    const device = (name: string): { name: string; ifindex: number } => ({
      name,
      ifindex: netlink.link(name)!.index,
    });
    const endpoints = [WEB, DB].map((index) => device(`weir${index}`));
    await goBack(this.bpffs.path, FORMER, { tcx: this.tcx, endpoints, uplink: device('nic0') });
  }

  /** Upgrades to this version, which moves the connections with the world from the direct way to the host's stack. */
  async upgrade(): Promise<Datapath> {
    this.#datapath = rig.openDatapath(this.bpffs.path, { tcx: this.tcx });
    await rig.adopt(this.#datapath, [WEB, DB], RULES);
    return this.#datapath;
  }

  /** Starts an upgrade to this version and kills the agent after some time. */
  async upgradeAndKill(afterMs: number): Promise<void> {
    const agent = fork(ADOPTER, [this.bpffs.path, String(this.tcx), JSON.stringify(RULES)]);
    const ended = once(agent, 'exit');
    await once(agent, 'message');
    await sleep(afterMs);
    agent.kill('SIGKILL');
    await ended;
  }

  valueSize(map: string): number {
    const pinned = BpfMap.openPinned(join(this.bpffs.path, 'weir', 'maps', map))!;
    pinned.close();
    return pinned.valueSize;
  }

  folders(): string[] {
    return readdirSync(join(this.bpffs.path, 'weir')).sort();
  }

  /** Deletes the devices explicitly, because the kernel deletes them with a delay after their sandboxes. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#datapath.close();
    for (const sandbox of this.#sandboxes) await sandbox[Symbol.asyncDispose]();
    for (const { index, kind } of netlink.links()) if (kind === 'veth') await netlink.deleteLink(index);
    await tearDownHost(netlink);
    this.bpffs[Symbol.dispose]();
  }

  async #populate(world: Sandbox): Promise<void> {
    const datapath = this.#datapath;
    await datapath.start();
    datapath.enforcement.apply(RULES);
    await datapath.commit();
    this.#sandboxes.push(world);
    for (const index of [WEB, DB]) {
      const made = await datapath.createEndpoint(rig.specOf(index));
      await datapath.activateEndpoint(`endpoint-${index}`, rig.ownerOf(index));
      this.#sandboxes.push(await Sandbox.of(made, rig.specOf(index)));
    }
    const [, web, db] = this.#sandboxes as [Sandbox, Sandbox, Sandbox];
    const links = (): number => datapath.object.attached().length;
    if (this.tcx) await rig.until('links', () => links() === 3);
    this.talks.push(await Talk.between(web, db, rig.specOf(DB).ipv4!));
    this.talks.push(await Talk.between(web, world, WORLD));
  }
}

// first the kind of attachment that this kernel uses
const hasTcx = hasFeature('tcx');
for (const tcx of variants([hasTcx, !hasTcx])) {
  const how = tcx ? 'links' : 'filters';
  const options = tcx ? needs('tcx') : {};

  test(`migrates to other maps and back without packet loss, with ${how}`, options, async () => {
    await using stage = await Stage.open(tcx);
    const size = stage.valueSize('weir_ct');
    await sleep(300);
    await stage.goBack();
    assert.equal(stage.valueSize('weir_ct'), isLong ? size + 8 : size);
    await sleep(300);
    const datapath = await stage.upgrade();
    assert.equal(stage.valueSize('weir_ct'), size);
    assert.ok(datapath.object.maps.ct.map.maxEntries > FORMER_CONNECTIONS);
    assert.deepEqual(stage.folders(), ['links', 'maps', 'programs', 'sockets']);
    const translated = [...datapath.object.maps.ct.entries()].filter(([, { natPort }]) => natPort !== 0);
    assert.ok(translated.length >= 2, 'translated connections are kept');
    // without netfilter, the host stays on the direct way
    const isHandedOver = (datapath.object.maps.config.get(0)!.flags & ConfigFlag.CONFIG_HANDED_OVER) !== 0;
    assert.ok(isHandedOver);
    await sleep(300);
    for (const talk of stage.talks) await talk.isWhole();
  });

  longTest(`continues an interrupted migration without packet loss, with ${how}`, options, async () => {
    await using stage = await Stage.open(tcx);
    const size = stage.valueSize('weir_ct');
    for (const afterMs of KILLS) {
      if (stage.valueSize('weir_ct') === size) await stage.goBack();
      await stage.upgradeAndKill(afterMs);
    }
    await stage.upgrade();
    assert.deepEqual(stage.folders(), ['links', 'maps', 'programs', 'sockets']);
    for (const talk of stage.talks) await talk.isWhole();
  });

  longTest(
    `completes a migration if an uplink is removed or created again, with ${how}`,
    options,
    async () => {
      using bpffs = scratchBpffs();
      const macs = { mac: '02:77:00:00:00:01', peerMac: '02:77:00:00:00:02' };
      const devices = ['nic0', 'nic1', 'nic2'].map((name) => {
        const { index } = netlink.createVeth({ name, peer: `${name}-far`, mtu: 1500, ...macs });
        return { name, ifindex: index };
      });
      const attachAll = async (object: DatapathObject): Promise<void> => {
        for (const device of devices) await object.attach('from_uplink', device, 'ingress');
      };
      const before = new DatapathObject({ bpffs: bpffs.path, tcx, ...FORMER });
      await attachAll(before);
      before.close();
      const after = new DatapathObject({ bpffs: bpffs.path, tcx });
      await attachAll(after);
      const [gone, back] = [devices[0]!, devices[1]!];
      await netlink.deleteLink(gone.ifindex);
      await after.detach(back.name);
      await after.attach('from_uplink', back, 'ingress');
      await after.migrateMaps();
      assert.deepEqual(readdirSync(join(bpffs.path, 'weir')).sort(), ['links', 'maps', 'programs']);
      after.close();
      for (const { ifindex } of devices) await netlink.deleteLink(ifindex);
    },
  );
}

/** web has different rules on requests for two domains and for a range. */
const REQUEST_RULES = parsePolicy(
  JSON.stringify([
    {
      endpointSelector: { matchLabels: { id: String(255 + WEB) } },
      egress: [
        { toFQDNs: [{ matchName: 'a.example' }] },
        { toFQDNs: [{ matchName: 'b.example' }] },
        { toCIDR: ['198.51.100.0/24'] },
      ].map((peer, at) => ({
        ...peer,
        toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }], rules: { http: [{ path: `/${at}` }] } }],
      })),
    },
  ]),
  'policy.json',
);
const NAMES = { 'a.example': '203.0.113.1', 'b.example': '203.0.113.2' };

/** Returns the number of web's set of rules on requests for each server, as the programs find it. */
function setsOfServers({ object: { maps } }: Datapath): (number | undefined)[] {
  return [...Object.values(NAMES), '198.51.100.1'].map((address) => {
    const named = [...maps.named.entries()].find(([key]) => key.address === address)?.[1];
    const { identity } = named ?? maps.ipcache.get({ prefixLength: 128, address })!;
    return [...maps.request.entries()].find(([{ peer, port }]) => peer === identity && port === 80)?.[1].far;
  });
}

/** Whether the programs know that maps are being migrated. */
function isMigrating({ object }: Datapath): boolean {
  return (object.maps.config.get(0)!.flags & ConfigFlag.CONFIG_MIGRATING) !== 0;
}

test('a migration keeps the rules on requests of each domain and range', async () => {
  using bpffs = scratchBpffs();
  const resolve = ({ enforcement }: Datapath): void =>
    Object.entries(NAMES).forEach(([name, address]) =>
      enforcement.named.add(`container-${WEB}`, name, [address]),
    );
  const first = rig.openDatapath(bpffs.path);
  await rig.adopt(first, [WEB], REQUEST_RULES);
  resolve(first);
  const sets = setsOfServers(first);
  assert.equal(new Set(sets.filter(Boolean)).size, 3);
  await first.close();

  const second = rig.openDatapath(bpffs.path, { mapSizes: { weir_policy: 4096 } });
  try {
    assert.ok(isMigrating(second));
    resolve(second);
    await rig.adopt(second, [WEB], REQUEST_RULES);
    assert.deepEqual([setsOfServers(second), isMigrating(second)], [sets, false]);
  } finally {
    await second.removeEndpoint(`endpoint-${WEB}`);
    await second.close();
    await tearDownHost(netlink);
  }
});
