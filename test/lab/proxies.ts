/** Finds the processes that outlive a host's agent: the proxies for requests, and the resolver. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

export function isRunning(pid: number): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ');
  } catch {
    return false;
  }
}

export function pidsOfProxy(host: LabHost, engine: 'haproxy' | 'kafka' | 'connector'): number[] {
  return pidsIn(host, `proxy/${engine}`);
}

export function pidsOfResolver(host: LabHost): number[] {
  return pidsIn(host, 'resolver');
}

function pidsIn(host: LabHost, runFolder: string): number[] {
  const folder = `/proc/${host.machine.pid}/root/run/weir/${runFolder}`;
  const names = existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith('.pid')) : [];
  return names.map((name) => Number.parseInt(name, 10)).filter(isRunning);
}

/** Sends SIGKILL, and resolves when the processes have ended. Rejects if the host has no proxy. */
export async function killProxies(host: LabHost): Promise<void> {
  const pids = [...pidsOfProxy(host, 'haproxy'), ...pidsOfProxy(host, 'kafka')];
  if (pids.length === 0) throw new Error(`no proxy runs on ${host.machine.name}`);
  for (const pid of pids) process.kill(pid, 'SIGKILL');
  await until('the proxies have ended', async () => !pids.some(isRunning));
}

/** Like `killProxies`. A running agent starts the next resolver at once. */
export async function killResolver(host: LabHost): Promise<void> {
  const pids = pidsOfResolver(host);
  if (pids.length === 0) throw new Error(`no resolver runs on ${host.machine.name}`);
  for (const pid of pids) process.kill(pid, 'SIGKILL');
  await until('the resolver has ended', async () => !pids.some(isRunning));
}
