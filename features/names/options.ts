/** What the DNS servers of this folder need from the rest of the agent. */
import type { Supervisor } from '../../base/core/index.ts';
import type { Datapath, NameMap } from '../../network/datapath/index.ts';
import type { Endpoints, Networks, Runtime } from '../../network/endpoint/index.ts';

/** The DNS server that the container runtime has in each container. */
export interface Resolvers {
  dnsServers: {
    /**
     * Returns the servers that the runtime queries from the host for a container, whose network namespace is `sandbox`;
     * undefined while it starts.
     */
    hostServersOf(sandbox: string, containerId: string): readonly string[] | undefined;
    /** Whether a container has started without any server. */
    hasNone(containerId: string): boolean;
    /** Returns the host's current DNS server, if it has replaced the one that a container got from the host earlier. */
    movedServer(containerId: string, server: string): string | undefined;
  };
  /** Whether the runtime's own server resolves a name for a container. */
  resolves(containerId: string, name: string): boolean;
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
  nameMap: NameMap;
  networks: Pick<Networks, 'find' | 'list' | 'onChange'>;
  runtime: Runtime;
  supervisor: Supervisor;
}
