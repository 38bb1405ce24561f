/**
 * The record of a container in the shared store. A host writes one as JSON for each address of its containers on
 * cluster-wide networks, under "containers/NODE/ADDRESS". Other hosts read it to forward packets, apply policy, resolve
 * names and balance services.
 */
import type { BackendState, Declaration } from '../../../network/service/index.ts';

/** How a container declares services. */
export interface SharedBackend extends Declaration {
  containerId: string;
  /** Docker's id of its endpoint on the network. */
  endpoint?: string;
  state: BackendState;
  /**
   * The ports of `weir service create` that select this container, in the format of `ports`. They are set only on mesh
   * networks.
   */
  defined?: string;
  /** Only weir 0.5.0 reads these two. Without them, it forwards no outside clients to this container. */
  acceptsRelay?: true;
  knowsFloating?: true;
}

/** A container's address, as other hosts need to know it. */
export interface SharedContainer {
  name: string;
  /** The short ID, which is a DNS name and the default host name. */
  id?: string;
  /** Further DNS names on this network. */
  aliases?: readonly string[];
  /** Name of the network that has the address. */
  network: string;
  /** The names of all mesh networks of the container. They are set only if `network` is a mesh network. */
  mesh?: readonly string[];
  /** The networks in `labels` that are Docker's own bridges on the container's host. */
  bridges?: readonly string[];
  identity: number;
  /** Labels of the identity. */
  labels: readonly string[];
  /** Address of the container's host. */
  host: string;
  /**
   * A number that changes when the container's host reboots. If probes report another number, the container is gone.
   */
  boot?: number;
  /** The services that the container declares, if any. */
  backend?: SharedBackend;
}
