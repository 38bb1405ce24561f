/** What the agent and the connector share: files and a socket in the connector's working folder. */
import type { SocketAddress } from '../engine.ts';

/** Has `ConnectorSettings` as JSON. The connector reads it for each connection. */
export const SETTINGS_FILE = 'settings.json';
/** Has a symbolic link for each synthetic address, whose target is the name. */
export const NAMES_FOLDER = 'names';
/** The descriptors that the connector inherits. The second only keeps the namespace open for the next agent. */
export const INHERITED = { listener: 4, namespace: 5 } as const;

/** Whoever connects to it gets a `Report` as JSON. */
export function controlSocket(pid: number): string {
  return `control-${pid}.sock`;
}

export interface ProxyAccess {
  host: string;
  port: number;
  /** `user:password`. It must appear in no message, record or log. */
  credentials?: string | undefined;
}

export interface ConnectorSettings {
  proxy: ProxyAccess;
  /** The addresses that may connect. Others must not get the proxy's credentials by a route through this host. */
  clients: string[];
}

/** A connection or request that has not reached its site. */
export interface Failure {
  /** Milliseconds since 1970. */
  time: number;
  client: SocketAddress;
  server: SocketAddress;
  name: string;
  reason: string;
  /** Whether it concerns only this site, or all. */
  cause: 'site' | 'connection' | 'credentials';
}

export interface Report {
  /** Those since the last report. */
  failures: Failure[];
  /** The number of those for which there was no room. */
  lost: number;
  /** The recent ones that no success has followed, the latest first. */
  lasting: Failure[];
}
