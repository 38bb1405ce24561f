/** Block lists with their real programs, on single packets and on a veth pair. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import * as kernel from '../../base/kernel/index.ts';
import { BlockObject, DropReason, metricSize, PolicyDirection } from '../../bpf/index.ts';
import { BlockLists, Dropper, type Needed, StoredLists } from '../../features/block/index.ts';
import { compile, scratchBpffs } from '../kernel/scratch.ts';
import { needs } from '../support/needs.ts';
import { Packet } from '../support/packet.ts';
import { enterOwnNamespace } from './own-namespace.ts';

enterOwnNamespace();
const [SHOT, NEXT] = [2, -1];
const OTHER_HOST = '198.51.100.9';
const FRONTENDS = [
  { address: '0.0.0.0', port: 443, protocol: 6, targets: [{ address: '10.210.0.2', port: 8443, weight: 1 }] },
];

function ip(command: string): string {
  return execFileSync('ip', command.split(' '), { encoding: 'utf8' });
}

function frameFrom(source: string): Buffer {
  const destination = source.includes(':') ? '2001:db8:1::1' : '10.1.0.1';
  return new Packet().ip({ source, destination }).udp().bytes();
}

/** A host with the uplink eth0, whose peer is `wire`. */
class Host implements AsyncDisposable {
  readonly bpffs = scratchBpffs();
  readonly folder = temporaryFolder();
  readonly metrics = kernel.BpfMap.create({
    type: kernel.MAP_TYPE.percpuArray,
    name: 'weir_metrics',
    keySize: 4,
    valueSize: metricSize,
    maxEntries: 1024,
  });
  readonly uplink: number;
  needs: Record<'servers' | 'networks', Needed> = { servers: [], networks: [] };
  readonly #wire: number;
  #lists: BlockLists | undefined;

