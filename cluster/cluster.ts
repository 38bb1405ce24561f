/**
 * The types through which the rest of the agent uses its cluster. open-cluster.ts creates the `Cluster` when the agent
 * starts.
 *
 * A "claim" is a key in etcd that reserves something for one host, so that no other host uses it: identity numbers or a
 * slice.
 */
import type { EtcdOptions, Store } from '../base/kvstore/index.ts';
import type { Confirmations } from './nodes/confirmations.ts';
import type { Nodes } from './nodes/nodes.ts';
import type { Claims } from './claims/claims.ts';
import type { IdentityBlocks } from './claims/identity-blocks.ts';
import type { Slices } from './claims/slices.ts';
import type { SubnetClaims } from './claims/subnets.ts';

export interface Cluster {
  /** Unique id of this host. */
  id: string;
  /** Name of this host in the cluster. It can differ from the configured one. */
  node: string;
  access: Access;
  /** Name of the cluster. */
  name: string;
  /** URLs of the members of etcd. This is the array of `access`, and it changes in place. */
  urls: string[];
  /** The shared store, in etcd. */
  store: Store;
  /** The folder for the journals of other hosts' records (record-journal.ts). */
  journals: string;
  /** The hosts whose agents run. */
  nodes: Nodes;
  /** Shows how far each host has applied the policy and the containers of other hosts. */
  confirmations: Confirmations;
  /** All claims of this host. */
  claims: Claims;
  /** Identity numbers of this host. */
  blocks: IdentityBlocks;
  /** This host's slices of the subnets that several hosts use. */
  slices: Slices;
  /** The subnets that this host has chosen for networks. */
  subnets: SubnetClaims;
}

export type Certificates = NonNullable<EtcdOptions['certificates']>;

/** How this host reaches the shared store. */
export interface Access {
  urls: string[];
  /** The URL that an etcd member on this host has. The client prefers it while there is one. */
  nearest?: string;
  /** Name of the cluster, which is part of the prefix of all its keys. */
  cluster: string;
  certificates?: Certificates;
  /** The name that etcd's certificates must have, if it is not the host of the URL. */
  serverName?: string;
}
