/**
 * Builds the errors that a user sees when a container cannot get an address: its pool is full or unknown. If several
 * hosts use the subnet, each has its own slices, so the message for a full pool also names the hosts that have the
 * other slices.
 */
import { UserError } from '../base/core/index.ts';
import type { AddressBlock } from './address-block.ts';
import { numberRange } from './address-number.ts';
import type { SubnetSlices } from './contract.ts';
import type { Pool } from './pool-id.ts';

/** Maximum number of hosts in a message. */
const MAX_OWNERS = 8;

/**
 * @error POOL_EXHAUSTED All addresses of the network or its `--ip-range` are in use. A network with a `--subnet` does
 * not grow: put further containers on a second network. One without grows until `cluster-cidr` is full: enlarge that
 * setting on all hosts, which keeps containers running. On a cluster-wide network, stopped containers also keep their
 * addresses, and so does a host that has failed or was switched off for good. Remove such containers, and run `weir
 * cluster evict` for such a host.
 */
export async function exhausted(
  { cidr, range }: Pool,
  block: AddressBlock,
  slices: SubnetSlices,
): Promise<UserError> {
  const hasIpRange = range !== undefined && range.text !== cidr.text;
  const name = hasIpRange ? `IP range ${range.text} of pool ${cidr.text}` : `pool ${cidr.text}`;
  const { capacity } = block.count(numberRange(range ?? cidr));
  const owners =
    slices.of(cidr.text) === undefined ? [] : await slices.otherOwners(cidr.text).catch(() => []);
  const names = owners.length > MAX_OWNERS ? [...owners.slice(0, MAX_OWNERS), '…'] : owners;
  const others = owners.length === 0 ? '' : ` or belong to other hosts: ${names.join(', ')}`;
  const eviction = owners.length === 0 ? '' : ', run `weir cluster evict` for a host that is gone for good';
  return new UserError(
    'POOL_EXHAUSTED',
    `${name} is full: all of its ${capacity} addresses are in use${others}`,
    {
      hint: `remove containers that have stopped${eviction}, or use a second network with a larger ${hasIpRange ? '--ip-range' : '--subnet'}`,
      retryable: true,
    },
  );
}

/**
 * @error POOL_UNKNOWN Docker has asked for an address of a network whose subnet the agent has no record of. This
 * happens, for example, if weir's state folder was lost. Remove the network and create it again.
 */
export function unknownPool(poolId: string): UserError {
  return new UserError('POOL_UNKNOWN', `pool ${JSON.stringify(poolId.slice(0, 100))} is unknown`, {
    hint: 'remove the network and create it again',
  });
}
