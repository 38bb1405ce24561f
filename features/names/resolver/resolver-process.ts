/** Says how the agent runs the resolver (resolver.ts). base/process starts, takes over and replaces it. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, existsSync, fstatSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join, relative } from 'node:path';
import { addAbortSignal } from 'node:stream';
import { fileURLToPath } from 'node:url';
import type { Log, Supervisor } from '../../../base/core/index.ts';
import { type BpfMap, DescriptorSocket, duplicate, mapId } from '../../../base/kernel/index.ts';
import {
  folderWithPackages,
  NODE,
  ProxyProcess,
  type ProxyProcessOptions,
  readRecords,
  SHARED,
  workFolder,
} from '../../../base/process/index.ts';
import { controlSocket, descriptorSocket, INHERITED } from './protocol.ts';

/** By default, garbage grows to 32 MB. */
const NODE_FLAGS = ['--max-semi-space-size=2', '--no-maglev'];

export interface ResolverProcessOptions {
  folder: string;
  /** Returns what the process inherits. A process that has other ones is replaced. */
  inherited: () => { namespace: number; ownSockets: BpfMap; maps: readonly BpfMap[] };
  onGap: ProxyProcessOptions['onGap'];
  supervisor: Supervisor;
  log: Log;
}

/** Returns the path of the namespace for redirected queries that a running resolver has open. */
export function namespaceOfResolver(folder: string): string | undefined {
  const [running] = readRecords(folder);
  return running && `/proc/${running.pid}/fd/${INHERITED.namespace}`;
}

export function resolverProcess({ inherited, ...options }: ResolverProcessOptions): ProxyProcess {
  const script = fileURLToPath(new URL('./resolver.js', import.meta.url));
  const shared = folderWithPackages(script);
  let code: string | undefined;
  const descriptors = (): number[] => {
    const { namespace, ownSockets, maps } = inherited();
    return [namespace, ...[ownSockets, ...maps].map(({ fd }) => fd)];
  };
  const process: ProxyProcess = new ProxyProcess({
    ...options,
    name: 'the resolver',
    namespace: '/proc/self/ns/net',
    shared,
    command: [...NODE, ...NODE_FLAGS, join(SHARED, relative(shared, script))],
    get version() {
      const [namespace = -1, ...maps] = descriptors();
      code ??= createHash('sha256').update(readFileSync(script)).digest('hex');
      return [code, fstatSync(namespace).ino, ...maps.map(mapId)].join();
    },
    socketOf: controlSocket,
    stopSignal: 'SIGTERM',
    finishMs: 1000,
    // The sockets of the old process must be closed before those of the new one are opened.
    handOver: { flags: [], lingerMs: 2000 },
    user: 'resolver',
    inherit: () => {
      removeOldSockets(options.folder);
      return descriptors().map(duplicate);
    },
    probe: async (pid, signal) => {
      const socket = addAbortSignal(signal, connectTo(process, pid));
      await once(socket, 'data').finally(() => socket.destroy());
    },
    isReady: async (pid) => existsSync(process.path(controlSocket(pid))),
  });
  return process;
}

/** Removes the sockets of ended processes, because a new one could get the same ID. */
function removeOldSockets(folder: string): void {
  const used = new Set(readRecords(folder).flatMap(({ pid }) => [controlSocket(pid), descriptorSocket(pid)]));
  for (const name of readdirSync(workFolder(folder)))
    if (name.endsWith('.sock') && !used.has(name)) rmSync(join(workFolder(folder), name));
}

/** Calls `use` with a short path of the working folder, because the whole one may be too long for a socket. */
function inFolder<Result>(process: ProxyProcess, use: (path: string) => Result): Result {
  const folder = openSync(process.path(''), 'r');
  try {
    return use(`/proc/self/fd/${folder}`);
  } finally {
    closeSync(folder);
  }
}

export function connectTo(process: ProxyProcess, pid: number): Socket {
  return inFolder(process, (folder) => connect(join(folder, controlSocket(pid))).on('error', () => {}));
}

/** Throws KernelError. */
export function connectDescriptors(process: ProxyProcess, pid: number): DescriptorSocket {
  return inFolder(process, (folder) => DescriptorSocket.connect(join(folder, descriptorSocket(pid))));
}
