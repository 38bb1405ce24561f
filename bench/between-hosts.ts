/**
 * Measures TCP between containers of two hosts: over a weir network of a cluster with and without a tunnel, over Docker's own
 * overlay network, and between the hosts themselves.
 */
import { LabHost, Lan, until } from '../test/index.ts';
import { gigabits, iperfClient } from './iperf.ts';
import { compare, paired } from './paired.ts';
import type { Report } from './report.ts';
import { IMAGE, MS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = '7000';
const NS_PER_US = 1000;
export const ADDRESSES = ['192.168.85.1', '192.168.85.2'] as const;
type Routing = 'vxlan' | 'native';
export const SERVER = `traffic echo ${CPU} ${PORT} & exec iperf3 -s`;

/** Two hosts that are a cluster of weir. With VXLAN, they are also a swarm. */
export class HostPair implements AsyncDisposable {
  #segment: Lan | undefined;
  readonly hosts: LabHost[] = [];

  async start(traffic: string, routing: Routing): Promise<void> {
    const segment = await Lan.start(`${routing}-lan`);
    this.#segment = segment;
    for (const [index, address] of ADDRESSES.entries()) {
      const lan = { segment, address: `${address}/24`, gateway: '192.168.85.9' };
      const host = await LabHost.start({ name: `${routing}${index + 1}`, lan });
      this.hosts.push(host);
      await host.image(IMAGE, [traffic, 'iperf3']);
      await host.agent(['--node-name', `host${index + 1}`, '--routing', routing]);
    }
    const [first, second] = this.hosts as [LabHost, LabHost];
    const [, token = ''] = /cluster join (\S+)/.exec(await first.weir('cluster', 'init')) ?? [];
    await second.weir('cluster', 'join', token);
    if (routing === 'vxlan') await this.#createSwarm(first, second);
    const weir = ['--driver', 'weir', '--ipam-driver', 'weir', '-o', 'weir.span=cluster'];
    await first.docker('network', 'create', ...weir, 'weir');
    await until(
      'both hosts have the network',
      async () => (await second.attemptDocker('network', 'inspect', 'weir')).code === 0,
    );
  }

  async #createSwarm(first: LabHost, second: LabHost): Promise<void> {
    await first.docker('swarm', 'init', '--advertise-addr', ADDRESSES[0]);
    const worker = await first.docker('swarm', 'join-token', '-q', 'worker');
    await second.docker('swarm', 'join', '--token', worker, `${ADDRESSES[0]}:2377`);
    await first.docker('network', 'create', '--driver', 'overlay', '--attachable', 'overlay');
  }

  /** Starts a client on the first host and a server on the second one. Returns the server's address. */
  async connect(network: string): Promise<string> {
    const [first, second] = this.hosts as [LabHost, LabHost];
    const flags = (name: string): string[] => ['-d', '--name', `${name}-${network}`, '--network', network];
    await second.docker('run', ...flags('server'), IMAGE, 'sh', '-c', SERVER);
    await first.docker('run', ...flags('client'), IMAGE, 'sleep', '1d');
    const format = `{{(index .NetworkSettings.Networks "${network}").IPAddress}}`;
    return second.docker('inspect', '-f', format, `server-${network}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // etcd continues after its agent
    await this.hosts[0]?.attempt(['sh', '-c', 'kill $(cat /var/lib/weir/cluster/etcd.pid)']);
    for (const host of this.hosts) await host[Symbol.asyncDispose]();
    await this.#segment?.[Symbol.asyncDispose]();
  }
}

/** Runs a command of a client and returns its output. */
export type Run = (...command: string[]) => Promise<string>;

export async function roundTrip(run: Run, traffic: string, address: string): Promise<number> {
  return (JSON.parse(await run(traffic, 'rr', CPU, address, PORT, MS)) as { p50: number }).p50 / NS_PER_US;
}

export async function stream(run: Run, address: string, bytes?: string): Promise<number> {
  return gigabits(await run(...iperfClient(address, '0,1', bytes)));
}

/** Returns both measurements between containers on a network. */
async function between(pair: HostPair, network: string) {
  const address = await pair.connect(network);
  const run: Run = (...command) => pair.hosts[0]!.docker('exec', `client-${network}`, ...command);
  return { trip: () => roundTrip(run, 'traffic', address), flow: () => stream(run, address) };
}

export async function betweenHosts(testbed: Testbed, rounds: number): Promise<Report> {
  const { traffic } = testbed;
  await using pair = new HostPair();
  await pair.start(traffic, 'vxlan');
  await using direct = new HostPair();
  await direct.start(traffic, 'native');
  const [first, second] = pair.hosts as [LabHost, LabHost];
  const [weir, overlay] = [await between(pair, 'weir'), await between(pair, 'overlay')];
  const native = await between(direct, 'weir');
  const own = second.machine.background(['sh', '-c', SERVER.replaceAll('traffic', traffic)]);
  const run: Run = (...command) => first.run(command);
  const trips = await paired(rounds, {
    overlay: overlay.trip,
    again: overlay.trip,
    weir: weir.trip,
    native: native.trip,
    hosts: () => roundTrip(run, traffic, ADDRESSES[1]),
  });
  const flows = await paired(rounds, {
    overlay: overlay.flow,
    again: overlay.flow,
    weir: weir.flow,
    native: native.flow,
    hosts: () => stream(run, ADDRESSES[1]),
    hostsAgain: () => stream(run, ADDRESSES[1]),
  });
  own.kill('SIGTERM');
  return reportOf(trips, flows);
}

type Results = Record<'overlay' | 'again' | 'weir' | 'native' | 'hosts', number[]>;

function reportOf(trips: Results, flows: Results & { hostsAgain: number[] }): Report {
  const time = { base: trips.overlay, again: trips.again };
  const rate = { base: flows.overlay, again: flows.again };
  const bare = { base: flows.hosts, again: flows.hostsAgain };
  return {
    title: "TCP between containers of two hosts, compared with Docker's overlay network",
    ratios: [
      compare({ what: 'round trip, one CPU', unit: 'µs', bar: { atMost: 0.9 } }, trips.weir, time),
      compare({ what: 'native: round trip, one CPU', unit: 'µs' }, trips.native, time),
      compare({ what: 'for comparison: between the hosts', unit: 'µs' }, trips.hosts, time),
      compare({ what: 'stream', unit: 'Gbit/s', bar: { atLeast: 1.15 } }, flows.weir, rate),
      compare(
        {
          what: 'native: stream, compared with one between the hosts',
          unit: 'Gbit/s',
          bar: { atLeast: 0.97 },
        },
        flows.native,
        bare,
      ),
      compare({ what: 'for comparison: stream between the hosts', unit: 'Gbit/s' }, flows.hosts, rate),
    ],
  };
}
