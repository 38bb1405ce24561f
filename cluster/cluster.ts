/** The cluster as one of its hosts has it. */
import type { EtcdOptions, Store } from '../base/kvstore/index.ts';
import type { Confirmations } from './nodes/confirmations.ts';
import type { Nodes } from './nodes/nodes.ts';
import type { Claims } from './claims/claims.ts';
import type { IdentityBlocks } from './claims/identity-blocks.ts';
import type { Slices } from './claims/slices.ts';

export interface Cluster {
  /** Unique id of this host. */
  id: string;
  /** Name of this host in the cluster. It can differ from the configured one. */
  node: string;
  access: Access;
  name: string;
  /** URLs of the members of etcd. */
  urls: string[];
  store: Store;
  nodes: Nodes;
  /** Which changes are in force on which host. */
  confirmations: Confirmations;
  /** All claims of this host. */
  claims: Claims;
  /** Identity numbers of this host. */
  blocks: IdentityBlocks;
  /** Its parts of the subnets that several hosts use. */
  slices: Slices;
}

export type Certificates = NonNullable<EtcdOptions['certificates']>;

/** How this host reaches the shared store. */
export interface Access {
  urls: string[];
  /** URL of this host's own member. */
  nearest?: string;
  cluster: string;
  certificates?: Certificates;
  serverName?: string;
}
