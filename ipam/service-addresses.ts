/**
 * This file allocates the virtual IP of a service like a container's, so that no container gets the same one. Each
 * allocated address has an "owner", normally a container. Here the owner's ID is "service:" and the service's name, by
 * which the service finds its address again.
 */
import { cidrContains, UserError } from '../base/core/index.ts';
import type { AddressBook } from './address-book.ts';
import type { Allocator } from './allocator.ts';
import type { PoolRegistry } from './pool-registry.ts';

/** Prefix of the owner's id for addresses of services. */
const SERVICE = 'service:';

export function isOfService(book: AddressBook, address: string): boolean {
  return book.ownerOf(address)?.id.startsWith(SERVICE) === true;
}

/**
 * Returns the address that a service has in a subnet, or allocates one.
 * @error SERVICE_ADDRESS A [service](services.md) gets its virtual IP from its network's subnet, and that needs weir's
 * IPAM driver. Create the network with `--ipam-driver weir`, or in Compose with `ipam: { driver: weir }`.
 */
export async function reserveForService(
  { book, pools, allocator }: { book: AddressBook; pools: PoolRegistry; allocator: Allocator },
  subnet: string,
  service: string,
): Promise<string> {
  const pool = pools.all().find((item) => item.addressSpace === 'local' && item.cidr.text === subnet);
  if (pool === undefined)
    throw new UserError('SERVICE_ADDRESS', `cannot allocate an address of ${subnet} for a service`, {
      hint: 'create the network with --ipam-driver weir',
    });
  const owner = { id: SERVICE + service, name: `service ${service.split('/').at(-1)}` };
  const held = [...book.held()].find(({ address }) => book.ownerOf(address)?.id === owner.id);
  const isOfPool = (address: string): boolean =>
    pools.subnetsOf(pool).some((cidr) => cidrContains(cidr, address));
  if (held !== undefined && isOfPool(held.address)) return held.address;
  return allocator.forService(pool, owner);
}
