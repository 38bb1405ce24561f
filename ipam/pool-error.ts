/** Errors of requests to a pool. */
import { UserError } from '../base/core/index.ts';
import type { AddressBlock } from './address-block.ts';
import { numberRange } from './address-number.ts';
import type { SubnetSlices } from './contract.ts';
import type { Pool } from './pool-id.ts';

/** Maximum number of hosts in a message. */
const MAX_OWNERS = 8;

/**
 * @error POOL_EXHAUSTED All addresses of the network or its `--ip-range` are in use. On a cluster-wide network, stopped
 * containers and lost hosts hold addresses too: remove or evict them.
 */
export async function exhausted(
  { cidr, range }: Pool,
  block: AddressBlock,
  slices: SubnetSlices,
): Promise<UserError> {
  const isPart = range !== undefined && range.text !== cidr.text;
  const name = isPart ? `IP range ${range.text} of pool ${cidr.text}` : `pool ${cidr.text}`;
  const { capacity } = block.count(numberRange(range ?? cidr));
  const owners =
    slices.of(cidr.text) === undefined ? [] : await slices.otherOwners(cidr.text).catch(() => []);
  const names = owners.length > MAX_OWNERS ? [...owners.slice(0, MAX_OWNERS), '…'] : owners;
  const others = owners.length === 0 ? '' : ` or belong to other hosts: ${names.join(', ')}`;
  const eviction = owners.length === 0 ? '' : ' there, run `weir cluster evict` for a host that has left';
  return new UserError(
    'POOL_EXHAUSTED',
    `${name} is full: all of its ${capacity} addresses are in use${others}`,
    {
      hint: `remove containers${eviction}, or create the network again with a larger ${isPart ? '--ip-range' : '--subnet'}`,
      retryable: true,
    },
  );
}

/**
 * @error POOL_UNKNOWN The agent does not know the network's addresses, as after a lost state folder. Create the network
 * again.
 */
export function unknownPool(poolId: string): UserError {
  return new UserError('POOL_UNKNOWN', `pool ${JSON.stringify(poolId.slice(0, 100))} is unknown`, {
    hint: 'remove the network and create it again',
  });
}
