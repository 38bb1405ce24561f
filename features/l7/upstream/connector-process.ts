/** Runs the connector, and asks it for its failures. */
import { createHash } from 'node:crypto';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join, relative } from 'node:path';
import { addAbortSignal } from 'node:stream';
import { json } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import type { Log, Supervisor } from '../../../base/core/index.ts';
import type { ConnectorDevice } from '../../../network/datapath/index.ts';
import { folderWithPackages, NODE, NODE_FLAGS, ProxyProcess, SHARED } from '../process.ts';
import { readRecords } from '../process-record.ts';
import { controlSocket, INHERITED, type Report } from './control.ts';

const REPLY_MS = 5_000;
/** Time that a replaced process has for its connections. */
const FINISH_MS = 86_400_000;

export interface ConnectorOptions {
  folder: string;
  supervisor: Supervisor;
  log: Log;
}

/** Returns the path of the namespace in which a connector of an earlier agent listens. */
export function namespaceOfConnector(folder: string): string | undefined {
  const [running] = readRecords(folder);
  return running && `/proc/${running.pid}/fd/${INHERITED.namespace}`;
}

/** `onReport` gets the failures from the time without an agent. */
export function connectorProcess(
  options: ConnectorOptions,
  device: ConnectorDevice,
  onReport: (report: Report) => void,
): ProxyProcess {
  const script = fileURLToPath(new URL('./connector.js', import.meta.url));
  const shared = folderWithPackages(script);
  const process: ProxyProcess = new ProxyProcess({
    ...options,
    name: 'the connector to the upstream proxy',
    namespace: '/proc/self/ns/net',
    shared,
    command: [...NODE, ...NODE_FLAGS, join(SHARED, relative(shared, script))],
    version: createHash('sha256').update(readFileSync(script)).digest('hex'),
    socketOf: controlSocket,
    stopSignal: 'SIGTERM',
    finishMs: FINISH_MS,
    isOnHost: true,
    inherit: () => [device.openListener(), openSync(`/proc/self/fd/${device.namespace}`, 'r')],
    probe: (pid, signal) => readConnectorReport(process, pid, signal).then(onReport),
    isReady: (pid) => readConnectorReport(process, pid).then((report) => (onReport(report), true)),
  });
  return process;
}

/** Takes the failures since the last call. Rejects if the connector does not answer; with a signal, only when that aborts. */
export async function readConnectorReport(
  process: ProxyProcess,
  pid: number,
  signal = AbortSignal.timeout(REPLY_MS),
): Promise<Report> {
  const folder = openSync(process.path(''), 'r'); // the whole path may be too long for a socket
  try {
    return (await json(
      addAbortSignal(signal, connect(`/proc/self/fd/${folder}/${controlSocket(pid)}`)),
    )) as Report;
  } finally {
    closeSync(folder);
  }
}
