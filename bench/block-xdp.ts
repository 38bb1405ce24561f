/**
 * Compares how fast weir's XDP program and a set of nftables drop packets of 100,000 blocked addresses. Each has a veth that
 * gets frames as a network card does, in a thread whose CPU time is measured. Bursts begin with cold caches.
 */
import { join } from 'node:path';
import type { api } from '../base/core/index.ts';
import { DropReason } from '../bpf/index.ts';
import { CLANG, run, until } from '../test/index.ts';
import { LIST_SIZE, scattered, writeList } from './block-import.ts';
import { compare, type Measure, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { source, type Testbed } from './testbed.ts';

const MAC = '02:00:00:00:00:01';
const BURSTS = 55;
/** Frames may be lost while another process has the CPU. */
const HANDLED = 0.95;
/** The names of kernel threads contain those of their devices, and are the same in all namespaces. */
const CARDS = { xdp: `x${process.pid}`, nftables: `n${process.pid}` } as const;

function sh({ host }: Testbed, ...commands: string[]): Promise<string> {
  return host.run(['sh', '-ec', commands.join('\n')]);
}

/** Creates the way CARDs → CARDr → CARDw → CARD. The program on CARDr redirects to CARDw. */
async function createCard(testbed: Testbed, card: string): Promise<void> {
  const wire = await sh(
    testbed,
    `ip link add ${card} address ${MAC} numrxqueues 1 type veth peer name ${card}w numtxqueues 1`,
    `ip link add ${card}s type veth peer name ${card}r`,
    ...['', 'w', 's', 'r'].map(
      (end) => `ip link set ${card}${end} addrgenmode none && ip link set ${card}${end} up`,
    ),
    `ethtool -K ${card} gro on`,
    `ip link show ${card}w`,
  );
  const object = join(testbed.host.machine.folder, `${card}.o`);
  const flags = ['-O2', '-target', 'bpf', `-I/usr/include/${await run(['gcc', '-print-multiarch'])}`];
  await run([
    CLANG,
    ...flags,
    `-DTARGET=${Number.parseInt(wire, 10)}`,
    '-c',
    source('xdp-redirect.bpf.c'),
    '-o',
    object,
  ]);
  await sh(testbed, `ip link set ${card}r xdpdrv object ${object} section xdp`);
}

/** Returns a measurement of million packets for each second of CPU time. `dropped` reads a counter. */
async function measureOn({ host }: Testbed, card: string, dropped: () => Promise<number>): Promise<Measure> {
  await host.run([
    'unshare',
    '--mount',
    'sh',
    '-ec',
    `mount -t sysfs sysfs /sys; echo 1 >/sys/class/net/${card}/threaded`,
  ]);
  const thread = await run(['pgrep', '--oldest', `^napi/${card}-`]);
  const command = [
    join(host.machine.folder, 'burst'),
    `${card}s`,
    MAC,
    thread,
    String(BURSTS),
    String(LIST_SIZE),
  ];
  return async () => {
    const before = await dropped();
    const { sent, ns }: { sent: number; ns: number } = JSON.parse(await host.run(command));
    const count = (await dropped()) - before;
    if (count < HANDLED * sent) throw new Error(`${card} has dropped only ${count} of ${sent} packets`);
    return 1_000 / ns;
  };
}

async function blockOnBoth(testbed: Testbed): Promise<void> {
  const { host } = testbed;
  const addresses = scattered(20, LIST_SIZE);
  await host.weir('block', 'import', writeList(testbed, 'list-xdp', addresses), '--list', 'bench');
  const table = `table ip bench {
    counter drops {}
    set blocked { type ipv4_addr; size ${LIST_SIZE}; elements = { ${addresses.join(',')} }; }
    chain early { type filter hook prerouting priority -450; ip saddr @blocked counter name drops drop; }
  }`;
  await host.run(['nft', '-f', writeList(testbed, 'table-xdp', [table, ''])]);
  await sh(testbed, `ip address add 192.0.2.1/24 dev ${CARDS.xdp}`); // weir ignores the other card, which has none
  await until('the card has XDP', async () =>
    (await host.run(['ip', 'link', 'show', CARDS.xdp])).includes('xdp'),
  );
}

export async function blockXdp(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  await run(['gcc', '-static', '-O2', '-o', join(host.machine.folder, 'burst'), source('burst.c')]);
  await testbed.restartAgent(['--xdp', 'on']);
  for (const card of Object.values(CARDS)) await createCard(testbed, card);
  await blockOnBoth(testbed);
  const xdp = await measureOn(testbed, CARDS.xdp, async () => {
    const counters = await host.weirJson<api.BpfMetric[]>('bpf', 'metrics', 'list');
    return counters.find(({ reasonCode }) => reasonCode === DropReason.DROP_BLOCKED)?.packets ?? 0;
  });
  const base = await measureOn(testbed, CARDS.nftables, async () =>
    Number(/packets (\d+)/.exec(await sh(testbed, 'nft list counter ip bench drops'))?.[1]),
  );
  const rates = await pairedClosely(rounds, { xdp, base, again: base });
  await sh(
    testbed,
    'nft delete table ip bench',
    ...Object.values(CARDS).map((card) => `ip link delete ${card}; ip link delete ${card}s`),
  );
  await host.weir('block', 'delete', '--all', '--list', 'bench');
  await testbed.restartAgent();
  return {
    title: 'Dropping packets of 100,000 blocked addresses',
    sides: ['nftables set', 'XDP'],
    ratios: [
      compare({ what: 'packets for a second of CPU time', unit: 'M', bar: { atLeast: 2 } }, rates.xdp, rates),
    ],
  };
}
