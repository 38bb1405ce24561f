/**
 * Measures the throughput of one TCP stream between two containers, and that of the bare kernel, with each congestion
 * control that the kernel has.
 */
import { readFileSync } from 'node:fs';
import { Bare } from './bare.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, pairedClosely } from './paired.ts';
import type { Bar, RatioRow, Report } from './report.ts';
import { onEachNetwork } from './testbed.ts';
import type { Testbed } from './testbed.ts';

/**
 * CPUs of sender and receiver. If each has its own CPU, copying limits the throughput, and a bare veth pair is as fast
 * as the bridge. The target, a ratio to that pair, therefore applies to a shared CPU, where the packet path is the limit.
 */
const PLACES: { cpus: string; what: string; bar?: Bar }[] = [
  { cpus: '1,1', what: 'one CPU for both ends', bar: { atLeast: 0.9 } },
  { cpus: '0,1', what: 'a CPU for each end' },
];
const SERVER = ['iperf3', '-s'];
const CONGESTION = ['cubic', 'bbr'];

interface Way {
  congestion: string;
  cpus: string;
}

function readSetting(name: string): string {
  return readFileSync(`/proc/sys/net/ipv4/${name}`, 'utf8').trim();
}

export async function stream(testbed: Testbed, rounds: number): Promise<Report> {
  const addresses = await onEachNetwork(async (network, name) => {
    await testbed.start(`client-${name}`, network, ['sleep', '1d']);
    return testbed.start(`server-${name}`, network, SERVER);
  });
  const segments = await Bare.start(testbed, 'segments', SERVER);
  const received = async (client: string, address: string, way: Way): Promise<number> => {
    return gigabits(await testbed.enter(client, ...iperfClient(address, way.cpus), '-C', way.congestion));
  };
  const available = readSetting('tcp_available_congestion_control').split(' ');
  const ratios: RatioRow[] = [];
  for (const congestion of CONGESTION.filter((name) => available.includes(name))) {
    for (const { cpus, what, bar } of PLACES) {
      const way = { congestion, cpus };
      const results = await pairedClosely(rounds, {
        bridge: () => received('client-bridge', addresses.bridge, way),
        weir: () => received('client-weir', addresses.weir, way),
        again: () => received('client-again', addresses.again, way),
        segments: () => received(segments.client, segments.address, way),
        segmentsAgain: () => received(segments.client, segments.address, way),
        loopback: () => received('server-bridge', '127.0.0.1', way),
      });
      const against = { base: results.bridge, again: results.again };
      const row = (suffix: string, bar?: Bar) => ({
        what: `${congestion}, ${what}${suffix}`,
        unit: 'Gbit/s',
        ...(bar === undefined ? {} : { bar }),
      });
      const bare = { base: results.segments, again: results.segmentsAgain };
      ratios.push(compare(row(''), results.weir, against));
      ratios.push(compare(row(': weir / bare veth pair', bar), results.weir, bare));
      ratios.push(compare(row(': a bare veth pair with the same segments'), results.segments, against));
      ratios.push(compare(row(': loopback in one container'), results.loopback, against));
    }
  }
  const usual = readSetting('tcp_congestion_control');
  return { title: testbed.titled(`TCP stream, on a machine with tcp_congestion_control=${usual}`), ratios };
}
