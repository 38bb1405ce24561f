/**
 * Checks the subnets of a new network against the address ranges that `weir mesh init` has set for this cluster. Other
 * clusters route these ranges to this one. So a mesh network (`weir.span=mesh`) must lie inside them, and the
 * `--subnet` of any other network outside.
 */
import { cidrContains, cidrsOverlap, parseCidr, UserError } from '../../base/core/index.ts';

export interface MeshSubnetSources {
  /** The ranges for mesh networks. It is empty before `weir mesh init`. */
  ranges: readonly string[];
  /** Whether weir has chosen a subnet, not the user. */
  isAutomatic: (subnet: string) => boolean;
}

/**
 * Throws UserError MESH_REQUIRED, MESH_SUBNET or POOL_OVERLAP.
 * @error MESH_REQUIRED A network with `weir.span=mesh` gets its subnet from the cluster's address range for mesh
 * networks, but this cluster has no such range yet. Run `weir mesh init NAME --cidr RANGE` first.
 * @error MESH_SUBNET A new network with `weir.span=mesh` has a subnet outside the range that `weir mesh init` has set.
 * If you gave `--subnet`, leave it out, or choose a subnet inside that range. If you did not, another network was
 * created at the same moment, and weir could not tell which of Docker's requests for a subnet was for the mesh network.
 * Repeat the command.
 */
export function requireMeshSubnets(
  { pools, isMesh }: { pools: readonly string[]; isMesh: boolean },
  { ranges, isAutomatic }: MeshSubnetSources,
): void {
  if (isMesh && ranges.length === 0)
    throw new UserError('MESH_REQUIRED', 'weir.span=mesh: this cluster has no range for mesh networks', {
      hint: 'run `weir mesh init NAME --cidr RANGE` first',
    });
  for (const subnet of pools.map(parseCidr)) {
    const range = ranges.map(parseCidr).find(({ family }) => family === subnet.family);
    if (range === undefined) continue;
    if (isMesh && !cidrContains(range, subnet))
      throw new UserError(
        'MESH_SUBNET',
        `weir.span=mesh: subnet ${subnet.text} is not inside the mesh range ${range.text}`,
        {
          hint: isAutomatic(subnet.text)
            ? 'repeat the command, or give a free --subnet inside that range'
            : 'leave out --subnet, or choose one inside that range',
        },
      );
    if (!isMesh && cidrsOverlap(range, subnet) && !isAutomatic(subnet.text))
      throw new UserError(
        'POOL_OVERLAP',
        `${subnet.text} overlaps ${range.text}, the range of mesh networks`,
        {
          hint: 'choose another --subnet, or add -o weir.span=mesh',
        },
      );
  }
}
