/**
 * Measures what the agent needs to record the flows of a client that opens connections at a fixed rate. The ports are
 * allowed but closed: with a server, one CPU would not reach the rate. The agent needs a CPU of its own.
 * Similar flows share their names and cost less, so the client connects to few ports and then to many.
 */
import { readFileSync } from 'node:fs';
import type { api } from '../base/core/index.ts';
import { callApi, sleep } from '../test/index.ts';
import type { Bar, FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = 7000;
/** Flows to one port share their names. With many ports, few do. */
const PORT_COUNTS = [10, 1_000];
const LOAD_MS = 2_000;
/** The agent counts lost events once a second. */
const SETTLE_MS = 1_200;
const TARGET_RATE = 20_000;
const OFFERED_RATE = 21_000;

interface Usage {
  flows: number;
  lost: number;
  cpuSeconds: number;
  megabytes: number;
}

async function usageOf({ host, agentPid }: Testbed): Promise<Usage> {
  const [local] = await callApi<api.FlowHost[]>(host, '/v1/flows/hosts');
  const fields = readFileSync(`/proc/${agentPid}/stat`, 'utf8').split(') ')[1]!.split(' ').map(Number);
  const [ticks, pages] = [fields[11]! + fields[12]!, fields[21]!];
  return { flows: local!.seen, lost: local!.lost, cpuSeconds: ticks / 100, megabytes: pages / 256 };
}

interface Round extends Usage {
  seconds: number;
}

async function measure(testbed: Testbed, server: string, ports: number): Promise<Round> {
  const before = await usageOf(testbed);
  const load = [PORT, ports, OFFERED_RATE, LOAD_MS].map(String);
  const { seconds } = await testbed.measure<{ seconds: number }>('client', 'knock', CPU, server, ...load);
  await sleep(SETTLE_MS);
  const after = await usageOf(testbed);
  return {
    seconds,
    flows: after.flows - before.flows,
    lost: after.lost - before.lost,
    cpuSeconds: after.cpuSeconds - before.cpuSeconds,
    megabytes: after.megabytes,
  };
}

function rowsOf(ports: number, results: Round[]): FigureRow[] {
  const row = (what: string, unit: string, bar: Bar, valueOf: (round: Round) => number): FigureRow => ({
    what: `${ports} ports: ${what}`,
    unit,
    bar,
    rounds: results.length,
    value: spread(results.map(valueOf)),
  });
  return [
    row('flows', '/s', { atLeast: TARGET_RATE }, (each) => each.flows / each.seconds),
    row('lost events', '', { atMost: 0 }, (each) => each.lost),
    row(
      'CPU of the agent for 20,000 flows a second',
      '%',
      { atMost: 50 },
      (each) => (100 * each.cpuSeconds * TARGET_RATE) / each.flows,
    ),
    row('memory of the agent', 'MB', { atMost: 160 }, (each) => each.megabytes),
  ];
}

export async function flows(testbed: Testbed, rounds: number): Promise<Report> {
  await testbed.start('client', NETWORKS.weir, ['sleep', '1d'], ['role=client']);
  const rule = `weir.ingress=client:${PORT}-${PORT + Math.max(...PORT_COUNTS) - 1}`;
  const server = await testbed.start('server', NETWORKS.weir, ['sleep', '1d'], [rule]);
  const figures: FigureRow[] = [];
  for (const ports of PORT_COUNTS) {
    const results: Round[] = [];
    for (let round = 0; round < rounds; round++) results.push(await measure(testbed, server, ports));
    figures.push(...rowsOf(ports, results));
  }
  return { title: testbed.titled('Recording of flows'), figures };
}
