/** The programs for block lists on the devices of a host: while these change, after a restart, and during the boot. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, describe, test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { countTurns } from '../../base/core/turns.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import * as kernel from '../../base/kernel/index.ts';
import { BlockObject, metricSize } from '../../bpf/index.ts';
// past the index: only the dropper uses the class
import { EntryMap } from '../../features/block/dropper/entry-map.ts';
import { entriesOf, file, stopClock, textsOf } from '../../features/block/host.test-support.ts';
import { BlockLists, Dropper, loadAtBoot, StoredLists } from '../../features/block/index.ts';
// past the index: the cleanup of the feature takes all settings of an agent
import { liftLists } from '../../features/block/load-at-boot.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { needs } from '../support/needs.ts';
import { Packet } from '../support/packet.ts';
import { addDevice, indexOf, ip, sendFrom, startProbe } from './probe.ts';
import { scratchBpffs } from './scratch.ts';

enterOwnNamespace();

const [A, B, GATEWAY] = ['20.0.0.1', '20.0.0.2', '10.1.0.254'];

/** The host has the device eth0 with the default route, and eth1, which is an uplink only if the test says so. */
class Host {
  readonly bpffs = scratchBpffs();
  readonly stateDir: string;
  uplinks: number[] = [];
  dropper!: Dropper;
  #lists: BlockLists | undefined;
  readonly #metrics = kernel.BpfMap.create({
    ...{ type: kernel.MAP_TYPE.percpuArray, name: 'weir_metrics' },
    ...{ keySize: 4, valueSize: metricSize, maxEntries: 1024 },
  });

  constructor(context: TestContext) {
    for (const name of ['eth0', 'eth1']) addDevice(name);
    ip('address add 10.1.0.1/24 dev eth0', `route add default via ${GATEWAY}`);
    this.stateDir = temporaryFolder();
    context.after(async () => {
      await this.stop();
      ip('link delete eth0', 'link delete eth1');
      this.#metrics.close();
      this.bpffs[Symbol.dispose]();
    });
  }

  get pins(): string {
    return join(this.bpffs.path, 'weir/block');
  }

  async start({ tcx = kernel.hasFeature('tcx'), xdp = false } = {}): Promise<BlockLists> {
    await this.stop();
    this.dropper = new Dropper({
      ...{ bpffs: this.bpffs.path, tcx, xdp, metrics: this.#metrics, uplinks: () => this.uplinks },
      ...{ cluster: () => ({ hosts: new Map(), ranges: [] }), frontends: () => [] },
    });
    this.#lists = new BlockLists({
      ...{ stored: await StoredLists.open(join(this.stateDir, 'block')), dropper: this.dropper },
      ...{ needs: () => ({ servers: [], networks: [] }), supervisor: new Supervisor(silentLog) },
      repairs: { add: () => ({ request: () => {}, stop: async () => {} }) },
    });
    await this.#lists.restore({ hasCrowdsec: false });
    return this.#lists;
  }

  async stop(): Promise<void> {
    await this.#lists?.store.close();
  }

  /** Makes the lists write the kernel again, as their task does after a change of the host. */
  async refresh(): Promise<void> {
    await this.#lists?.store.restore([]);
  }

  /** Whether a device has a program in a direction. */
  has(device: string, direction: kernel.Direction, tcx: boolean): boolean {
    if (!tcx) return kernel.hasClsact(indexOf(device), direction, 'front');
    return existsSync(join(this.pins, direction === 'ingress' ? 'tc' : 'egress', String(indexOf(device))));
  }
}

/** Each source is an address, or `ADDRESS:PORT` for another port than 80. */
async function assertBlocked(device: string, blocked: string[], passing: string[] = []): Promise<void> {
  const sources = [...blocked, ...passing, '30.0.0.1'];
  const packets = sources.map((text) => {
    const [source = '', port = 80] = text.split(':');
    return new Packet()
      .ip({ source, destination: '10.1.0.1' })
      .tcp({ destinationPort: Number(port), flags: 'S' });
  });
  const arrived = sendFrom(indexOf(`${device}-far`), packets);
  await eventually(() =>
    assert.deepEqual(
      sources.filter((_, at) => !arrived()[at]),
      blocked,
    ),
  );
}

