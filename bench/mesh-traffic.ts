/** Measures TCP between containers of two clusters, and of two encrypted hosts of one cluster. All share a segment. */
import { ClusterLab, type LabHost, until } from '../test/index.ts';
import type { Bench } from './bench.ts';
import { roundTrip, type Run, SERVER, stream } from './between-hosts.ts';
import { compare, type Comparison, paired } from './paired.ts';
import { IMAGE } from './testbed.ts';

const NETWORK = 'shop';
/** A stream of the usual size would take too long with wireguard-go. */
const BYTES = '200M';

const tokenIn = (output: string): string => /(?:join|connect) (\S+)/.exec(output)?.[1] ?? '';

/** Makes the first two hosts an encrypted cluster, and connects it with a cluster of the third. */
async function connect(lab: ClusterLab, traffic: string): Promise<void> {
  for (const [index, host] of lab.hosts.entries()) {
    await host.image(IMAGE, [traffic, 'iperf3']);
    await lab.startAgent(index, []);
  }
  const [first, second, peer] = lab.hosts as [LabHost, LabHost, LabHost];
  await second.weir('cluster', 'join', tokenIn(await first.weir('cluster', 'init')));
  await first.weir('cluster', 'encryption', 'on');
  await peer.weir('cluster', 'init');
  await peer.weir('mesh', 'init', 'us', '--cidr', '10.222.0.0/16');
  await peer.weir(
    'mesh',
    'connect',
    tokenIn(await first.weir('mesh', 'init', 'eu', '--cidr', '10.221.0.0/16')),
  );
  const flags = ['--driver', 'weir', '--ipam-driver', 'weir', '-o', 'weir.span=mesh'];
  for (const host of [first, peer]) await host.docker('network', 'create', ...flags, NETWORK);
  await until(
    'both hosts have the network',
    async () => (await second.attemptDocker('network', 'inspect', NETWORK)).code === 0,
  );
}

/** Returns the address of a new server, as soon as the client reaches it. */
async function startServer(host: LabHost, name: string, client: LabHost): Promise<string> {
  await host.docker('run', '-d', '--name', name, '--network', NETWORK, IMAGE, 'sh', '-c', SERVER);
  const address = await host.docker(
    'inspect',
    '-f',
    `{{.NetworkSettings.Networks.${NETWORK}.IPAddress}}`,
    name,
  );
  const ping = ['exec', 'client', 'ping', '-c', '1', '-W', '1', address];
  await until(`the client reaches ${name}`, async () => (await client.attemptDocker(...ping)).code === 0);
  return address;
}

function between(comparison: Comparison, measure: (run: Run, address: string) => Promise<number>): Bench {
  return async ({ traffic }, rounds) => {
    const addresses = { start: '192.168.86.', bits: 24 };
    await using lab = await ClusterLab.startWith(['eu1', 'eu2', 'us1'], { addresses, isWithoutEtcd: true });
    await connect(lab, traffic);
    const [first, second, peer] = lab.hosts as [LabHost, LabHost, LabHost];
    await first.docker('run', '-d', '--name', 'client', '--network', NETWORK, IMAGE, 'sleep', '1d');
    const [near, far] = [await startServer(second, 'near', first), await startServer(peer, 'far', first)];
    const run: Run = (...command) => first.docker('exec', 'client', ...command);
    const base = (): Promise<number> => measure(run, near);
    const results = await paired(rounds, { base, again: base, mesh: () => measure(run, far) });
    return {
      title: `TCP ${comparison.what} between two clusters, compared with encrypted hosts of one cluster`,
      sides: ['cluster', 'mesh'],
      ratios: [compare(comparison, results.mesh, results)],
    };
  };
}

export const meshStream = between({ what: 'stream', unit: 'Gbit/s', bar: { atLeast: 0.9 } }, (run, address) =>
  stream(run, address, BYTES),
);

export const meshRoundTrip = between(
  { what: 'round trip', unit: 'µs', bar: { atMost: 1.1 } },
  (run, address) => roundTrip(run, 'traffic', address),
);
