/** Finds the SSH connections that a change of the host firewall would cut. */
import { RESERVED } from '../../base/identity/index.ts';
import type { nft, SshConnection } from '../../base/kernel/index.ts';
import { compile, decide, decideHost, resolveHost, TCP } from '../../policy/index.ts';
import type { Host, HostPolicy, Peer } from '../../policy/index.ts';

/** What decides on a connection, before or after a change. */
export interface FirewallState {
  policy: HostPolicy;
  isClusterHost: (address: string) => boolean;
}

export interface Clients {
  host: Host;
  masqueradePorts: readonly nft.PortRange[];
  /** Returns the identity of this host's container with an address. */
  containerAt: (address: string) => Peer | undefined;
}

/** Returns the connections that pass before the change, and not after it. */
export function cutConnections(
  connections: readonly SshConnection[],
  { before, after }: Record<'before' | 'after', FirewallState>,
  clients: Clients,
): SshConnection[] {
  return connections.filter((each) => !passes(each, after, clients) && passes(each, before, clients));
}

function passes(
  connection: SshConnection,
  { policy, isClusterHost }: FirewallState,
  clients: Clients,
): boolean {
  const { client, clientPort, port } = connection;
  const peer = clients.containerAt(client);
  if (peer !== undefined) {
    const entries = resolveHost(compile(policy.rules.map(({ rule }) => rule)), clients.host, [peer]);
    if (entries === undefined) return true;
    return (
      decide(entries, {
        direction: 'ingress',
        peer,
        sameNetwork: peer.id !== RESERVED.init,
        protocol: TCP,
        port,
      }).verdict === 'allow'
    );
  }
  const isMasqueraded = clients.masqueradePorts.some(
    ({ first, last }) => clientPort >= first && clientPort <= last,
  );
  return decideHost(policy, {
    source: client,
    protocol: TCP,
    port,
    isClusterHost: isClusterHost(client),
    isMasqueraded,
  }).allowed;
}
