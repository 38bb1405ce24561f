/**
 * The key prefixes under which weir's IP address management (IPAM) saves its allocations in the host's store, so that
 * they survive a restart of the agent.
 */

/** One record for each pool, by pool ID. */
export const POOLS = 'ipam/pools/';
/** One record for each address that is or was in use, with its pool or its last container. */
export const ADDRESSES = 'ipam/addresses/';
