/**
 * `weir firewall set` closes all ports of the host that the user does not list. That must not break weir's own cluster.
 * So this file lists the ports that stay open without a rule, for as long as weir needs them: those of its agent, its
 * etcd, and its tunnels between hosts. In the result, the ports in `cluster` are open to the cluster's hosts, and those
 * in `world` to all machines.
 */
import { TCP, UDP } from '../../base/core/index.ts';
import {
  CLIENT_PORT,
  type Cluster,
  JOIN_PORT,
  type ManagedCluster,
  MESH_PORTS,
  type MeshSettings,
  PEER_CHANNEL_PORT,
  PEER_PORT,
  type Visitors,
} from '../../cluster/index.ts';
import { TUNNEL_PORTS } from '../../network/datapath/index.ts';
import type { HostPorts, OwnPorts } from '../../policy/index.ts';

/**
 * What a host takes part in. `isManaged` means that weir runs the cluster's etcd, and `isInMesh` that its
 * cluster is connected to other clusters.
 */
export type Roles = Record<'isInCluster' | 'isManaged' | 'isEncrypted' | 'isInMesh', boolean>;

const tcp = (port: number): HostPorts => ({ protocol: TCP, first: port, last: port });
const udp = (first: number, last = first): HostPorts => ({ protocol: UDP, first, last });
const when = (isNeeded: boolean, ...ports: HostPorts[]): HostPorts[] => (isNeeded ? ports : []);

/**
 * Returns the ports that a host with these roles needs. Some must be open to the world: a host that joins or returns
 * with another address is not known yet, and other clusters may be behind NAT. Each of those ports requires a
 * certificate or a key.
 */
export function neededPorts({ isInCluster, isManaged, isEncrypted, isInMesh }: Roles): OwnPorts {
  const vxlan = TUNNEL_PORTS.first;
  return {
    cluster: [
      ...when(isInCluster, tcp(PEER_CHANNEL_PORT), udp(vxlan)),
      // any host may become a member of etcd at any time
      ...when(isManaged, tcp(CLIENT_PORT), tcp(PEER_PORT)),
      // The two WireGuard devices use the ports after that of VXLAN.
      ...when(isEncrypted, udp(vxlan + 1, vxlan + 2)),
    ],
    world: [...when(isManaged, tcp(JOIN_PORT)), ...when(isInMesh, tcp(MESH_PORTS.tcp), udp(MESH_PORTS.udp))],
  };
}

interface Sources {
  cluster: Cluster | undefined;
  managed: Pick<ManagedCluster, 'membership' | 'visitors'>;
  etcdVisitors: Pick<Visitors, 'current'> | undefined;
  meshSettings: Pick<MeshSettings, 'self'> | undefined;
  encryption: { setting: { current: { phase: string } | undefined } } | undefined;
}

/**
 * Returns the ports that this host needs now. `visitors` are the addresses of hosts that are about to join, and are
 * testing whether they can reach this one. They may use all ports that are open to the cluster's hosts.
 * `etcdVisitors` may use only etcd's client port.
 */
export function findOwnPorts({
  cluster,
  managed: { membership, visitors },
  etcdVisitors,
  meshSettings,
  encryption,
}: Sources): OwnPorts {
  const clients = (membership?.etcd && etcdVisitors?.current) ?? [];
  const needed = neededPorts({
    isInCluster: cluster !== undefined,
    isManaged: membership !== undefined,
    isEncrypted: encryption !== undefined && encryption.setting.current?.phase !== 'off',
    isInMesh: meshSettings?.self !== undefined,
  });
  if (clients.length > 0) needed.etcdVisit = { addresses: clients, ports: [tcp(CLIENT_PORT)] };
  if (visitors.length === 0) return needed;
  return { ...needed, visit: { addresses: [...new Set(visitors)], ports: ALL_OWN_PORTS.cluster } };
}

/** The ports of all roles. They apply to a file of version 0.2.0, which does not record the ports that the host needs. */
export const ALL_OWN_PORTS = neededPorts({
  isInCluster: true,
  isManaged: true,
  isEncrypted: true,
  isInMesh: true,
});
