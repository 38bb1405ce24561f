/**
 * Measures connections from a container to a service with three backends, compared with a direct connection to a backend
 * and with a Swarm service on an overlay network. Client and servers share one CPU.
 */
import type { api } from '../base/core/index.ts';
import { callApi } from '../test/index.ts';
import { compare, paired } from './paired.ts';
import type { Bar, RatioRow, Report } from './report.ts';
import { SwarmService } from './swarm-service.ts';
import { MS, NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORTS = { echo: '7000', accept: '7001' };
const NS_PER_US = 1000;
const BACKENDS = 3;
const SERVER = ['sh', '-c', `traffic accept ${CPU} ${PORTS.accept} & exec traffic echo ${CPU} ${PORTS.echo}`];

/** Starts the backends. Returns the addresses of the service and of one backend. */
export async function startService(testbed: Testbed): Promise<{ service: string; backend: string }> {
  const labels = [`weir.service=bench:${PORTS.echo},bench:${PORTS.accept}`];
  let backend = '';
  for (let number = 1; number <= BACKENDS; number++)
    backend = await testbed.start(`backend${number}`, NETWORKS.weir, SERVER, labels);
  const [found] = await callApi<api.Service[]>(testbed.host, '/v1/services?name=bench');
  return { service: found?.addresses[0] ?? '', backend };
}

/** Returns the median round trip of one byte in µs. */
export async function roundTripTo(testbed: Testbed, client: string, address: string): Promise<number> {
  const command = ['rr', CPU, address, PORTS.echo, MS];
  return (await testbed.measure<{ p50: number }>(client, ...command)).p50 / NS_PER_US;
}

/** Returns the connections per second. */
export async function connectionsTo(testbed: Testbed, client: string, address: string): Promise<number> {
  const command = ['connect', CPU, address, PORTS.accept, MS];
  return (await testbed.measure<{ perSecond: number }>(client, ...command)).perSecond;
}

export async function service(testbed: Testbed, rounds: number): Promise<Report> {
  const addresses = await startService(testbed);
  await testbed.start('client', NETWORKS.weir, ['sleep', '1d']);
  await using swarm = await SwarmService.start(testbed, {
    replicas: BACKENDS,
    command: SERVER,
    port: PORTS.echo,
  });
  const kinds: { what: string; unit: string; of: typeof roundTripTo; bar: Bar }[] = [
    { what: 'round trip of one byte', unit: 'µs', of: roundTripTo, bar: { atMost: 0.9 } },
    { what: 'connections', unit: '/s', of: connectionsTo, bar: { atLeast: 1.1 } },
  ];
  const ratios: RatioRow[] = [];
  for (const { what, unit, of, bar } of kinds) {
    const direct = (): Promise<number> => of(testbed, 'client', addresses.backend);
    const swarmed = (): Promise<number> => of(testbed, swarm.client, swarm.address);
    const results = await paired(rounds, {
      direct,
      service: () => of(testbed, 'client', addresses.service),
      swarmed,
      directAgain: direct,
      swarmedAgain: swarmed,
    });
    ratios.push(
      compare({ what: `${what}: ${swarm.kind}`, unit, bar }, results.service, {
        base: results.swarmed,
        again: results.swarmedAgain,
      }),
      compare({ what: `${what}: a direct connection`, unit }, results.service, {
        base: results.direct,
        again: results.directAgain,
      }),
    );
  }
  return { title: 'A service with three backends', sides: ['compared with', 'service'], ratios };
}
