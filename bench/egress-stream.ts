/** Measures what egress rules cost a TCP stream, to a container of the same host and to another machine. */
import { Lan, setPolicy } from '../test/index.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, pairedClosely } from './paired.ts';
import type { RatioRow, Report } from './report.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const OUTSIDE = '192.168.79.2';
const UPLINK = 'eth2';
const SERVER = ['iperf3', '-s'];
const RULE = {
  endpointSelector: { matchLabels: { role: 'restricted' } },
  egress: [{ toEndpoints: [{ matchLabels: { role: 'server' } }] }, { toCIDR: [`${OUTSIDE}/32`] }],
};

export async function egressStream(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  await using lan = await Lan.start('bench-lan');
  (await lan.neighbour('bench-outside', `${OUTSIDE}/24`)).background(SERVER).stdout?.resume();
  await lan.attach(host.machine, UPLINK, '192.168.79.1/24');
  await setPolicy(host, [RULE]);
  const local = await testbed.start('server', NETWORKS.weir, SERVER, ['role=server']);
  for (const role of ['free', 'restricted'])
    await testbed.start(role, NETWORKS.weir, ['sleep', '1d'], [`role=${role}`]);
  const ratios: RatioRow[] = [];
  for (const [what, address] of Object.entries({ 'to a container': local, 'to the world': OUTSIDE })) {
    const from = (client: string) => async (): Promise<number> =>
      gigabits(await testbed.enter(client, ...iperfClient(address, '1,1', '256M')));
    const { restricted, ...against } = await pairedClosely(rounds, {
      base: from('free'),
      restricted: from('restricted'),
      again: from('free'),
    });
    ratios.push(compare({ what, unit: 'Gbit/s', bar: { atLeast: 0.9 } }, restricted, against));
  }
  await setPolicy(host, []);
  return { title: 'TCP stream, by egress rules', sides: ['without', 'with'], ratios };
}
