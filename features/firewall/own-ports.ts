/** The ports that stay open without a rule, while weir needs them. */
import {
  CLIENT_PORT,
  type Cluster,
  JOIN_PORT,
  type ManagedCluster,
  MESH_PORTS,
  type MeshSettings,
  PEER_CHANNEL_PORT,
  PEER_PORT,
} from '../../cluster/index.ts';
import { TUNNEL_PORTS } from '../../network/datapath/index.ts';
import type { HostPorts, OwnPorts } from '../../policy/index.ts';

export type Roles = Record<'isInCluster' | 'isManaged' | 'isMember' | 'isEncrypted' | 'isInMesh', boolean>;

const tcp = (port: number): HostPorts => ({ protocol: 6, first: port, last: port });
const udp = (first: number, last = first): HostPorts => ({ protocol: 17, first, last });
const when = (isNeeded: boolean, ...ports: HostPorts[]): HostPorts[] => (isNeeded ? ports : []);

/**
 * Hosts that join or come back with another address are not known yet, and other clusters may be behind NAT. So their
 * ports are open to the world; each of these needs a certificate or a key.
 */
export function neededPorts({ isInCluster, isManaged, isMember, isEncrypted, isInMesh }: Roles): OwnPorts {
  const vxlan = TUNNEL_PORTS.first;
  return {
    cluster: [
      ...when(isInCluster, tcp(PEER_CHANNEL_PORT), udp(vxlan)),
      // any host may become a member of etcd at any time
      ...when(isManaged, tcp(CLIENT_PORT), tcp(PEER_PORT)),
      ...when(isEncrypted, udp(vxlan + 1, vxlan + 2)),
    ],
    world: [
      ...when(isManaged, tcp(JOIN_PORT)),
      ...when(isMember, tcp(CLIENT_PORT)),
      ...when(isInMesh, tcp(MESH_PORTS.tcp), udp(MESH_PORTS.udp)),
    ],
  };
}

interface Sources {
  cluster: Cluster | undefined;
  managed: Pick<ManagedCluster, 'membership' | 'visitors'>;
  meshSettings: Pick<MeshSettings, 'self'> | undefined;
  encryption: { setting: { current: { phase: string } | undefined } } | undefined;
}

export function findOwnPorts({
  cluster,
  managed: { membership, visitors },
  meshSettings,
  encryption,
}: Sources): OwnPorts {
  const needed = neededPorts({
    isInCluster: cluster !== undefined,
    isManaged: membership !== undefined,
    isMember: membership?.etcd !== undefined,
    isEncrypted: encryption !== undefined && encryption.setting.current?.phase !== 'off',
    isInMesh: meshSettings?.self !== undefined,
  });
  if (visitors.length === 0) return needed;
  return { ...needed, visit: { addresses: [...new Set(visitors)], ports: ALL_OWN_PORTS.cluster } };
}

/** For a file of version 0.2.0, which does not say what the host needs. */
export const ALL_OWN_PORTS = neededPorts({
  isInCluster: true,
  isManaged: true,
  isMember: true,
  isEncrypted: true,
  isInMesh: true,
});
