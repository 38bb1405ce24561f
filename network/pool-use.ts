/**
 * Finds out for which kind of network Docker requests a pool. Since version 28 it announces the options before. With earlier
 * versions, they are only in the arguments of the client that waits for the network.
 */
import type { ExpectedNetworks } from './endpoint/index.ts';
import type { PoolUse } from '../ipam/index.ts';

function poolUses(args: readonly string[]): PoolUse[] {
  const isCreating = args.some((word, index) => word === 'network' && args[index + 1] === 'create');
  if (!isCreating) return [];
  if (args.some((word) => word.startsWith('--config-from'))) return ['unknown'];
  return [args.some((word) => word.endsWith('weir.span=mesh')) ? 'mesh' : 'other'];
}

/** `clients` returns the arguments of each `docker` process. The result is a hint: the driver checks the network later. */
export function poolUse(expected: Pick<ExpectedNetworks, 'isMesh'>, clients: () => string[][]): PoolUse {
  const { isMesh } = expected;
  if (isMesh !== undefined) return isMesh ? 'mesh' : 'other';
  const [use = 'unknown', other] = new Set(clients().flatMap(poolUses));
  return other === undefined ? use : 'unknown';
}
