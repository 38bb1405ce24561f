/**
 * A mesh connects several weir clusters, each with a name and an address range for its containers. A name or range that
 * is already in use would make rules match the wrong containers, or send packets to the wrong place. So
 * `weir mesh init` and `weir mesh connect` first run the checks of this file, which throw on such a conflict. Each host
 * has its own routes and addresses, so every host of this cluster is checked, also for whether it can use WireGuard.
 */
import { cidrsOverlap, HostError, parseCidr, UserError } from '../../base/core/index.ts';
import { ANSWER_MS, type MeshMember, meshRanges, type Questions } from '../../cluster/index.ts';
import type { Registered } from './registry.ts';

/** A request to a host to check whether it can take part in a mesh with these clusters. */
export interface HostQuery {
  self: MeshMember;
  /** The cluster to connect with. It is missing for `weir mesh init`, which checks `self` alone. */
  peer?: MeshMember;
}

/** A host's answer to a `HostQuery`. It is empty if the host has found no problem. */
export interface HostAnswer {
  /** The first range that is in use on the host. `used` names what uses it, such as "route 10.0.0.0/8". */
  overlap?: { cluster: string; range: string; used: string };
  /**
   * Set if a Compose project on the host has the cluster's name, and rules refer to it. These rules would also match
   * the containers of that cluster.
   */
  clash?: { message: string; hint: string };
  /** Why the host cannot use WireGuard. */
  noWireguard?: string;
}

/** The hosts of this cluster. */
export interface OwnHosts {
  node: string;
  questions: Pick<Questions, 'askAll'>;
  /** The name of the request that runs `check` on another host. */
  checkQuestion: string;
  check(query: HostQuery): Promise<HostAnswer>;
}

/**
 * @error MESH_OVERLAP The address range of a cluster in a [mesh](mesh.md) is already in use. It overlaps the range of
 * another cluster, or something on a host: its `cluster-cidr`, a network's subnet, a route or its address. Choose a
 * range that is free in all clusters, and set it with `weir mesh init NAME --cidr RANGE`. The IPv6 range is derived
 * from the cluster's name, so if that range overlaps, choose another name.
 */
function overlapError(message: string, cluster: string): UserError {
  return new UserError('MESH_OVERLAP', message, {
    hint: `give cluster ${cluster} another range with \`weir mesh init ${cluster} --cidr RANGE\``,
  });
}

/**
 * Throws UserError MESH_NAME or MESH_OVERLAP if `peer` conflicts with this cluster or one that it is connected with.
 * @error MESH_NAME A cluster cannot have this name in a [mesh](mesh.md). The name must be one DNS label, such as `eu`
 * or `us-east`, and no two clusters may have the same. It is also refused if existing rules use it for a Compose
 * project that has containers. After a cluster was restored from a backup, the other clusters still have their old
 * connection under its name: run `weir mesh disconnect NAME` in each of them, and connect again.
 */
export function requireDistinct(peer: MeshMember, self: MeshMember, peers: Registered['peers']): void {
  if (peer.name === self.name)
    throw new UserError('MESH_NAME', `both clusters have the name ${self.name}`, {
      hint: 'give one of them another name with `weir mesh init NAME --cidr RANGE`',
    });
  if (peers.some(({ name }) => name === peer.name))
    throw new UserError(
      'MESH_NAME',
      `cluster ${self.name} is connected with a cluster named ${peer.name} already`,
      {
        hint: `run \`weir mesh disconnect ${peer.name}\` in cluster ${self.name}, or use another name`,
      },
    );
  for (const other of [self, ...peers]) {
    const via = other === self ? '' : `, which is connected with ${self.name}`;
    for (const range of meshRanges(peer)) {
      const used = meshRanges(other).find((each) => cidrsOverlap(parseCidr(each), parseCidr(range)));
      if (used === undefined) continue;
      const message = `the range ${range} of cluster ${peer.name} overlaps ${used} of cluster ${other.name}${via}`;
      throw overlapError(message, peer.name);
    }
  }
}

/**
 * Checks all hosts of this cluster, and returns the names of those that do not answer. Rejects with MESH_OVERLAP, MESH_NAME
 * or NO_WIREGUARD.
 */
export async function checkHosts(hosts: OwnHosts, query: HostQuery): Promise<string[]> {
  const asked = hosts.questions.askAll<HostAnswer>(hosts.checkQuestion, query, {
    timeout: { fullMs: ANSWER_MS },
  });
  requireNoProblem(await hosts.check(query), `host ${hosts.node} of cluster ${query.self.name}`);
  const { answers, unavailable } = await asked;
  for (const [node, answer] of answers)
    requireNoProblem(answer, `host ${node} of cluster ${query.self.name}`);
  return unavailable.map(({ node }) => node);
}

/** Throws the problem in a host's answer. */
function requireNoProblem({ overlap, clash, noWireguard }: HostAnswer, host: string): void {
  if (clash !== undefined)
    throw new UserError('MESH_NAME', `on ${host}, ${clash.message}`, { hint: clash.hint });
  if (overlap !== undefined) {
    const { range, cluster, used } = overlap;
    throw overlapError(`on ${host}, the range ${range} of cluster ${cluster} overlaps ${used}`, cluster);
  }
  if (noWireguard !== undefined)
    throw new HostError('NO_WIREGUARD', `${host} cannot encrypt traffic to other clusters: ${noWireguard}`);
}
