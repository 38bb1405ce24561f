/**
 * The protocol between the agent and weir's Kafka proxy, the separate process that enforces rules on Kafka topics. The
 * agent writes the rules to a file, and asks the proxy to reload it. The proxy confirms that, and reports the requests
 * that it has allowed or denied. Messages are lines of JSON on a Unix socket in the proxy's working folder.
 */
import type { RequestRecord } from '../engine.ts';

/**
 * The file with the rules for each listening port, as JSON of `Slot[]` (../engine.ts). The proxy reads it when it
 * starts, and whenever the agent sends `ToProxy`.
 */
export const RULES_FILE = 'rules.json';

/**
 * Returns the socket's name. It has the process ID, so that a proxy that is ending does not remove its successor's
 * socket.
 */
export function controlSocket(pid: number): string {
  return `control-${pid}.sock`;
}

export interface ToProxy {
  reload: true;
}

/**
 * A message from the proxy: the reply to `ToProxy`, or a batch of records of requests. `lost` counts the records that
 * the proxy has dropped since the last batch.
 */
export type FromProxy = { reloaded: true; error?: string } | { records: RequestRecord[]; lost: number };
