/**
 * The files, socket and messages by which the agent and the connector communicate. All are in the connector's working
 * folder.
 *
 * On a host that reaches the internet only through an upstream proxy, the agent resolves each allowed DNS name to a
 * "synthetic address": an unused address that stands for this name. The connector is the process that accepts
 * containers' connections to these addresses, and relays them through the upstream proxy (connector.ts). The agent
 * gives it settings and names in files, and fetches its failures from a socket.
 */
import type { SocketAddress } from '../engine.ts';

/** The file with `ConnectorSettings` as JSON. The connector reads it for each connection. */
export const SETTINGS_FILE = 'settings.json';
/** The folder with a symbolic link for each synthetic address. The target of the link is the DNS name. */
export const NAMES_FOLDER = 'names';
/**
 * The descriptors that the connector inherits. The second only keeps the listener's network namespace open for the next
 * agent.
 */
export const INHERITED = { listener: 4, namespace: 5 } as const;

/** Returns the name of the connector's control socket, which answers each connection with a `Report` as JSON. */
export function controlSocket(pid: number): string {
  return `control-${pid}.sock`;
}

/** The address of the upstream proxy, and the credentials for it. */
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

/** A connection or request that has not reached its server. */
export interface Failure {
  /** Milliseconds since 1970. */
  time: number;
  client: SocketAddress;
  server: SocketAddress;
  name: string;
  reason: string;
  /**
   * What has failed. `site` affects only this server. `connection` (the upstream proxy is unreachable) and
   * `credentials` (it refuses them) affect all servers.
   */
  cause: 'site' | 'connection' | 'credentials';
}

export interface Report {
  /** The failures since the last report. */
  failures: Failure[];
  /** The number of failures that were dropped because the list was full. */
  lost: number;
  /** The recent failures that no success has followed, the latest first. */
  lasting: Failure[];
}
