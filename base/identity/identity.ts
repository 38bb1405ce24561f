/**
 * weir's rules select containers by labels, but its BPF programs compare only numbers. So each distinct set of labels
 * gets a number, its identity. This file defines the ranges of these numbers, which show what kind of peer one stands
 * for: a reserved peer such as the host, containers, an address range (CIDR), or containers of another cluster in a
 * mesh.
 */

/** A security identity: a label set and its number. `labels` is canonical; do not modify it. */
export interface Identity {
  id: number;
  labels: string[];
}

/** Lowest number for containers. Lower numbers are reserved. */
export const FIRST_ENDPOINT_IDENTITY = 256;
/** Highest number for the containers of a single host. In a cluster, the numbers have 24 bits. */
export const LAST_ENDPOINT_IDENTITY = 65_535;
/** Lowest number for CIDRs. Bit 24 marks identities that are valid on this host only. */
export const FIRST_CIDR_IDENTITY = 0x100_0001;
/** The upper half of the numbers for CIDRs stands for addresses in DNS answers. */
export const FIRST_NAMED_IDENTITY = 0x180_0000;
export const NAMED_IDENTITIES = 0x80_0000;

/** The highest index of another cluster in a mesh. Indexes start at 1, and are stored from bit 25 of an identity upwards. */
export const LAST_MESH_INDEX = 126;
/** 2^25. The identity of a container in another cluster is its cluster's index times this, plus its number there. */
const MESH_STEP = 0x200_0000;

export function isReserved(id: number): boolean {
  return id < FIRST_ENDPOINT_IDENTITY;
}

/** Whether the number is the identity of a CIDR. */
export function isCidrIdentity(id: number): boolean {
  return id >= FIRST_CIDR_IDENTITY && id < 0x200_0000;
}

/** Whether the number is the identity of addresses in DNS answers. Those count as CIDRs too. */
export function isNamedIdentity(id: number): boolean {
  return id >= FIRST_NAMED_IDENTITY && isCidrIdentity(id);
}

/** Whether the number is the identity of containers, of this cluster or of another one. */
export function isEndpointIdentity(id: number): boolean {
  const number = id % MESH_STEP;
  return number >= FIRST_ENDPOINT_IDENTITY && number < 0x100_0000 && id < (LAST_MESH_INDEX + 1) * MESH_STEP;
}

/** Returns the identity of containers in the cluster with this index. `number` has 24 bits. */
export function meshIdentity(index: number, number: number): number {
  return index * MESH_STEP + number;
}

/** Whether the number is the identity of containers in another cluster. */
export function isMeshIdentity(id: number): boolean {
  return id >= MESH_STEP && isEndpointIdentity(id);
}