  constructor() {
    ip('link add eth0 up type veth peer name wire');
    for (const command of [
      'link set wire up',
      'address add 10.1.0.1/24 dev eth0',
      'route add default via 10.1.0.254',
    ])
      ip(command);
    const indexOf = (name: string): number => Number.parseInt(ip(`link show ${name}`), 10);
    [this.uplink, this.#wire] = [indexOf('eth0'), indexOf('wire')];
  }

  /** Starts the lists, as the agent does, after it has stopped the former ones. */
  async start({ tcx = kernel.hasFeature('tcx'), xdp = false } = {}): Promise<BlockLists> {
    await this.stop();
    const cluster = { hosts: new Map([['host2', [OTHER_HOST]]]), ranges: ['198.51.100.128/25'] };
    const dropper = new Dropper({
      bpffs: this.bpffs.path,
      tcx,
      xdp,
      metrics: this.metrics,
      uplinks: () => [],
      cluster: () => cluster,
      frontends: () => FRONTENDS,
    });
    const repairs = { add: () => ({ request: () => {}, stop: async () => {} }) };
    this.#lists = new BlockLists({
      stored: await StoredLists.open(this.folder),
      needs: () => this.needs,
      dropper,
      repairs,
      supervisor: new Supervisor(silentLog),
    });
    await this.#lists.restore({ hasCrowdsec: false });
    return this.#lists;
  }

  async stop(): Promise<void> {
    await this.#lists?.store.close();
  }

  /** Returns the sources whose packets the program drops. */
  dropped(...sources: string[]): string[] {
    const verdicts = this.drops(sources.map(frameFrom));
    return sources.filter((_, index) => verdicts[index]);
  }

  /** Returns for each frame whether the program drops it. */
  drops(frames: Buffer[], program: 'tc' | 'sent' = 'tc'): boolean[] {
    const object = new BlockObject(join(this.bpffs.path, 'weir/block/maps'), this.metrics);
    const verdicts = frames.map((data) => kernel.testRun(object.program(program), { data }).retval | 0);
    object.close();
    assert.deepEqual(
      verdicts.filter((verdict) => verdict !== SHOT && verdict !== NEXT),
      [],
    );
    return verdicts.map((verdict) => verdict === SHOT);
  }

  /** Sends a frame over the wire, and resolves when it is counted as blocked. */
  async blocks(source: string): Promise<void> {
    const before = this.#drops();
    using socket = new kernel.PacketSocket(this.#wire);
    socket.send(frameFrom(source));
    await eventually(() => assert.equal(this.#drops(), before + 1));
  }

  #drops(): number {
    const key = Buffer.alloc(4);
    key.writeUInt32LE(DropReason.DROP_BLOCKED * 4 + PolicyDirection.DIRECTION_INGRESS);
    const counts = this.metrics.lookup(key)!;
    return Array.from({ length: kernel.possibleCpus() }, (_, cpu) =>
      counts.readUInt32LE(cpu * metricSize),
    ).reduce((a, b) => a + b);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    ip('link delete eth0');
    this.metrics.close();
    this.bpffs[Symbol.dispose]();
  }
}

function file(...lines: string[]): { name: string; chunks: Buffer[] } {
  return { name: 'list.txt', chunks: [Buffer.from(lines.join('\n'))] };
}

test('drops exactly the sources for which check says so, in both families', async () => {
  await using host = new Host();
  const lists = await host.start();
  await lists.add('a', ['192.0.2.7', '203.0.113.0/25', '2001:db8::7', '2001:db8:2::/48', '10.1.0.9']);
  await lists.import('b', file('::/8', '192.0.2.10-192.0.2.12'));
  const blocked = [
    '192.0.2.7',
    '203.0.113.127',
    '2001:db8::7',
    '2001:db8:2:ffff::1',
    '10.1.0.9',
    '::5',
    '192.0.2.12',
  ];
  const all = [
    ...blocked,
    '192.0.2.8',
    '203.0.113.128',
    '2001:db8::8',
    '2001:db8:3::1',
    '192.0.2.13',
    '8.8.8.8',
  ];
  assert.deepEqual(host.dropped(...all), blocked);
  assert.deepEqual(
    all.filter((address) => lists.check(address).blocked),
    blocked,
  );
});

test('entries expire without the agent, and an expired one hides neither a shorter prefix nor another list', async () => {
  await using host = new Host();
  const lists = await host.start();
  await lists.add('long', ['203.0.0.0/16', '192.0.2.2'], { seconds: 3600 });
  await lists.add('long', ['192.0.2.2'], { seconds: 1 });
  await lists.add(
    'short',
    ['203.0.113.0/24', '203.0.113.0/28', '203.0.113.1', '192.0.2.2', '192.0.2.3', '192.0.3.0/24'],
    { seconds: 1 },
  );
  await host.stop();
  const sources = ['203.0.113.1', '192.0.2.2', '192.0.2.3', '192.0.3.1'];
  await eventually(() => assert.deepEqual(host.dropped(...sources), sources.slice(0, 2)));
  assert.deepEqual(
    (await host.start()).lists().map(({ name }) => name),
    ['long'],
  );
});

test('gateways, hosts and containers of the cluster, link-local sources and connected subnets are never blocked', async () => {
  await using host = new Host();
  const lists = await host.start();
  const { warnings } = await lists.import(
    'bogons',
    file('10.0.0.0/8', '10.1.0.128/25', '198.51.100.0/24', '0.0.0.0/8', '169.254.0.0/16', 'fe00::/7'),
  );
  assert.deepEqual(warnings, [
    'skipped 10.0.0.0/8: it covers the subnet 10.1.0.0/24 of eth0',
    `${OTHER_HOST} is host host2 of the cluster, and is not blocked`,
    '10.1.0.254 is a gateway of this host, and is not blocked',
    "198.51.100.128/25 is a range of the cluster's containers, and is not blocked",
  ]);
  await lists.import('singles', file('10.1.0.254', OTHER_HOST, '198.51.100.200', 'fe80::5'));
  const exempt = [
    '10.1.0.5',
    '10.1.0.254',
    OTHER_HOST,
    '198.51.100.200',
    '0.0.0.0',
    '169.254.169.254',
    'fe80::5',
  ];
  assert.deepEqual(host.dropped(...exempt, '10.1.0.253', '198.51.100.8'), ['10.1.0.253', '198.51.100.8']);
  assert.equal(lists.check(OTHER_HOST).exemption, `${OTHER_HOST} is host host2 of the cluster`);
  for (const entry of ['10.1.0.254', '10.1.0.0/24', '0.0.0.0/0', OTHER_HOST])
    await assert.rejects(lists.add('manual', [entry], { force: true }), { code: 'HOST_LOCKOUT' });
});

test('an entry has no effect while it covers a subnet that the host has joined later', async () => {
  await using host = new Host();
  await (await host.start()).add('manual', ['192.168.0.0/16', '192.0.2.7']);
  ip('address add 192.168.5.1/24 dev eth0');
  assert.match(
    (await host.start()).check('192.168.5.2').exemption ?? '',
    /covers the subnet 192.168.5.0\/24/,
  );
  assert.deepEqual(host.dropped('192.168.5.2', '192.0.2.7'), ['192.0.2.7']);
  ip('address delete 192.168.5.1/24 dev eth0');
  await host.start();
  assert.deepEqual(host.dropped('192.168.5.2'), ['192.168.5.2']);
});

test('a source that both versions of a list contain is dropped during all of the replacement', async () => {
  await using host = new Host();
  const lists = await host.start();
  const many = (first: number): string[] =>
    Array.from({ length: 10_000 }, (_, i) => `${first}.0.${i >> 8}.${i & 255}`);
  await lists.import('big', file(...many(20), '99.0.0.1'));
  const seen = new Set<string>();
  let looking = setImmediate(function look() {
    seen.add(host.dropped('20.0.0.1', '30.0.0.1', '99.0.0.1').join());
    looking = setImmediate(look);
  });
  await lists.import('big', file(...many(30), '99.0.0.0/24')).finally(() => clearImmediate(looking));
  assert.ok(seen.has('20.0.0.1,30.0.0.1,99.0.0.1'), 'the test has seen the replacement');
  assert.deepEqual(
    [...seen].filter((dropped) => !dropped.endsWith('99.0.0.1')),
    [],
  );
  assert.deepEqual(host.dropped('20.0.0.1', '30.0.0.1'), ['30.0.0.1']);
});

test('a wrong or empty file leaves the former list in force', async () => {
  await using host = new Host();
  const lists = await host.start();
  await lists.import('a', file('192.0.2.7'));
  await assert.rejects(lists.import('a', file('192.0.2.8', 'oops')), /list.txt, line 2: "oops"/);
  await assert.rejects(lists.import('a', file('# nothing')), /has no entries/);

  await host.start();
  assert.deepEqual(host.dropped('192.0.2.7', '192.0.2.8', '20.0.0.1'), ['192.0.2.7']);
});

test('a damaged file is a failure in the status, and its entries stay in force until the list is replaced', async () => {
  await using host = new Host();
  await (await host.start()).add('a', ['192.0.2.7']);
  writeFileSync(join(host.folder, 'a.list'), 'x');
  const lists = await host.start();
  assert.match(lists.status()?.message ?? '', /a\.list: it is damaged/);
  await lists.add('b', ['192.0.2.9']);
  assert.deepEqual(host.dropped('192.0.2.7'), ['192.0.2.7']);
  await lists.import('a', file('192.0.2.8'));
  assert.deepEqual(host.dropped('192.0.2.7', '192.0.2.8'), ['192.0.2.8']);
  assert.equal(lists.status()?.state, 'ok');
});

const TAKES_ALL =
  'SEC("tc") int take(struct __sk_buff *skb) { return 2; } char _license[] SEC("license") = "GPL";';

for (const tcx of [true, false])
  test(
    `${tcx ? 'with' : 'without'} tcx, the program runs before the datapath's, and goes with the last entry`,
    tcx ? needs('tcx') : {},
    async () => {
      await using host = new Host();
      const datapath = kernel.BpfObject.load(compile(TAKES_ALL), { name: 'datapath' });
      const link = tcx ? kernel.attachTcx(datapath.program('take'), host.uplink, 'ingress') : undefined;
      await (await host.start({ tcx })).add('a', ['192.0.2.7']);
      if (!tcx) kernel.attachClsact(datapath.program('take'), host.uplink, 'ingress');
      await host.stop();
      await host.blocks('192.0.2.7');
      const lists = await host.start({ tcx });
      await host.blocks('192.0.2.7');
      await lists.delete('a', ['192.0.2.7']);
      assert.equal(lists.status(), undefined);
      assert.equal(existsSync(join(host.bpffs.path, 'weir/block')), false);
      assert.equal(kernel.hasClsact(host.uplink, 'ingress', 'front'), false);
      if (link !== undefined) kernel.closeFd(link);
      datapath.close();
    },
  );

test('XDP drops in native mode without the agent, and goes when it is turned off', async () => {
  await using host = new Host();
  const lists = await host.start({ tcx: false, xdp: true });
  await lists.add('a', ['192.0.2.7', '2001:db8::/64']);
  assert.equal(lists.status()?.message, '2 entries in 1 list; XDP on eth0');
  await host.stop();
  kernel.detachAllClsact(host.uplink);
  assert.match(ip('link show eth0'), / xdp /);
  for (const source of ['192.0.2.7', '2001:db8::7']) await host.blocks(source);
  await host.start({ tcx: false });
  assert.doesNotMatch(ip('link show eth0'), /xdp/);
});

test('if a device has another XDP program, tc drops, and the status has the reason', async () => {
  await using host = new Host();
  const other = kernel.BpfObject.load(
    compile('SEC("xdp") int pass(struct xdp_md *frame) { return XDP_PASS; }'),
    { name: 'other' },
  );
  const link = await kernel.attachXdp(other.program('pass'), host.uplink);
  const lists = await host.start({ xdp: true });
  await lists.add('a', ['192.0.2.7']);
  assert.equal(lists.status()?.state, 'warning');
  assert.match(lists.status()?.message ?? '', /tc instead of XDP on eth0: another XDP program is attached/);
  await host.blocks('192.0.2.7');
  kernel.closeFd(link);
  other.close();
});

test('a wide entry spares routed and needed networks, but a narrower one blocks their parts', async () => {
  await using host = new Host();
  ip('route add 172.20.0.0/24 via 10.1.0.254');
  host.needs = {
    servers: [['172.21.0.53', 'a DNS server']],
    networks: [['100.64.0.0/10', 'admitted to SSH']],
  };
  const lists = await host.start();
  const { warnings } = await lists.import(
    'wide',
    file('172.16.0.0/12', '100.64.0.0/10', '172.20.0.9', '172.21.0.53'),
  );
  assert.deepEqual(warnings, [
    '172.21.0.53 is a DNS server, and is not blocked',
    '100.64.0.0/10 is admitted to SSH, and is not blocked',
    '172.20.0.0/24 is a network behind eth0, and is not blocked',
  ]);
  await lists.exempt('add', ['172.22.0.0/16']);
  await lists.add('ban', ['100.64.0.7']);
  const blocked = ['172.20.1.1', '172.21.0.54', '172.20.0.9', '100.64.0.7'];
  const all = [...blocked, '172.20.0.8', '172.21.0.53', '100.64.0.8', '172.22.3.4'];
  assert.deepEqual(host.dropped(...all), blocked);
  assert.deepEqual(
    all.filter((address) => lists.check(address).blocked),
    blocked,
  );
  await (await host.start()).exempt('delete', ['172.22.0.0/16']);
  assert.deepEqual(host.dropped('172.22.3.4'), ['172.22.3.4']);
});

const to = (source: string): Packet =>
  new Packet().ip({ source, destination: source.includes(':') ? '2001:db8:1::1' : '10.1.0.1' });

test('DHCP passes from a blocked server', async () => {
  await using host = new Host();
  await (await host.start()).add('a', ['10.255.0.1', '2001:db8::/64']);
  const frames = [
    to('10.255.0.1').udp({ sourcePort: 67, destinationPort: 68 }),
    to('2001:db8::1').udp({ sourcePort: 547, destinationPort: 546 }),
    to('10.255.0.1').udp({ sourcePort: 67, destinationPort: 69 }),
    to('10.255.0.1').tcp({ sourcePort: 67, destinationPort: 68 }),
  ];
  assert.deepEqual(host.drops(frames.map((each) => each.bytes())), [false, false, true, true]);
});

test('the map of addresses grows and shrinks with its entries', async () => {
  await using host = new Host();
  const lists = await host.start();
  const room = (): number => {
    const map = kernel.BpfMap.openPinned(join(host.bpffs.path, 'weir/block/maps/weir_block_address'))!;
    map.close();
    return map.maxEntries;
  };
  await lists.add('few', ['192.0.2.7']);
  await lists.import('many', file(...Array.from({ length: 9_000 }, (_, i) => `20.0.${i >> 8}.${i & 255}`)));
  assert.equal(room(), 32_768);
  await host.blocks('20.0.9.9');
  await lists.delete('many', 'all');
  assert.equal(room(), 4_096);
  await host.blocks('192.0.2.7');
});

test('a change that is not confirmed is undone, also by the next agent', async () => {
  await using host = new Host();
  const lists = await host.start();
  await lists.import('a', file('192.0.2.7'));
  await lists.import('a', file('192.0.2.8'), { rollbackSeconds: 3600 });
  await assert.rejects(lists.add('a', ['192.0.2.9']), { code: 'POLICY_PENDING' });
  assert.equal(lists.status()?.state, 'warning');
  assert.deepEqual(await lists.store.endPending('confirm'), ['a']);
  await lists.import('a', file('192.0.2.9'), { rollbackSeconds: 1 });
  const next = await host.start();
  await eventually(() => assert.equal(next.status()?.state, 'ok'));
  assert.deepEqual(host.dropped('192.0.2.7', '192.0.2.8', '192.0.2.9'), ['192.0.2.8']);
});

test('a set blocks nobody, and does not become a block list by accident', async () => {
  await using host = new Host();
  const lists = await host.start();
  await lists.add('a', ['192.0.2.7']);
  await lists.import('de', file('203.0.113.0/24', '10.0.0.0/8'), { set: true });
  await assert.rejects(lists.import('de', file('203.0.113.0/24')), /de is a set/);
  assert.deepEqual(host.dropped('203.0.113.1', '192.0.2.7'), ['192.0.2.7']);
  assert.equal((await host.start()).lists()[1]?.entries, 2);
});
