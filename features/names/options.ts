/**
 * The interfaces through which weir's DNS servers for containers (this folder) use the rest of the agent. Besides
 * containers and networks, they need to know what Docker's own DNS server would do with a query, because they answer in
 * its place.
 */
import type { Listeners, Supervisor } from '../../base/core/index.ts';
import type { Attached, SiblingNames } from '../../driver/index.ts';
import type { Datapath, NameMap } from '../../network/datapath/index.ts';
import type { Endpoints, Networks, Runtime } from '../../network/endpoint/index.ts';

/** What is known about the DNS server that the container runtime (Docker) runs inside each container. */
export interface Resolvers {
  dnsServers: {
    /**
     * Returns the upstream servers to which the runtime forwards a container's queries from the host's network
     * namespace; undefined while the container starts. `sandbox` is the container's network namespace.
     */
    hostServersOf(sandbox: string, containerId: string): readonly string[] | undefined;
    /** Whether the runtime queries one of these servers from the container's network namespace all the same. */
    isQueriedInside(sandbox: string, server: string): boolean;
    /** Whether a container has started without any upstream server. */
    hasNone(containerId: string): boolean;
    /**
     * A container keeps the DNS server that the host had when the container started. Returns the host's current server
     * if the host has replaced `server` since then.
     */
    movedServer(containerId: string, server: string): string | undefined;
  };
  /** Whether the runtime's own server resolves a name for a container. */
  resolves(containerId: string, name: string): boolean;
  /** Returns all names for which `resolves` holds, and those that it will know through the endpoints in `attached`. */
  siblingsOf(containerId: string, attached: Attached): SiblingNames;
  /** Makes the next of these calls read the runtime's files, and not a cache. */
  expireNames(): void;
  /** Called when these may have changed. */
  onChange: Listeners;
  /** Whether `resolves` knows every name that the runtime's server resolves for a container. */
  knowsAllNames(containerId: string): boolean;
  /** Whether the runtime's server resolves a name to a container that does not have this name on `network`. */
  resolvesOutside(containerId: string, name: string, network: string): boolean;
}

export interface NamesOptions {
  datapath: Datapath;
  endpoints: Pick<Endpoints, 'isMixed' | 'keysIn' | 'sandboxOf'>;
  /** What Docker's files on disk say about the DNS of its containers. */
  files: Resolvers;
  /** The names of services and containers that weir answers itself. */
  nameMap: NameMap;
  networks: Pick<Networks, 'find' | 'list' | 'onChange'>;
  runtime: Runtime;
  supervisor: Supervisor;
}
