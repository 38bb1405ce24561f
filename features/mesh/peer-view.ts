/**
 * The types through which DNS names, services and `weir mesh status` see the other clusters of a mesh: their
 * containers, and the state and faults of the connection with each. A "peer" is a connected cluster. mesh.ts and
 * state.ts fill them.
 */
import type { Listeners } from '../../base/core/index.ts';

/** An address of a container in another cluster. All fields are checked, except the content of `backend`. */
export interface PeerContainer {
  cluster: string;
  /** Name of its host in that cluster. */
  node: string;
  name: string;
  /** Further DNS names on this network; undefined while they are not known. */
  aliases?: readonly string[];
  /** Name of the network that has the address. */
  network: string;
  /** Labels of its identity here, with `weir:cluster`. */
  labels: readonly string[];
  /**
   * A number that changes when the container's host reboots. If probes report another number, the container is gone.
   */
  boot?: number;
  /** The services that it declares. This should be a `SharedBackend`, but is not checked yet: see `readDeclaration`. */
  backend?: unknown;
}

export interface PeerView {
  /** The containers that the datapath has, by address. */
  readonly containers: ReadonlyMap<string, PeerContainer>;
  /** Called with the addresses that were added, changed or removed. Removed ones stay in the datapath until it resolves. */
  readonly onChange: Listeners<[addresses: readonly string[]], void | Promise<void>>;
  /** Called when `isLost` or `isStopped` may have changed. */
  readonly onHealth: Listeners;
  /** Whether the container's host does not answer, or has rebooted since it published the container. */
  isLost(container: PeerContainer): boolean;
  /** Whether the agent on the container's host has been stopped for so long that the container's health is outdated. */
  isStopped(container: PeerContainer): boolean;
}

export interface PeerFault {
  /** The remote host that has the fault. It is missing for a fault of the whole connection. */
  host?: string;
  port?: { number: number; protocol: 'TCP' | 'UDP' };
  /** A message that names cluster, host and port, and the remedy. */
  message: string;
}

/** Another cluster, as this host sees it. */
export interface PeerState {
  name: string;
  /** The IPv4 range of its mesh networks. */
  cidr: string;
  /** `connected` if all its hosts answer and there is no fault, `unreachable` if none answers, and otherwise `partial`. */
  state: 'connected' | 'partial' | 'unreachable';
  hosts: { name: string; address: string; isReachable: boolean; latencyMs?: number }[];
  /** Number of its containers on mesh networks. */
  containers: number;
  faults: PeerFault[];
}
