/**
 * Measures the idle cost of the agent with 10 and 100 endpoints: its memory, that of its BPF maps, its CPU usage and
 * its wake-ups.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { callApi, ClusterLab, createOnAll, sleep } from '../test/index.ts';
import type { LabHost } from '../test/index.ts';
import type { Bar, FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import { NETWORKS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const [FEW, ENDPOINTS] = [10, 100];
/** Includes the tasks that run twice a minute. */
const IDLE_MS = 60_000;
const SETTLE_MS = 5000;
/** V8 shrinks its heap once within this time after work. */
const REST_MS = 70_000;
const DRIFT = { runs: 100, everySeconds: 30 };
const KIB_PER_MB = 1024;
const BYTES_PER_MB = 1024 * 1024;
const TICKS_PER_SECOND = 100;

export function memory(pid: number, field: 'VmRSS' | 'VmHWM' | 'RssAnon'): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1]) / KIB_PER_MB;
}

/** Returns the CPU time of a process in seconds, if wanted with that of its children that have ended. */
export function cpuSeconds(pid: number, withChildren = false): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const ticks = fields.slice(11, withChildren ? 15 : 13);
  return ticks.reduce((sum, each) => sum + Number(each), 0) / TICKS_PER_SECOND;
}

/** Returns the share of a core that the periodic comparisons take at most: each request for the status runs them. */
async function driftPercent({ agentPid, host }: Testbed): Promise<number> {
  const before = cpuSeconds(agentPid, true);
  for (let run = 0; run < DRIFT.runs; run++) await callApi(host, '/v1/status');
  return ((cpuSeconds(agentPid, true) - before) / DRIFT.runs / DRIFT.everySeconds) * 100;
}

/** Returns how often a thread has gone to sleep. Other load on the machine does not change that. */
function sleeps(pid: number, thread: number | string): number {
  const status = readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8');
  return Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(status)?.[1]);
}

/** Waits until a process has come to rest. Returns its CPU usage from then on, and its wake-ups per second. */
export async function atRest(pid: number): Promise<Record<'percent' | 'wakeUps' | 'ofAllThreads', number>> {
  const read = () => ({
    cpu: cpuSeconds(pid),
    main: sleeps(pid, pid),
    all: readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + sleeps(pid, thread), 0),
  });
  await sleep(REST_MS);
  const before = read();
  await sleep(IDLE_MS);
  const after = read();
  const rate = (key: keyof typeof after): number => (after[key] - before[key]) / (IDLE_MS / 1000);
  return { percent: rate('cpu') * 100, wakeUps: rate('main'), ofAllThreads: rate('all') };
}

/** Returns the memory of the pinned maps in MB, as reported by the kernel. */
async function mapMemory({ host }: Testbed): Promise<Map<string, number>> {
  const pins = (await host.run(['find', '/sys/fs/bpf', '-type', 'f'])).split('\n').filter(Boolean);
  const sizes = new Map<string, number>();
  for (const pin of pins) {
    const shown = await host.attempt(['bpftool', '-j', 'map', 'show', 'pinned', pin]);
    if (shown.code !== 0) continue; // not a map
    const map = JSON.parse(shown.stdout) as { name: string; bytes_memlock: number };
    sizes.set(map.name, map.bytes_memlock / BYTES_PER_MB);
  }
  return sizes;
}

export function row(what: string, unit: string, value: number, bar?: Bar): FigureRow {
  return { what, unit, value: spread([value]), rounds: 1, ...(bar === undefined ? {} : { bar }) };
}

export async function footprint(testbed: Testbed): Promise<Report> {
  await testbed.restartAgent(); // removes garbage of earlier benchmarks from its memory
  const start = async (from: number, to: number): Promise<void> => {
    for (let index = from; index < to; index++)
      await testbed.start(`idle-${index}`, NETWORKS.weir, ['sleep', '1d'], [`number=${index}`]);
  };
  await start(0, FEW);
  await sleep(REST_MS);
  const withFew = memory(testbed.agentPid, 'VmRSS');
  await start(FEW, ENDPOINTS);
  const idle = await atRest(testbed.agentPid);
  const [grown, own] = [memory(testbed.agentPid, 'VmRSS'), memory(testbed.agentPid, 'RssAnon')];
  const peak = memory(testbed.agentPid, 'VmHWM');
  const drift = await driftPercent(testbed);
  await testbed.restartAgent();
  await sleep(SETTLE_MS);
  const maps = await mapMemory(testbed);
  const largest = [...maps].toSorted(([, a], [, b]) => b - a).slice(0, 4);
  const total = [...maps.values()].reduce((sum, size) => sum + size, 0);
  return {
    title: testbed.titled(`Footprint with ${ENDPOINTS} endpoints`),
    figures: [
      row(`agent: resident memory with ${FEW} endpoints`, 'MB', withFew, { atMost: 100 }),
      row('agent: resident memory', 'MB', grown, { atMost: 120 }),
      row('agent: resident memory without mapped files', 'MB', own),
      row('agent: resident memory after a restart', 'MB', memory(testbed.agentPid, 'VmRSS'), { atMost: 120 }),
      row('agent: most resident memory so far', 'MB', peak),
      row('agent: CPU while idle', '%', idle.percent, { atMost: 0.3 }),
      row('agent: wake-ups while idle', '/s', idle.wakeUps, { atMost: 2 }),
      row("agent: wake-ups while idle, with Node's other threads", '/s', idle.ofAllThreads),
      row('agent: CPU for a whole status with drift every 30 s', '%', drift),
      row('pinned maps', 'MB', total, { atMost: Math.max(32, Math.round(totalmem() / BYTES_PER_MB / 100)) }),
      ...largest.map(([name, size]) => row(`pinned maps: ${name}`, 'MB', size)),
    ],
  };
}

/** Measures the same for a host of a cluster, and the time that another one needs to join. */
export async function clusterFootprint(): Promise<Report> {
  await using cluster = await ClusterLab.start('footprint1', 'footprint2');
  const [host, other] = cluster.hosts as [LabHost, LabHost];
  await cluster.prepare([]);
  const token = (await host.weir('cluster', 'init')).split(' ').at(-1) ?? '';
  const start = performance.now();
  await other.weir('cluster', 'join', token);
  const seconds = (performance.now() - start) / 1000;
  await createOnAll(cluster.hosts, 'wide');
  for (let index = 0; index < ENDPOINTS; index++)
    await host.docker('run', '-d', '--network', 'wide', '--label', `number=${index}`, 'lab', 'sleep', '1d');
  const idle = await atRest(host.agentPid);
  return {
    title: `Footprint in a cluster with ${ENDPOINTS} endpoints`,
    figures: [
      row('weir cluster join', 's', seconds, { atMost: 10 }),
      row('agent: CPU while idle', '%', idle.percent),
      row('agent: wake-ups while idle', '/s', idle.wakeUps),
      row('agent: resident memory', 'MB', memory(host.agentPid, 'VmRSS'), { atMost: 160 }),
    ],
  };
}
