/**
 * Describes how the agent starts and health-checks the checker (checker.ts). That helper process parses request bodies
 * for HAProxy, so that rules can restrict what a git push, a GraphQL request or an MCP call does. Like HAProxy, it
 * outlives the agent. It runs as another user than HAProxy, and the two share only a folder with a socket.
 */
import { createHash } from 'node:crypto';
import { chmodSync, chownSync, closeSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join, relative } from 'node:path';
import { addAbortSignal } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import type { EngineOptions } from '../engine.ts';
import {
  folderWithPackages,
  helperFolder,
  NODE,
  NODE_FLAGS,
  ProxyProcess,
  SHARED,
  workFolder,
  USERS,
} from '../../../base/process/index.ts';
import { CHECKER_FOLDER, probeSocket, SPOP_SOCKET } from './sockets.ts';

const REPLY_MS = 5_000;

/**
 * Creates and opens the folder for the socket. The checker inherits the descriptor, because it cannot enter HAProxy's
 * folder.
 */
function openSocketFolder(path: string): number {
  mkdirSync(path, { recursive: true });
  chownSync(path, USERS.checker, USERS.proxy);
  chmodSync(path, 0o710);
  return openSync(path, 'r');
}

/** Resolves when the checker accepts and closes a connection to its probe socket, which shows that its event loop runs. */
async function probe(process: ProxyProcess, pid: number, signal: AbortSignal): Promise<true> {
  // The whole path may be too long for a socket.
  const folder = openSync(process.path(''), 'r');
  try {
    await buffer(addAbortSignal(signal, connect(`/proc/self/fd/${folder}/${probeSocket(pid)}`)));
    return true;
  } finally {
    closeSync(folder);
  }
}

/** Returns the checker's process, not yet started. The options are those of HAProxy's engine. */
export function checkerProcess({ folder, namespace, onGap, supervisor, log }: EngineOptions): ProxyProcess {
  const script = fileURLToPath(new URL('./checker.js', import.meta.url));
  const shared = folderWithPackages(script);
  const sockets = join(workFolder(folder), CHECKER_FOLDER);
  const process: ProxyProcess = new ProxyProcess({
    name: 'the checker of request bodies',
    folder: helperFolder(folder),
    user: 'checker',
    namespace,
    onGap,
    supervisor,
    log,
    shared,
    command: [...NODE, ...NODE_FLAGS, join(SHARED, relative(shared, script))],
    version: createHash('sha256').update(readFileSync(script)).digest('hex'),
    inherit: () => [openSocketFolder(sockets)],
    socketOf: () => relative(process.path(''), join(sockets, SPOP_SOCKET)),
    stopSignal: 'SIGTERM',
    // A new checker needs no flags to take over: it renames its socket over that of the old one.
    handOver: { flags: [], lingerMs: 0 },
    probe: (pid, signal) => probe(process, pid, signal),
    isReady: (pid) => probe(process, pid, AbortSignal.timeout(REPLY_MS)),
  });
  return process;
}
