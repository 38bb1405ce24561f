/** What the agent and the Kafka proxy say to each other: lines of JSON on a socket in the proxy's working folder. */
import type { RequestRecord } from '../engine.ts';

/** Has the slots as JSON. The proxy reads it when it starts, and whenever the agent sends `ToProxy`. */
export const RULES_FILE = 'rules.json';

/** A proxy that finishes its last requests must not remove the socket of the next one. */
export function controlSocket(pid: number): string {
  return `control-${pid}.sock`;
}

export interface ToProxy {
  reload: true;
}

/** `reloaded` answers `ToProxy`. */
export type FromProxy = { reloaded: true; error?: string } | { records: RequestRecord[]; lost: number };
