/** Attaches, replaces and migrates a datapath that has the names of all maps and programs, but no code. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { attachTcx, closeFd, linkTarget, openPinnedLink, programId } from '../../base/kernel/index.ts';
import { Conversion, DatapathObject, MAPS, type ProgramName } from '../../bpf/index.ts';
import { needs } from '../support/needs.ts';
import { leakCheck } from './descriptors.ts';
import { compile, scratchBpffs, scratchVeth, type Veth } from './scratch.ts';

const PROGRAMS = ['from_container', 'to_container', 'from_uplink', 'from_tunnel', 'from_loopback'];
const TYPES =
  '__uint(type, BPF_MAP_TYPE_HASH); __uint(max_entries, 8); __type(key, __u32); __type(value, __u32);';
const ELF = compile(
  [
    ...MAPS.map((name) => `struct { ${TYPES} } ${name} SEC(".maps");`),
    ...PROGRAMS.map((name) => `SEC("tc") int ${name}(struct __sk_buff *skb) { return -1; }`),
  ].join('\n'),
);
const KEY = Buffer.alloc(4);

type Device = { name: string; ifindex: number };

/** A bpffs and a veth pair, on which one process after another runs. */
class Host implements AsyncDisposable {
  readonly #leaks = leakCheck();
  readonly #bpffs = scratchBpffs();
  readonly root = join(this.#bpffs.path, 'weir');
  readonly veth: Veth = scratchVeth();
  readonly web: Device = { name: this.veth.name, ifindex: this.veth.index };
  readonly uplink: Device = { name: this.veth.peerName, ifindex: this.veth.peerIndex };
  readonly #tcx: boolean;
  #object: DatapathObject | undefined;

  constructor(tcx = true) {
    this.#tcx = tcx;
  }

  /** Starts a process. Another `size` gives it maps of another layout, and another `release` other programs. */
  start({ size = 16, release = 0, ipcache = 8 } = {}): DatapathObject {
    this.#object?.close();
    this.#object = undefined;
    const elf = Buffer.concat([ELF, Buffer.alloc(release)]);
    const maxEntries = { weir_ct: size, weir_ipcache: ipcache };
    const options = { bpffs: this.#bpffs.path, tcx: this.#tcx, elf, maxEntries };
    return (this.#object = new DatapathObject(options));
  }

  /** Returns the ID of a program of the running process. */
  idOf(program: ProgramName): number {
    return programId(this.#object!.program(program));
  }

  /** Returns the IDs of the programs on a device's ingress. */
  programsOn({ name }: Device): number[] {
    if (!this.#tcx) {
      const filters = execFileSync('tc', ['filter', 'show', 'dev', name, 'ingress'], { encoding: 'utf8' });
      return Array.from(filters.matchAll(/ id (\d+)/g), ([, id]) => Number(id));
    }
    const link = openPinnedLink(join(this.root, 'links', `${name}-ingress`));
    if (link === undefined) return [];
    const { programId: id } = linkTarget(link);
    closeFd(link);
    return [id];
  }

  folders(path = ''): string[] {
    return readdirSync(join(this.root, path)).toSorted();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#object?.close();
    await this.veth[Symbol.asyncDispose]();
    this.#bpffs[Symbol.dispose]();
    this.#leaks[Symbol.dispose]();
  }
}

const write = (object: DatapathObject, map: string, value: number): void =>
  object.map(map).update(KEY, Buffer.alloc(4, value));
const read = (object: DatapathObject, ...maps: string[]): (number | undefined)[] =>
  maps.map((map) => object.map(map).lookup(KEY)?.[0]);

for (const tcx of [true, false]) {
  const [how, options] = tcx ? ['links', needs('tcx')] : ['filters', {}];

  test(`a new release with the same maps replaces the programs at once, with ${how}`, options, async () => {
    await using host = new Host(tcx);
    const first = host.start();
    assert.equal(first.hasProgram(host.web, 'ingress'), false);
    await first.attach('from_container', host.web, 'ingress');
    write(first, 'weir_policy', 1);
    const before = host.idOf('from_container');
    const second = host.start({ release: 1 });
    assert.deepEqual(
      [second.isMigrating, second.hasProgram(host.web, 'ingress'), second.hasProgram(host.web, 'egress')],
      [false, true, false],
    );
    assert.deepEqual([host.programsOn(host.web), second.isAttached(host.web.name)], [[before], tcx]);
    await second.attach('from_container', host.web, 'ingress');
    assert.notEqual(host.idOf('from_container'), before);
    assert.deepEqual(
      [host.programsOn(host.web), read(second, 'weir_policy')],
      [[host.idOf('from_container')], [1]],
    );
  });

  test(
    `old programs keep their maps until the migration, and a new device does not wait, with ${how}`,
    options,
    async () => {
      await using host = new Host(tcx);
      const { web, uplink } = host;
      const attachBoth = async (object: DatapathObject): Promise<number[][]> => {
        await object.attach('from_container', web, 'ingress');
        await object.attach('from_uplink', uplink, 'ingress');
        return [[host.idOf('from_container')], [host.idOf('from_uplink')]];
      };
      const programs = (): number[][] => [web, uplink].map((device) => host.programsOn(device));
      const first = host.start();
      const old = await attachBoth(first);
      for (const map of ['weir_config', 'weir_nat', 'weir_policy']) write(first, map, 1);
      const second = host.start({ size: 32 });
      const [ofWeb = [], ofUplink = []] = await attachBoth(second);
      await second.attach('to_container', web, 'egress');
      assert.deepEqual([second.isMigrating, programs(), second.hasProgram(web, 'egress')], [true, old, true]);
      assert.deepEqual(read(second, 'weir_config', 'weir_nat'), [1, undefined]);
      write(second, 'weir_nat', 2);
      const migrated = second.migrateMaps();
      if (!tcx) {
        while (second.isMigrating && host.programsOn(uplink).length === 1) await Promise.resolve();
        assert.deepEqual(new Set(programs().flat()), new Set([...old.flat(), ...ofUplink]));
      }
      await migrated;
      assert.deepEqual([second.isMigrating, programs()], [false, [ofWeb, ofUplink]]);
      assert.deepEqual(read(second, 'weir_config', 'weir_nat', 'weir_policy'), [1, 1, undefined]);
      assert.deepEqual(
        [host.folders(), host.start({ size: 32 }).isMigrating],
        [['links', 'maps', 'programs'], false],
      );
    },
  );
}

test('a migration that has begun to swap programs is continued, and any other one starts again', async () => {
  const cases = [
    { hasBegun: true, size: 32, expected: [2, 2] },
    { hasBegun: false, size: 32, expected: [1, 1] },
    { hasBegun: true, size: 64, expected: [1, 1] },
    { hasBegun: true, size: 16, expected: [1, 1] },
  ];
  const maps = ['weir_config', 'weir_nat'];
  for (const { hasBegun, size, expected } of cases) {
    await using host = new Host(false);
    const first = host.start();
    for (const map of maps) write(first, map, 1);
    const interrupted = host.start({ size: 32 });
    for (const map of maps) write(interrupted, map, 2);
    if (hasBegun) mkdirSync(join(host.root, 'swapping'));
    const last = host.start({ size });
    assert.equal(last.isMigrating, size !== 16);
    await last.migrateMaps();
    assert.deepEqual([read(last, ...maps), last.maps.ctSize.get(0)], [expected, size]);
    assert.deepEqual(host.folders(), ['links', 'maps', 'programs']);
  }
});

test('the program of the proxy is replaced first, and the others find all that its predecessor has recorded', async (t) => {
  await using host = new Host(false);
  const { web, uplink: proxy } = host;
  const attachBoth = (object: DatapathObject): void => {
    object.attachFilter(object.program('from_container'), web.ifindex, 'ingress');
    object.attachFilter(object.program('to_container'), proxy.ifindex, 'ingress', { isFirst: true });
  };
  attachBoth(host.start());
  const second = host.start({ size: 32 });
  attachBoth(second);
  const isNew = (device: Device, program: ProgramName): boolean =>
    host.programsOn(device).includes(host.idOf(program));
  /** Which programs were new during each copy. */
  const copies = new Set<string>();
  t.mock.method(Conversion.prototype, 'run', () =>
    copies.add(`proxy ${isNew(proxy, 'to_container')}, web ${isNew(web, 'from_container')}`),
  );
  await second.migrateMaps();
  assert.deepEqual([...copies], ['proxy false, web false', 'proxy true, web false', 'proxy true, web true']);
});

test('a migration to a map that is too small fails without a leak, and one to a larger map succeeds', async () => {
  await using host = new Host(false);
  const ipcache = host.start().map('weir_ipcache');
  for (const key of [0, 1]) ipcache.update(Buffer.alloc(4, key), KEY);
  assert.throws(() => host.start({ ipcache: 1 }), { code: 'MAP_FULL' });
  assert.equal(host.start({ ipcache: 2 }).map('weir_ipcache').count(), 2);
});

test(
  'a migration leaves devices alone that were detached, forgotten or deleted meanwhile',
  needs('tcx'),
  async () => {
    await using host = new Host();
    const veth = scratchVeth();
    const deleted = { name: veth.name, ifindex: veth.index };
    const attachAll = async (object: DatapathObject): Promise<void> => {
      await object.attach('from_container', host.web, 'ingress');
      for (const device of [host.uplink, deleted]) await object.attach('from_uplink', device, 'ingress');
    };
    await attachAll(host.start());
    const second = host.start({ size: 32 });
    await attachAll(second);
    second.forget(host.web.name);
    await second.detach(host.uplink.name);
    await veth[Symbol.asyncDispose]();
    await second.migrateMaps();
    assert.deepEqual(second.attached(), [deleted.name]);
  },
);

test(
  'pins follow the name of a device, also with a dot or after a change while no agent ran',
  needs('tcx'),
  async () => {
    await using host = new Host();
    const named = (name: string): Device => ({ ...host.web, name });
    const first = host.start();
    await first.attach('from_container', named('eth0.100'), 'ingress');
    assert.deepEqual(first.attached(), ['eth0.100']);
    first.rename('eth0.100', 'lan');
    assert.deepEqual(first.attached(), ['lan']);
    await first.attach('to_container', named('lan'), 'egress');
    await first.attach('from_container', { ...host.uplink, name: 'before' }, 'ingress');
    await first.attach('from_container', { ...host.uplink, name: 'crash' }, 'egress');
    renameSync(join(host.root, 'links/crash-egress'), join(host.root, 'links/crash-egress:next'));
    const second = host.start();
    await second.attach('from_container', named('wan'), 'ingress');
    assert.deepEqual(host.folders('links'), ['before-ingress', 'lan-egress', 'wan-ingress']);
    await second.attach('to_container', named('wan'), 'egress');
    await second.attach('from_container', { ...host.uplink, name: 'after' }, 'ingress');
    assert.deepEqual(host.folders('links'), ['after-ingress', 'wan-egress', 'wan-ingress']);
  },
);

test('a new device with the name of another one gets its own link', needs('tcx'), async () => {
  await using host = new Host();
  const [object, successor] = [host.start(), { ...host.uplink, name: host.web.name }];
  await object.attach('from_container', host.web, 'ingress');
  assert.equal(object.hasProgram(successor, 'ingress'), false);
  await object.attach('from_container', successor, 'ingress');
  assert.deepEqual(
    [host.web, successor].map((device) => object.hasProgram(device, 'ingress')),
    [false, true],
  );
});

test(
  'a detached link ends although it is still open, and one without a pin is not taken over',
  needs('tcx'),
  async () => {
    await using host = new Host();
    const object = host.start();
    await object.attach('from_container', host.web, 'ingress');
    const link = openPinnedLink(join(host.root, 'links', `${host.web.name}-ingress`))!;
    await object.detach(host.web.name);
    assert.deepEqual([linkTarget(link).ifindex, object.isAttached(host.web.name)], [0, false]);
    const unpinned = attachTcx(object.program('from_container'), host.web.ifindex, 'ingress');
    await assert.rejects(object.attach('from_container', host.web, 'ingress'), { errno: 'EEXIST' });
    for (const each of [link, unpinned]) closeFd(each);
  },
);

test('an object that cannot be loaded is reported as that, and not as another layout', () => {
  using bpffs = scratchBpffs();
  const load = (): unknown => new DatapathObject({ bpffs: bpffs.path, tcx: false, elf: ELF.subarray(0, 99) });
  assert.throws(load, { code: 'KERNEL_REFUSED' });
});

test('a device is linked only with a pin and with the program of this release', needs('tcx'), async () => {
  await using host = new Host();
  const { web, uplink } = host;
  const isLinked = (object: DatapathObject, device = web): boolean =>
    object.isLinked('from_container', device, 'ingress');
  await host.start().attach('from_container', web, 'ingress');
  const same = host.start();
  assert.deepEqual([isLinked(same), same.isLinked('to_container', web, 'ingress')], [true, false]);
  for (const ifindex of [uplink.ifindex, 0x7fff_ffff])
    assert.equal(isLinked(same, { ...web, ifindex }), false);
  same.rename(web.name, 'other');
  assert.equal(isLinked(same), false);
  same.rename('other', web.name);
  assert.equal(isLinked(host.start({ release: 1 })), false);
});
