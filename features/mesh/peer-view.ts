/** What this host knows of other clusters, for the parts that use their containers or report on them. */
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
  /** The container is gone if the probes show another boot of its host. */
  boot?: number;
  /** How it declares services: a `SharedBackend`, if that cluster is honest. */
  backend?: unknown;
}

export interface PeerView {
  /** The containers that the datapath has, by address. */
  readonly containers: ReadonlyMap<string, PeerContainer>;
  /** Called with the addresses that were added, changed or removed. Removed ones stay in the datapath until it resolves. */
  readonly onChange: Listeners<[addresses: readonly string[]], void | Promise<void>>;
  /** Called when `isLost` or `isStopped` may have changed. */
  readonly onHealth: Listeners;
  /** Whether its host does not answer, or has rebooted. */
  isLost(container: PeerContainer): boolean;
  /** Whether its host has had no agent for so long that the state of a backend is too old. */
  isStopped(container: PeerContainer): boolean;
}

export interface PeerFault {
  /** Missing if it is a fault of the whole connection. */
  host?: string;
  port?: { number: number; protocol: 'TCP' | 'UDP' };
  /** Names cluster, host and port, and says what to do. */
  message: string;
}

/** Another cluster, as this host sees it. */
export interface PeerState {
  name: string;
  cidr: string;
  state: 'connected' | 'partial' | 'unreachable';
  hosts: { name: string; address: string; isReachable: boolean; latencyMs?: number }[];
  /** Number of its containers on mesh networks. */
  containers: number;
  faults: PeerFault[];
}
