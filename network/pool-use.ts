/**
 * Finds out whether the subnet (in Docker's terms, the pool) that Docker requests for a new network is for a mesh
 * network. That is a network with `weir.span=mesh`, which other clusters can reach, so it must get its subnet from a
 * special range. The address allocator has to choose the range, but Docker's request has no network options.
 *
 * Since version 28, Docker announces the network's options beforehand (`expected`). With earlier versions, this file
 * looks for a running `docker network create` command and reads its arguments.
 */
import type { ExpectedNetworks } from './endpoint/index.ts';
import type { PoolUse } from '../ipam/index.ts';

function poolUses(args: readonly string[]): PoolUse[] {
  const isCreating = args.some((word, index) => word === 'network' && args[index + 1] === 'create');
  if (!isCreating) return [];
  if (args.some((word) => word.startsWith('--config-from'))) return ['unknown'];
  return [args.some((word) => word.endsWith('weir.span=mesh')) ? 'mesh' : 'other'];
}

/**
 * Returns the kind of network that a pool is for. `clients` returns the arguments of each `docker` process. The result
 * is only a hint: the driver checks the network later.
 */
export function poolUse(expected: Pick<ExpectedNetworks, 'isMesh'>, clients: () => string[][]): PoolUse {
  const { isMesh } = expected;
  if (isMesh !== undefined) return isMesh ? 'mesh' : 'other';
  const [use = 'unknown', conflictingUse] = new Set(clients().flatMap(poolUses));
  return conflictingUse === undefined ? use : 'unknown';
}
