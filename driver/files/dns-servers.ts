/** Finds the DNS servers of containers. Docker stores them when a container starts, and the container keeps them. */
import { basename, join } from 'node:path';
import { isLoopbackServer, PUBLIC_SERVERS } from '../../base/core/index.ts';
import { readDnsServers } from './container-file.ts';
import type { DockerFolderSource } from './docker-folder.ts';
import { defaultDnsServers, hasNoServers, readSearchDomains } from './resolv-conf.ts';
import { databaseTime, readSandboxServers, type SandboxServers } from './sandbox-record.ts';

/** Changes that follow each other closely can have the same time. */
const SAME_TIME_MS = 100;

export class DnsServers {
  readonly #folder: DockerFolderSource;
  #changedAt = 0;
  #stored = new Map<string, SandboxServers>();

  constructor(folder: DockerFolderSource) {
    this.#folder = folder;
  }

  /**
   * Returns the servers of a container: its own (`docker run --dns`), or those that containers used by default when it
   * started, and now. Docker 20.10 does not store IPv6 servers.
   */
  of(containerId: string): string[] {
    const folder = this.#folder();
    const own = folder === undefined ? [] : readDnsServers(folder.path, containerId);
    if (own.length > 0) return own;
    const stored = [...this.#read().values()].filter((each) => each.containerId === containerId);
    const defaults = defaultDnsServers(folder?.mounts.replace(/mountinfo$/, 'cmdline'));
    return [
      ...stored.flatMap(({ servers }) => servers),
      ...defaults,
      ...(defaults.every(isLoopbackServer) ? PUBLIC_SERVERS : []),
    ];
  }

  /**
   * Returns the servers to which Docker forwards a container's queries from the host's network namespace: none if it
   * forwards them from that of the container, and undefined while Docker has stored no server, as while the container
   * starts. `sandbox` is the path of its network namespace, and `containerId` is empty if it is not known yet.
   */
  hostServersOf(sandbox: string, containerId: string): readonly string[] | undefined {
    const stored = this.#read().get(basename(sandbox));
    const folder = this.#folder()?.path;
    if (stored === undefined) return undefined;
    const own = folder === undefined ? [] : readDnsServers(folder, containerId || stored.containerId);
    return stored.isHost && own.length === 0 ? stored.servers : [];
  }

  /** Whether Docker has started a container without any server, as Docker 29 does if the host has none. */
  hasNone(containerId: string): boolean {
    const folder = this.#folder()?.path;
    return folder !== undefined && hasNoServers(join(folder, 'containers', containerId, 'resolv.conf'));
  }

  searchDomainsOf(containerId: string): string[] {
    const folder = this.#folder()?.path;
    return folder === undefined
      ? []
      : readSearchDomains(join(folder, 'containers', containerId, 'resolv.conf'));
  }

  /** Parses the database only after changes. */
  #read(): Map<string, SandboxServers> {
    const folder = this.#folder()?.path;
    try {
      const changedAt = folder === undefined ? this.#changedAt : databaseTime(folder);
      if (folder === undefined || changedAt === this.#changedAt) return this.#stored;
      this.#stored = readSandboxServers(folder);
      this.#changedAt = Date.now() - changedAt > SAME_TIME_MS ? changedAt : 0;
    } catch {
      // `verify` reports it
    }
    return this.#stored;
  }
}
