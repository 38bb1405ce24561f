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
import { NETWORKS, Testbed } from './testbed.ts';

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

/** Returns the CPU time of a process in seconds, with that of its children that have ended. */
export function cpuSeconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const [user = 0, system = 0] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(13, 15)
    .map(Number);
  // in nanoseconds: ticks are too coarse for an agent at rest
  const own = sumOfThreads(pid, (thread) =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10),
  );
  return own / 1e9 + (user + system) / TICKS_PER_SECOND;
}

function sumOfThreads(pid: number, value: (thread: string) => number): number {
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + value(thread), 0);
}

/** Returns the share of a core that the periodic comparisons take at most: each request for the status runs them. */
async function driftPercent({ agentPid, host }: Testbed): Promise<number> {
  const before = cpuSeconds(agentPid);
  for (let run = 0; run < DRIFT.runs; run++) await callApi(host, '/v1/status');
  return ((cpuSeconds(agentPid) - before) / DRIFT.runs / DRIFT.everySeconds) * 100;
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
    all: sumOfThreads(pid, (thread) => sleeps(pid, thread)),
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

async function startIdle(testbed: Testbed, count: number): Promise<void> {
  for (let index = 0; index < count; index++)
    await testbed.start(`idle-${index}`, NETWORKS.weir, ['sleep', '1d'], [`number=${index}`]);
}

export async function footprint(testbed: Testbed): Promise<Report> {
  await testbed.restartAgent(); // removes garbage of earlier benchmarks from its memory
  // a second host, so that both rest at the same time
  await using few = await Testbed.start(testbed.family, 'few');
  await startIdle(few, FEW);
  await startIdle(testbed, ENDPOINTS);
  const idle = await atRest(testbed.agentPid);
  const withFew = memory(few.agentPid, 'VmRSS');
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
