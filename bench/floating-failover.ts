/** Measures the time from the loss of a floating address's holder until a client connects to the other of two hosts. */
import { ClusterLab, FLOATING, onlyHolder, sleep, startFloatingSite, until } from '../test/index.ts';
import type { LabNamespace } from '../test/index.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import type { Testbed } from './testbed.ts';

const NS_PER_MS = 1e6;
/** A host can fail at any moment between two probes. */
const PROBE_ROUND_MS = 400;

/** Begins a connection every 10 ms. Resolves to the time at which the first one is established, in ns. */
async function firstConnection(client: LabNamespace, address: string): Promise<number> {
  const done = '() => { console.log(String(process.hrtime.bigint())); process.exit(); }';
  const connect = `net.connect(80, '${address}', ${done}).on('error', () => {})`;
  const script = `setInterval(() => ${connect}, 10); setTimeout(() => process.exit(1), 30_000)`;
  return Number(await client.run([process.execPath, '-e', script]));
}

async function failOver(cluster: ClusterLab, client: LabNamespace, address: string): Promise<number> {
  const index = await onlyHolder(cluster.hosts, address);
  const { machine } = cluster.hosts[index]!;
  await firstConnection(client, address);
  await sleep(Math.random() * PROBE_ROUND_MS);
  const start = Number(process.hrtime.bigint());
  await cluster.segment.disconnect(machine);
  const end = await firstConnection(client, address);
  await cluster.segment.reconnect(machine);
  await until('the address is handed back', async () => (await onlyHolder(cluster.hosts, address)) === index);
  return (end - start) / NS_PER_MS;
}

export async function floatingFailover(_testbed: Testbed, rounds: number): Promise<Report> {
  await using cluster = await ClusterLab.start('failover1', 'failover2');
  await cluster.prepare();
  const client = await startFloatingSite(cluster, 'failover-client');
  cluster.killEtcd();
  const figures: FigureRow[] = [];
  for (const address of FLOATING) {
    const times: number[] = [];
    for (let round = 0; round < rounds; round++) times.push(await failOver(cluster, client, address));
    const what = `holder cut off to first new connection, ${address.includes(':') ? 'NDP' : 'ARP'}`;
    figures.push({ what, unit: 'ms', value: spread(times), rounds, bar: { atMost: 3_000 } });
  }
  return { title: 'Failover of a floating address, two hosts without etcd', figures };
}
