/** The record of a container in the shared store. */
import type { BackendState, Declaration } from '../../../network/service/index.ts';

/** How a container declares services. */
export interface SharedBackend extends Declaration {
  containerId: string;
  /** Docker's id of its endpoint on the network. */
  endpoint?: string;
  state: BackendState;
  /** Only on mesh networks: the ports of `weir service create` that select it, in the format of `ports`. */
  defined?: string;
  /** Whether its host accepts clients of the published ports of other hosts. */
  acceptsRelay?: true;
  /** Whether its host accepts clients of floating addresses. */
  knowsFloating?: true;
}

/** A container's address, as other hosts need to know it. */
export interface SharedContainer {
  name: string;
  /** Further DNS names on this network. */
  aliases?: readonly string[];
  /** Name of the network that has the address. */
  network: string;
  /** Only if that is a mesh network: the names of all its mesh networks. */
  mesh?: readonly string[];
  identity: number;
  /** Labels of the identity. */
  labels: readonly string[];
  /** Address of the container's host. */
  host: string;
  /** The container is gone if the probes show another boot of its host. Missing for hosts of earlier versions. */
  boot?: number;
  /** Undefined if it declares no service. */
  backend?: SharedBackend;
}
