/**
 * A container should get its previous address back, and not the address of another container that is only stopped. For
 * that, weir's address management (IPAM) needs facts that Docker's request for an address lacks: before version 29, it
 * does not even name the container. These types describe the facts, which are called "claims". The code that knows the
 * container runtime provides them (driver/files/address-claimants.ts).
 */

export interface AddressOwner {
  id: string;
  name: string;
}

export interface AddressClaims {
  /** The container that needs the address; undefined if it cannot be determined. */
  claimant?: AddressOwner;
  /** IDs of all containers, running or not, except those that are being replaced. */
  existing: ReadonlySet<string>;
  /** Addresses that containers are configured with (--ip), running or not. */
  configured: ReadonlySet<string>;
}

/**
 * Returns the claims when Docker requests an address from this subnet for a container. Undefined if Docker's state is
 * unknown. Docker 29 and later send the container's name.
 */
export type ClaimsSource = (subnet: string, containerName?: string) => Promise<AddressClaims | undefined>;
