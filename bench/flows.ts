/**
 * Measures how many flows the agent records while a client opens connections as fast as it can, and what that costs.
 * The agent needs a CPU of its own.
 */
import { readFileSync } from 'node:fs';
import type { api } from '../base/index.ts';
import { callApi, sleep } from '../test/index.ts';
import type { Bar, FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = '7000';
const LOAD_MS = 2_000;
/** The agent counts lost events once a second. */
const SETTLE_MS = 1_200;
const TARGET_RATE = 20_000;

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

export async function flows(testbed: Testbed, rounds: number): Promise<Report> {
  await testbed.start('client', NETWORKS.weir, ['sleep', '1d'], ['role=client']);
  const command = ['traffic', 'accept', CPU, PORT];
  const server = await testbed.start('server', NETWORKS.weir, command, [`weir.ingress=client:${PORT}`]);
  const results: Usage[] = [];
  for (let round = 0; round < rounds; round++) {
    const before = await usageOf(testbed);
    await testbed.measure('client', 'connect', CPU, server, PORT, String(LOAD_MS));
    await sleep(SETTLE_MS);
    const after = await usageOf(testbed);
    results.push({
      flows: after.flows - before.flows,
      lost: after.lost - before.lost,
      cpuSeconds: after.cpuSeconds - before.cpuSeconds,
      megabytes: after.megabytes,
    });
  }
  const row = (what: string, unit: string, bar: Bar, valueOf: (usage: Usage) => number): FigureRow => ({
    ...{ what, unit, bar, rounds },
    value: spread(results.map(valueOf)),
  });
  return {
    title: testbed.titled('Recording of flows'),
    figures: [
      row('flows', '/s', { atLeast: TARGET_RATE }, (each) => (each.flows * 1000) / LOAD_MS),
      row('lost events', '', { atMost: 0 }, (each) => each.lost),
      row(
        'agent: CPU for 20,000 flows a second',
        '%',
        { atMost: 50 },
        (each) => (100 * each.cpuSeconds * TARGET_RATE) / each.flows,
      ),
      row('agent: memory', 'MB', { atMost: 160 }, (each) => each.megabytes),
    ],
  };
}