describe('block lists', () => {
  before(startProbe);

  for (const tcx of [true, false]) {
    const [mode, options] = [`${tcx ? 'with' : 'without'} tcx`, tcx ? needs('tcx') : {}];

    test(
      `${mode}, the programs follow the uplinks and the tunnels, and are on the way out only for --inbound`,
      options,
      async (context) => {
        const host = new Host(context);
        addDevice('weir-vxlan');
        context.after(() => void ip('link delete weir-vxlan'));
        const lists = await host.start({ tcx });
        await lists.add('a', [A]);
        await lists.add('ssh', [B], { ports: '22' });
        await assertBlocked('eth1', [], [A]);
        await assertBlocked('weir-vxlan', [], [A]);
        assert.deepEqual(
          [host.has('weir-vxlan', 'ingress', tcx), host.has('eth0', 'egress', tcx)],
          [true, true],
        );
        host.uplinks = [indexOf('eth1')];
        await lists.add('in', ['20.0.0.3'], { inbound: true });
        await assertBlocked('eth1', [A, `${B}:22`, '20.0.0.3'], [B]);
        assert.deepEqual([host.dropper.devices, host.has('eth1', 'egress', tcx)], [['eth0', 'eth1'], true]);
        host.uplinks = [];
        await lists.delete('in', 'all');
        await assertBlocked('eth1', [], [A]);
        await assertBlocked('eth0', [A, `${B}:22`], ['20.0.0.3']);
        assert.deepEqual([host.dropper.faults(), host.has('eth0', 'egress', tcx)], [[], true]);
        await lists.delete('a', 'all');
        assert.equal(host.has('eth0', 'egress', tcx), false);
        for (const name of ['a', 'ssh']) await lists.delete(name, 'all');
        await assertBlocked('eth0', [], [A]);
        assert.deepEqual(host.dropper.devices, []);
      },
    );

    test(
      `${mode}, a program that was detached is a fault until it is attached again, but a deleted device is none`,
      options,
      async (context) => {
        const host = new Host(context);
        host.uplinks = [indexOf('eth1')];
        await (await host.start({ tcx })).add('a', [A]);
        if (tcx)
          await kernel.detachLink(kernel.openPinnedLink(join(host.pins, 'tc', String(indexOf('eth0'))))!);
        else kernel.detachAllClsact(indexOf('eth0'));
        ip('link delete eth1');
        addDevice('eth1');
        assert.deepEqual(host.dropper.faults(), ['device eth0: the program for block lists is not attached']);
        await host.refresh();
        assert.deepEqual(host.dropper.faults(), []);
        await assertBlocked('eth0', [A]);
      },
    );
  }

  test('entries that another program has deleted from the maps, or added to them, are repaired', async (context) => {
    const host = new Host(context);
    const lists = await host.start();
    await lists.add('a', [A, '21.0.0.0/8']);
    await lists.add('ssh', [B], { ports: '22' });
    const [comparison, { signal }] = [lists.store.comparisons()[1]!, new AbortController()];
    const deleteOne = (map: kernel.BpfMap): unknown => map.delete([...map.keys()][0]!);
    const addOne = (map: kernel.BpfMap): void =>
      map.update(Buffer.of(30, 0, 0, 1), [...map.entries()][0]!.value);
    for (const [name, change] of [
      ...['address', 'prefix', 'exempt', 'rules'].map((each) => [each, deleteOne] as const),
      ['address', addOne] as const,
    ]) {
      assert.deepEqual(await comparison.differences(signal), [], name);
      const map = kernel.BpfMap.openPinned(join(host.pins, 'maps', `weir_block_${name}`))!;
      change(map);
      map.close();
      assert.equal((await comparison.differences(signal)).length, 1, name);
      await comparison.repair?.();
      await assertBlocked('eth0', [A, '21.0.0.1', `${B}:22`], [B]);
    }
    assert.deepEqual(await comparison.differences(signal), []);
  });

  test('the next process reads the entries of each scope from the kernel, and removes those that no list has', async (context) => {
    const host = new Host(context);
    assert.equal((await host.start(), host.dropper.inForce().size), 0);
    assert.equal(existsSync(host.pins), false);
    const lists = await host.start();
    await lists.add('a', [A, '21.0.0.0/8', '2001:db8::1']);
    await lists.add('ssh', [B, '22.0.0.0/8'], { ports: '22' });
    await host.stop();
    assert.deepEqual(textsOf(host.dropper.inForce()), [A, '21.0.0.0/8', '2001:db8::1']);
    const next = await host.start();
    await next.delete('ssh', [B]);
    await next.import('a', file('20.0.0.9'));
    await assertBlocked('eth0', ['20.0.0.9', '22.0.0.1:22'], [A, '21.0.0.1', `${B}:22`, '22.0.0.1']);
    await host.stop();
    assert.deepEqual(textsOf(host.dropper.inForce()), ['20.0.0.9']);
  });

  test('the next process reads a large map in many turns, and sorts its entries only if they differ from the lists', async (context) => {
    const host = new Host(context);
    const many = Array.from({ length: 40_000 }, (_, at) => `22.0.${at >> 8}.${at & 255}`);
    await (await host.start()).import('a', file(many.join('\n')));
    const object = new BlockObject(join(host.pins, 'maps'));
    context.after(() => object.close());
    const { prefix, address } = object.maps;
    const expected = new Map([[0, new EntryMap(prefix, address).read().get(0)!]]);
    const read = () => countTurns(() => new EntryMap(prefix, address).readInTurns(expected));
    const { result, turns } = await read();
    assert.deepEqual([result === expected, turns > 20], [true, true]);

    // The number of entries stays the same.
    address.update(Buffer.of(30, 0, 0, 1), address.lookup(Buffer.of(22, 0, 0, 5))!);
    address.delete(Buffer.of(22, 0, 0, 5));
    assert.deepEqual(textsOf((await read()).result.get(0)!), [...many.toSpliced(5, 1), '30.0.0.1']);
    await host.start();
    await assertBlocked('eth0', ['22.0.0.5', many.at(-1)!]);
  });

  test('an entry follows a new exemption and a new subnet, and keeps all addresses of a list that outgrows its map', async (context) => {
    const host = new Host(context);
    const lists = await host.start();
    await lists.add('a', ['20.0.0.0/8', '21.0.0.0/8']);
    await lists.exempt('add', [A]);
    ip('address add 21.0.0.9/24 dev eth0');
    await host.refresh();
    await assertBlocked('eth0', [B], [A, '21.0.0.1']);
    const many = Array.from({ length: 4200 }, (_, at) => `22.0.${at >> 8}.${at & 255}`);
    await lists.import('a', file(...many));
    await assertBlocked(
      'eth0',
      [0, 2047, 2048, 4199].map((at) => many[at]!),
      [B],
    );
    await host.stop();
    assert.equal(host.dropper.inForce().size, many.length);
  });

  test('an address of the host, and one behind a device of containers, is not blocked', async (context) => {
    const host = new Host(context);
    ip(
      'link add docker0 up type bridge',
      'address add 172.17.0.1/16 dev docker0',
      'route add blackhole 23.0.0.0/8',
    );
    context.after(() => void ip('route delete 23.0.0.0/8', 'link delete docker0'));
    assert.deepEqual(
      (await (await host.start()).add('a', [A, '23.0.0.1', '172.17.0.1', '172.17.0.2'])).warnings,
      [
        '172.17.0.1 is an address of this host, so it is not blocked',
        '172.17.0.2 is behind docker0, which does not lead outside, so it is not blocked',
      ],
    );
  });

  test('XDP is attached without entries too, and on a device that has refused it once the reason is gone', async (context) => {
    const host = new Host(context);
    ip('link set eth0-far mtu 65000');
    const lists = await host.start({ xdp: true });
    assert.match(lists.status()?.message ?? '', /tc instead of XDP on eth0: the MTU is too large \(ERANGE\)/);
    ip('link set eth0-far mtu 1500');
    await host.refresh();
    assert.equal(lists.status()?.message, '0 entries in 0 lists; XDP on eth0');
  });

  test('a list for new inbound connections alone needs the program on the way out, and a group without entries needs none', async (context) => {
    const host = new Host(context);
    const lists = await host.start({ tcx: false });
    await lists.add('in', [A], { inbound: true });
    assert.equal(host.has('eth0', 'egress', false), true);
    const surroundings = host.dropper.survey({ servers: [], networks: [], exempt: [] });
    await host.dropper.enforce(new Map([[0, entriesOf()]]), [], surroundings);
    assert.equal(existsSync(host.pins), false);
  });

  test('maps that were only read, or are written during a comparison, do not count as changed', async (context) => {
    const host = new Host(context);
    await (await host.start()).add('a', [A]);
    await host.stop();
    host.dropper.inForce();
    assert.equal(await host.dropper.mapsDiffer(), false);
    host.dropper.close();
    const object = new BlockObject(join(host.pins, 'maps'));
    context.after(() => object.close());
    const map = new EntryMap(object.maps.prefix, object.maps.address);
    assert.equal(await map.differs(), undefined);
    map.read();
    const differs = map.differs();
    map.forget();
    assert.equal(await differs, undefined);
  });

  test('a large map is compared only now and then', async (context) => {
    const [host, clock] = [new Host(context), stopClock(context)];
    const many = Array.from({ length: 11_000 }, (_, at) => `22.0.${at >> 8}.${at & 255}`);
    await (await host.start()).import('a', file(many.join('\n')));
    const map = kernel.BpfMap.openPinned(join(host.pins, 'maps/weir_block_address'))!;
    context.after(() => map.close());
    clock.uptime += 60;
    assert.equal(await host.dropper.mapsDiffer(), false);
    map.delete(Buffer.of(22, 0, 0, 5));
    clock.uptime += 10;
    assert.equal(await host.dropper.mapsDiffer(), false);
    clock.uptime += 1;
    assert.equal(await host.dropper.mapsDiffer(), true);
  });

  test('a device that is deleted during an update is no failure', async (context) => {
    const host = new Host(context);
    host.uplinks = [indexOf('eth1')];
    await host.start();
    const surroundings = host.dropper.survey({ servers: [], networks: [], exempt: [] });
    ip('link delete eth1');
    addDevice('eth1');
    await host.dropper.enforce(new Map([[0, entriesOf(A)]]), [], surroundings);
    await assertBlocked('eth0', [A]);
  });

  test('the boot blocks on the former devices before they have addresses, and the cleanup lifts that', async (context) => {
    const host = new Host(context);
    const folders = { stateDir: host.stateDir, runDir: host.stateDir, bpffs: host.bpffs.path };
    const lift = async (): Promise<string> => String(await liftLists(folders));
    assert.deepEqual([await loadAtBoot(folders), await lift()], [undefined, '']);
    mkdirSync(join(host.stateDir, 'block'));
    assert.deepEqual(
      [await loadAtBoot(folders), readdirSync(folders.bpffs).includes('weir')],
      [undefined, false],
    );
    await (await host.start()).add('a', [A, '10.1.0.128/25']);
    await host.stop();
    assert.equal(await loadAtBoot(folders), undefined, 'they are in force');
    assert.match(await lift(), /^block lists lifted/);
    await assertBlocked('eth0', [], [A]);
    {
      using _ = kernel.lockFolder(join(folders.bpffs, 'weir'));
      assert.equal(await loadAtBoot(folders), undefined, 'an agent runs');
    }
    rmSync(join(folders.bpffs, 'weir'), { recursive: true });
    ip('address flush dev eth0');
    assert.deepEqual(await loadAtBoot(folders), ['eth0']);
    ip('address add 10.1.0.1/24 dev eth0');
    await assertBlocked('eth0', [A, '10.1.0.253'], [GATEWAY]);
    await lift();
    writeFileSync(join(host.stateDir, 'block/b.list'), 'x');
    await assert.rejects(loadAtBoot(folders), { code: 'BLOCK_LIST_UNREADABLE' });
    await assertBlocked('eth0', [A]);
    await (await host.start()).add('c', [B]);
    await assertBlocked('eth0', [A, B]);
    await host.stop();
    await lift();
  });
});
