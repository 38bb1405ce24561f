/** Finds out why the connections of a slot would not reach its proxy. It asks the kernel, not the agent's memory. */
import { readFileSync } from 'node:fs';
import { inNetworkNamespace, listeningPorts } from '../../base/kernel/index.ts';
import { FIRST_PORT } from './engine.ts';
import { isServing, type ProcessRecord, readRecords } from './process-record.ts';
import { lacksSlot, type SlotDatapath } from './slot-map.ts';
import type { Assigned } from './slots.ts';

export interface UsedProxy {
  /** For messages: "the HTTP proxy". */
  name: string;
  folder: string;
  /** As in `Engine`. It has the reason if a restart has failed. */
  problem: string | undefined;
  /** The slots that it has to serve. */
  assigned: readonly Assigned[];
}

/** Returns the TCP ports that listen in the namespace with this path; undefined if the kernel cannot tell. */
export type PortsIn = (namespace: string) => ReadonlySet<number> | undefined;

const listeningIn: PortsIn = (namespace) => inNetworkNamespace(namespace, listeningPorts);

/** Returns a line for the device, or for each proxy with slots, that does not work. */
export function findDatapathFaults(
  datapath: SlotDatapath,
  proxies: readonly UsedProxy[],
  portsIn = listeningIn,
): string[] {
  const used = proxies.filter(({ assigned }) => assigned.length > 0);
  if (used.length === 0) return [];
  const { path } = datapath.redirect;
  if (path === undefined) return ['the proxies have no network namespace'];
  const ports = portsIn(path);
  const ofProxies = used.flatMap(({ name, folder, problem, assigned }) => {
    const fault = processFault(folder) ?? listenerFault(ports, assigned);
    if (fault !== undefined) return `${name} ${fault}${problem === undefined ? '' : ` (${problem})`}`;
    return lacksSlot(datapath, assigned) ? `the datapath does not have all rules of ${name}` : [];
  });
  return [...datapath.redirect.faults(), ...ofProxies];
}

/** Returns the processes that should serve slots, but do not listen for them. */
export function withoutListeners(
  { redirect: { path } }: SlotDatapath,
  proxies: readonly UsedProxy[],
  portsIn = listeningIn,
): ProcessRecord[] {
  const used = proxies.filter(({ assigned }) => assigned.length > 0);
  if (path === undefined || used.length === 0) return [];
  const ports = portsIn(path);
  return used.flatMap(({ folder, assigned }) => (listenerFault(ports, assigned) && servingIn(folder)) || []);
}

function servingIn(folder: string): ProcessRecord | undefined {
  return readRecords(folder).find(isServing);
}

function processFault(folder: string): string | undefined {
  const serving = servingIn(folder);
  if (serving === undefined) return 'does not run';
  return isStopped(serving.pid) ? `is stopped: run \`kill -CONT ${serving.pid}\`` : undefined;
}

function listenerFault(
  ports: ReadonlySet<number> | undefined,
  assigned: readonly Assigned[],
): string | undefined {
  const isListening = assigned.every(({ slot }) => ports?.has(FIRST_PORT + slot.number) !== false);
  return isListening ? undefined : 'does not listen in the network namespace of the proxies';
}

function isStopped(pid: number): boolean {
  try {
    return /^State:\tT/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false; // it has just ended, and no longer listens
  }
}
