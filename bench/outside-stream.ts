/** Measures whether larger segments between containers slow down a TCP stream to another machine. */
import { Lan } from '../test/index.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, pairedClosely } from './paired.ts';
import type { RatioRow, Report } from './report.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const OUTSIDE = '192.168.78.2';
const UPLINK = 'eth1';

export async function outsideStream(testbed: Testbed, rounds: number): Promise<Report> {
  const { machine } = testbed.host;
  await using lan = await Lan.start('bench-lan');
  (await lan.neighbour('bench-outside', `${OUTSIDE}/24`)).background(['iperf3', '-s']).stdout?.resume();
  await lan.attach(machine, UPLINK, '192.168.78.1/24');
  // a container keeps the setting with which it has started
  for (const setting of ['off', 'on']) {
    await testbed.restartAgent(['--local-segments', setting]);
    await testbed.start(setting, NETWORKS.weir, ['sleep', '1d']);
  }
  const from = (client: string) => async () =>
    gigabits(await testbed.enter(client, ...iperfClient(OUTSIDE, '1,1', '256M')));
  const ratios: RatioRow[] = [];
  for (const offload of ['on', 'off']) {
    await machine.run(['ethtool', '-K', UPLINK, 'tso', offload, 'gso', offload]);
    const { on, ...against } = await pairedClosely(rounds, {
      base: from('off'),
      on: from('on'),
      again: from('off'),
    });
    const what = `segmentation offload of the uplink ${offload}`;
    ratios.push(compare({ what, unit: 'Gbit/s', bar: { atLeast: 0.98 } }, on, against));
  }
  return { title: 'TCP stream to another machine, by --local-segments', sides: ['off', 'on'], ratios };
}
