/**
 * weir enforces rules by identities. Containers get theirs allocated from their labels. This file lists the fixed
 * numbers for the other peers that rules can name, such as `host` (this host), `remote-node` (another host of the
 * cluster) and `world` (addresses outside the cluster).
 */
import type { Identity } from './identity.ts';

/** Identities with a fixed number on every host, as in Cilium. 0 means unknown. */
export const RESERVED = {
  host: 1,
  world: 2,
  unmanaged: 3,
  health: 4,
  /** An endpoint whose labels are not known yet. */
  init: 5,
  'remote-node': 6,
  'kube-apiserver': 7,
  ingress: 8,
  'world-ipv4': 9,
  'world-ipv6': 10,
} as const;

export type ReservedName = keyof typeof RESERVED;

/** Returns the reserved identities, sorted by number. Each has one label, `reserved:<name>`. */
export function reservedIdentities(): Identity[] {
  return Object.entries(RESERVED).map(([name, id]) => ({ id, labels: [`reserved:${name}`] }));
}
