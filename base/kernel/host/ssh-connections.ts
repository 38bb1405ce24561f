/** Finds the SSH connections to this host, which a change of rules must not cut. */
import { ipFamily, UserError } from '../../core/index.ts';
import { socketsOfPrograms } from './socket-owners.ts';
import { establishedSockets, listeningSockets } from './socket-table.ts';
import { readSysctl } from './sysctl.ts';

/** IPv4-mapped addresses are IPv4 addresses here. */
export interface SshConnection {
  client: string;
  clientPort: number;
  server: string;
  port: number;
}

export const SSH_PORT = 22;
/** Names of the processes that hold a session. With socket activation, another process listens for them. */
export const SSH_SERVERS: readonly string[] = ['sshd', 'sshd-session', 'sshd-auth', 'dropbear', 'tinysshd'];
const MAX_NAMED = 3;

/**
 * Returns the open TCP connections to port 22, and to an SSH server on any port. Connections of the host to itself are
 * left out. The socket table is the source, because `sudo` removes SSH_CONNECTION.
 */
export function sshConnections(): SshConnection[] {
  const ofServers = socketsOfPrograms(SSH_SERVERS);
  const listening = new Set(listeningSockets('tcp').map(({ local }) => local.port));
  const [first = 0, last = 0] = (readSysctl('net.ipv4.ip_local_port_range') ?? '').split(/\s+/).map(Number);
  // a server also opens connections, for forwarded ports; and its sessions outlive its listening socket
  const isAccepted = (port: number): boolean => listening.has(port) || port < first || port > last;
  return establishedSockets((port, inode) => port === SSH_PORT || (ofServers.has(inode) && isAccepted(port)))
    .filter(({ local, remote }) => remote.address !== local.address && !remote.address.startsWith('127.'))
    .map(({ local, remote }) => ({
      client: remote.address,
      clientPort: remote.port,
      server: local.address,
      port: local.port,
    }));
}

/**
 * Returns the error HOST_LOCKOUT. `change` is the subject of its message, such as "the block of 192.0.2.0/24". A
 * connection with `host` leads to that other host.
 * @error HOST_LOCKOUT The change would cut the open SSH connection that the message names, so nothing was changed.
 * Allow that client, or add `--force` if it should lose its access. See [Protection against
 * lock-out](host-firewall.md#protection-against-lock-out). `weir block add` also refuses [what is never
 * blocked](block.md#what-is-never-blocked).
 */
export function lockoutError(
  change: string,
  cut: readonly (SshConnection & { host?: string })[],
  hint = 'add --force to do it anyway',
): UserError {
  const named = cut.slice(0, MAX_NAMED).map(({ client, clientPort, server, port, host }) => {
    const where = host === undefined ? '' : ` on ${host}`;
    return `from ${endText(client, clientPort)} to ${endText(server, port)}${where}`;
  });
  const more = cut.length > MAX_NAMED ? ` and ${cut.length - MAX_NAMED} more` : '';
  const what = cut.length === 1 ? 'connection' : 'connections';
  return new UserError('HOST_LOCKOUT', `${change} would cut the SSH ${what} ${named.join(', ')}${more}`, {
    hint,
  });
}

function endText(address: string, port: number): string {
  return ipFamily(address) === 6 ? `[${address}]:${port}` : `${address}:${port}`;
}
