/**
 * Finds out why connections with L7 rules do not reach the proxy that enforces these rules, although the agent has set
 * everything up. For example, someone has stopped the proxy's process, or has changed the BPF map that redirects to it.
 * The checks read the kernel's state, not what the agent remembers. requests.ts shows the faults in `weir status`, and
 * kills a proxy that no longer listens.
 *
 * There are two proxies, one for HTTP and TLS and one for Kafka, in a network namespace of their own.
 */
import { readFileSync } from 'node:fs';
import { inNetworkNamespace, listeningPorts } from '../../base/kernel/index.ts';
import type { RequestRedirect } from '../../network/datapath/index.ts';
import type { RequestKind } from '../../policy/index.ts';
import { FIRST_PORT, SLOTS } from './engine.ts';
import { isServing, type ProcessRecord, readRecords } from '../../base/process/index.ts';
import { lacksSlot, type SlotDatapath } from './slot-map.ts';
import type { Assigned } from './slots.ts';

/** What the agent expects of one proxy. */
export interface UsedProxy {
  /** The name for messages, such as "the HTTP proxy". */
  name: string;
  /** The folder with the files that name the proxy's processes (process-record.ts). */
  folder: string;
  /** What the proxy reports about itself (`Engine.problem`), such as the reason why a restart has failed. */
  problem: string | undefined;
  /** The kinds of rules that it enforces. Each has a range of ports. */
  kinds: readonly RequestKind[];
  /** The slots that it has to serve. */
  assigned: readonly Assigned[];
  /** Whether the last update of its rules has failed. */
  hasFailed: boolean;
}

/** Returns the TCP ports that listen in the namespace with this path; undefined if the kernel cannot tell. */
export type PortsIn = (namespace: string) => ReadonlySet<number> | undefined;

const listeningIn: PortsIn = (namespace) => inNetworkNamespace(namespace, listeningPorts);

/**
 * Returns a message for each fault of the device that leads to the proxies' network namespace, and for each proxy that
 * has accepted its rules but does not work.
 */
export function findDatapathFaults(
  { datapath, redirect }: { datapath: SlotDatapath; redirect: Pick<RequestRedirect, 'path' | 'faults'> },
  proxies: readonly UsedProxy[],
  portsIn = listeningIn,
): string[] {
  const used = proxies.filter(({ assigned, hasFailed }) => assigned.length > 0 && !hasFailed);
  if (used.length === 0) return [];
  const { path } = redirect;
  if (path === undefined) return ['the proxies have no network namespace'];
  const ports = portsIn(path);
  const proxyFaults = used.flatMap(({ name, folder, problem, assigned }) => {
    const fault = processFault(folder) ?? listenerFault(ports, assigned);
    if (fault !== undefined) return `${name} ${fault}${problem === undefined ? '' : ` (${problem})`}`;
    return lacksSlot(datapath, assigned) ? `the datapath does not have all rules of ${name}` : [];
  });
  return [...redirect.faults(), ...proxyFaults];
}

/**
 * Returns the proxy processes that do not listen on the ports of their slots. requests.ts kills a process that is
 * returned twice in a row.
 *
 * If the last update of a proxy's rules has failed, missing ports prove nothing: each new attempt gives the slots new
 * numbers, and the process still serves its open connections. Such a process is returned only if it has no listener at
 * all. Then it has closed its control socket too, and no update can succeed.
 */
export function withoutListeners(
  { path }: Pick<RequestRedirect, 'path'>,
  proxies: readonly UsedProxy[],
  portsIn = listeningIn,
): ProcessRecord[] {
  const used = proxies.filter(({ assigned }) => assigned.length > 0);
  if (path === undefined || used.length === 0) return [];
  const ports = portsIn(path);
  if (ports === undefined) return [];
  return used.flatMap(({ folder, kinds, assigned, hasFailed }) => {
    const isListening = hasFailed
      ? kinds.some((kind) => hasPortOfKind(ports, kind))
      : hasAllSlotPorts(ports, assigned);
    return isListening ? [] : (servingProcessIn(folder) ?? []);
  });
}

function hasAllSlotPorts(ports: ReadonlySet<number>, assigned: readonly Assigned[]): boolean {
  return assigned.every(({ slot }) => ports.has(FIRST_PORT + slot.number));
}

function hasPortOfKind(ports: ReadonlySet<number>, kind: RequestKind): boolean {
  const first = FIRST_PORT + SLOTS[kind].first;
  return [...ports].some((port) => port >= first && port < first + SLOTS[kind].count);
}

function servingProcessIn(folder: string): ProcessRecord | undefined {
  return readRecords(folder).find(isServing);
}

function processFault(folder: string): string | undefined {
  const serving = servingProcessIn(folder);
  if (serving === undefined) return 'does not run';
  return isStopped(serving.pid) ? `is stopped: run \`kill -CONT ${serving.pid}\`` : undefined;
}

function listenerFault(
  ports: ReadonlySet<number> | undefined,
  assigned: readonly Assigned[],
): string | undefined {
  const isListening = ports === undefined || hasAllSlotPorts(ports, assigned);
  return isListening ? undefined : 'does not listen in the network namespace of the proxies';
}

function isStopped(pid: number): boolean {
  try {
    return /^State:\tT/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false; // The process has just ended, which the check of its listeners reports.
  }
}
