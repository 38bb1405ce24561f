/**
 * Measures published ports: from another machine compared with Docker's DNAT, and from the host by 127.0.0.1 compared
 * with docker-proxy. Client and server share one CPU, so that the packet path determines the result. The published port
 * of a service with three backends is compared in the same way.
 */
import { Lan } from '../test/index.ts';
import type { LabNamespace } from '../test/index.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, paired } from './paired.ts';
import type { Measure } from './paired.ts';
import type { RatioRow, Report } from './report.ts';
import { IMAGE, MS, NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const NS_PER_US = 1000;
const HOST = '192.168.77.1';
const OUTSIDE = '192.168.77.2';

/** Servers with their port in the container. */
const SERVERS = {
  echo: ['traffic', 'echo', CPU, '7000'],
  accept: ['traffic', 'accept', CPU, '7000'],
  stream: ['iperf3', '-s', '-p', '7000'],
} as const;

type Network = keyof typeof NETWORKS;
type Server = keyof typeof SERVERS;
/** A container on a network, or a service of weir. */
type Side = Network | 'service';

/** Returns the published port of a server. */
function portOf(side: Side, server: Server): string {
  const sides: Side[] = [...(Object.keys(NETWORKS) as Network[]), 'service'];
  const servers = Object.keys(SERVERS) as Server[];
  return String(7100 + 10 * servers.indexOf(server) + sides.indexOf(side));
}

async function startServers({ host }: Testbed): Promise<void> {
  for (const [name, network] of Object.entries(NETWORKS) as [Network, string][]) {
    for (const [server, command] of Object.entries(SERVERS) as [Server, readonly string[]][]) {
      const port = ['-p', `${portOf(name, server)}:7000`];
      await host.docker(
        'run',
        '-d',
        '--name',
        `${server}-${name}`,
        '--network',
        network,
        ...port,
        IMAGE,
        ...command,
      );
    }
  }
}

/** Starts services without iperf3, whose two connections need the same backend. */
async function startServices(testbed: Testbed): Promise<void> {
  for (const server of ['echo', 'accept'] as const) {
    const labels = [`weir.service=${server}:7000`, `weir.publish=${portOf('service', server)}:7000`];
    for (const number of [1, 2, 3])
      await testbed.start(`${server}-service${number}`, NETWORKS.weir, [...SERVERS[server]], labels);
  }
}

interface Client {
  /** Name in the table. */
  what: string;
  address: string;
  run: (command: string[]) => Promise<string>;
}

async function measure(client: Client, rounds: number, testbed: Testbed): Promise<RatioRow[]> {
  const { address, run, what } = client;
  const traffic = async <T>(kind: string, port: string): Promise<T> =>
    JSON.parse(await run([testbed.traffic, kind, CPU, address, port, MS])) as T;
  const kinds: { what: string; unit: string; of: (side: Side) => Promise<number>; more?: ['service'] }[] = [
    {
      what: 'round trip of one byte',
      unit: 'µs',
      of: async (side) => (await traffic<{ p50: number }>('rr', portOf(side, 'echo'))).p50 / NS_PER_US,
      more: ['service'],
    },
    {
      what: 'connections',
      unit: '/s',
      of: async (side) => (await traffic<{ perSecond: number }>('connect', portOf(side, 'accept'))).perSecond,
      more: ['service'],
    },
    {
      what: 'stream',
      unit: 'Gbit/s',
      of: async (side) =>
        gigabits(await run([...iperfClient(address, `${CPU},${CPU}`), '-p', portOf(side, 'stream')])),
    },
  ];
  const rows: RatioRow[] = [];
  for (const { what: kind, unit, of, more = [] } of kinds) {
    const sides: Side[] = ['bridge', 'weir', 'again', ...more];
    const measures = sides.map((side) => [side, () => of(side)]);
    const results = await paired(rounds, Object.fromEntries(measures) as Record<Side, Measure>);
    const against = { base: results.bridge, again: results.again };
    rows.push(compare({ what: `${what}: ${kind}`, unit }, results.weir, against));
    for (const side of more)
      rows.push(compare({ what: `${what}: ${kind}, ${side}`, unit }, results[side], against));
  }
  return rows;
}

/** Connects the host to an uplink during the benchmark. */
export async function publishedPort(testbed: Testbed, rounds: number): Promise<Report> {
  const { machine } = testbed.host;
  await using lan = await Lan.start('bench-lan');
  const outside: LabNamespace = await lan.neighbour('bench-outside', `${OUTSIDE}/24`);
  await lan.attach(machine, 'eth0', `${HOST}/24`);
  await machine.run(['ip', 'route', 'add', 'default', 'via', OUTSIDE]);
  await startServers(testbed);
  await startServices(testbed);
  const clients: Client[] = [
    { what: 'from outside', address: HOST, run: (command) => outside.run(command) },
    { what: 'from the host', address: '127.0.0.1', run: (command) => machine.run(command) },
  ];
  const ratios: RatioRow[] = [];
  for (const client of clients) ratios.push(...(await measure(client, rounds, testbed)));
  return { title: 'Published ports', sides: ['Docker', 'weir'], ratios };
}
