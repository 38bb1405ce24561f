/**
 * Measures traffic to and from another machine, through the host's stack and on the direct way, compared with Docker's
 * bridge. Client and server share one CPU, so that the packet path determines the result.
 */
import { Lan } from '../test/index.ts';
import type { LabNamespace } from '../test/index.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, pairedClosely } from './paired.ts';
import type { Comparison } from './paired.ts';
import type { RatioRow, Report } from './report.ts';
import { onEachNetwork, SHORT_MS } from './testbed.ts';
import type { NETWORKS, Testbed } from './testbed.ts';

const CPU = '1';
const NS_PER_US = 1000;
const HOST = '192.168.77.1';
const OUTSIDE = '192.168.77.2';
const PORTS = { echo: 7000, stream: 7001 } as const;
/** Added to a container's port for its published one. */
const OFFSETS = { bridge: 100, again: 200, weir: 300 } as const;

type Side = keyof typeof NETWORKS;
interface Client {
  run: (command: string[]) => Promise<string>;
  traffic: string;
  address: string;
  offset: number;
}

const KINDS: (Comparison & { measure: (client: Client) => Promise<number> })[] = [
  {
    what: 'round trip',
    unit: 'µs',
    bar: { atMost: 1 },
    measure: async ({ run, traffic, address, offset }) => {
      const printed = await run([traffic, 'rr', CPU, address, `${PORTS.echo + offset}`, SHORT_MS]);
      return (JSON.parse(printed) as { p50: number }).p50 / NS_PER_US;
    },
  },
  {
    what: 'stream',
    unit: 'Gbit/s',
    bar: { atLeast: 0.95 },
    measure: async ({ run, address, offset }) =>
      gigabits(
        await run([...iperfClient(address, `${CPU},${CPU}`, '256M'), '-p', `${PORTS.stream + offset}`]),
      ),
  },
];

function servers(traffic: string): string[][] {
  return [
    [traffic, 'echo', CPU, `${PORTS.echo}`],
    ['iperf3', '-s', '-p', `${PORTS.stream}`],
  ];
}

function clients(testbed: Testbed, outside: LabNamespace): Record<string, (side: Side) => Client> {
  return {
    outgoing: (side) => ({
      run: (command) => testbed.enter(`stack-${side}`, ...command),
      traffic: 'traffic',
      address: OUTSIDE,
      offset: 0,
    }),
    'published port': (side) => ({
      run: (command) => outside.run(command),
      traffic: testbed.traffic,
      address: HOST,
      offset: OFFSETS[side],
    }),
  };
}

export async function hostStack(testbed: Testbed, rounds: number): Promise<Report> {
  const { machine } = testbed.host;
  await using lan = await Lan.start('bench-lan');
  const outside = await lan.neighbour('bench-outside', `${OUTSIDE}/24`);
  await lan.attach(machine, 'eth0', `${HOST}/24`);
  for (const command of servers(testbed.traffic)) outside.background(command).stdout?.resume();
  const serve = servers('traffic').map((command) => command.join(' '));
  await onEachNetwork((network, side) => {
    testbed.flags = Object.values(PORTS).flatMap((port) => ['-p', `${port + OFFSETS[side]}:${port}`]);
    return testbed.start(`stack-${side}`, network, ['sh', '-c', `${serve.join(' & ')} >/dev/null`]);
  });
  const ratios: RatioRow[] = [];
  for (const way of ['kernel', 'direct']) {
    await testbed.restartAgent(['--host-routing', way]);
    for (const [direction, client] of Object.entries(clients(testbed, outside)))
      for (const { measure, ...kind } of KINDS) {
        const of = (side: Side) => () => measure(client(side));
        const { weir, ...against } = await pairedClosely(rounds, {
          base: of('bridge'),
          weir: of('weir'),
          again: of('again'),
        });
        ratios.push(compare({ ...kind, what: `${way}, ${direction}: ${kind.what}` }, weir, against));
      }
  }
  await testbed.restartAgent();
  return { title: 'Traffic with another machine, by --host-routing', ratios };
}
