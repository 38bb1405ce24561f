/**
 * weir allows and forwards the DNS queries of containers that have egress rules. For that, it must know the upstream
 * servers to which Docker's built-in resolver sends a container's queries. This file finds them in Docker's files. They
 * come from `docker run --dns`, or else from dockerd's settings or the host's resolv.conf. Docker stores them when a
 * container starts, and the container keeps them even if the host's servers change.
 */
import { statSync } from 'node:fs';
import { basename, join } from 'node:path';
import {
  BEHIND_STUB,
  behindStub,
  isLoopbackServer,
  nameserversIn,
  PUBLIC_SERVERS,
  readHostFile,
  readResolverFile,
  RESOLV_CONF,
  searchDomainsIn,
} from '../../base/core/index.ts';
import { readDnsServers } from './container-file.ts';
import type { DockerFolderSource } from './docker-folder.ts';
import { databaseTime, readSandboxServers, type SandboxServers } from './sandbox-record.ts';

/** The time within which two changes of a file can have the same timestamp. */
const SAME_TIME_MS = 100;
const DOCKER_FILE = '/etc/docker/daemon.json';
/** Docker's comment in the resolv.conf of a container. */
const NO_SERVERS = /^# NO EXTERNAL NAMESERVERS DEFINED$/m;

export class DnsServers {
  readonly #folder: DockerFolderSource;
  #changedAt = 0;
  #stored = new Map<string, SandboxServers>();

  constructor(folder: DockerFolderSource) {
    this.#folder = folder;
  }

  /**
   * Returns the servers of a container: its own (`docker run --dns`), or else the default servers, both as Docker
   * stored them at its start and as they are now. The current ones are added because Docker 20.10 does not store IPv6
   * servers.
   */
  of(containerId: string): string[] {
    const folder = this.#folder();
    const ofDnsFlag = folder === undefined ? [] : readDnsServers(folder.path, containerId);
    if (ofDnsFlag.length > 0) return ofDnsFlag;
    const stored = [...this.#read().values()].filter((each) => each.containerId === containerId);
    // `mounts` is /proc/PID/mounts of dockerd, so its command line is in the same folder.
    const defaults = defaultDnsServers(folder?.mounts.replace(/mounts$/, 'cmdline'));
    return [
      ...stored.flatMap(({ servers }) => servers),
      ...defaults,
      ...(defaults.every(isLoopbackServer) ? PUBLIC_SERVERS : []),
    ];
  }

  /**
   * Docker forwards a container's queries either from the host's network namespace or from the container's. In the
   * first case this returns the servers, and in the second an empty list. It returns undefined while Docker has stored
   * no server, for example while the container starts.
   *
   * `sandbox` is the path of the container's network namespace. `containerId` is empty if it is not known yet.
   */
  hostServersOf(sandbox: string, containerId: string): readonly string[] | undefined {
    const stored = this.#read().get(basename(sandbox));
    const folder = this.#folder()?.path;
    if (stored === undefined) return undefined;
    const ofDnsFlag = folder === undefined ? [] : readDnsServers(folder, containerId || stored.containerId);
    return stored.isHost && ofDnsFlag.length === 0 ? stored.servers : [];
  }

  /** Whether Docker queries a server from the container, as 20.10 does for those beside a loopback server of the host. */
  isQueriedInside(sandbox: string, server: string): boolean {
    return this.#read().get(basename(sandbox))?.isRestInside === true && !isLoopbackServer(server);
  }

  /**
   * Returns the host's current DNS server that replaces one which the container inherited at its start, as on a laptop
   * that has joined another network. Returns undefined if the old server is still valid.
   */
  movedServer(containerId: string, server: string): string | undefined {
    const folder = this.#folder();
    if (folder === undefined) return undefined;
    // Docker writes the container's resolv.conf at its start. Only a later change of the host's files can move a
    // server.
    const startedAt = changeTime(join(folder.path, 'containers', containerId, 'resolv.conf'));
    if (startedAt === 0 || Math.max(changeTime(RESOLV_CONF), changeTime(BEHIND_STUB)) <= startedAt)
      return undefined;
    const present = defaultDnsServers(folder.mounts.replace(/mounts$/, 'cmdline'));
    const isUsed = [...present, ...nameserversIn(readHostFile(RESOLV_CONF))].includes(server);
    if (isUsed || present.length === 0 || readDnsServers(folder.path, containerId).length > 0)
      return undefined;
    const stored = [...this.#read().values()].find((each) => each.containerId === containerId)?.servers ?? [];
    // The first old server maps to the first current one, the second to the second, and so on.
    return stored.includes(server) ? present[stored.indexOf(server) % present.length] : undefined;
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

  /** Returns the DNS servers by namespace name. Parses Docker's database only if it has changed. */
  #read(): Map<string, SandboxServers> {
    const folder = this.#folder()?.path;
    try {
      const changedAt = folder === undefined ? this.#changedAt : databaseTime(folder);
      if (folder === undefined || changedAt === this.#changedAt) return this.#stored;
      this.#stored = readSandboxServers(folder);
      // A very recent timestamp is not kept, because another write could get the same one. The next call then reads
      // again.
      this.#changedAt = Date.now() - changedAt > SAME_TIME_MS ? changedAt : 0;
    } catch {
      // `DockerFiles.verify` reports unreadable files
    }
    return this.#stored;
  }
}

function changeTime(path: string): number {
  try {
    return statSync(path).ctimeMs;
  } catch {
    return 0;
  }
}

// The functions below find the default DNS servers of containers: the host's, unless dockerd is configured with others.

/** Returns the servers under `dns` in the text of dockerd's daemon.json. */
function configuredServers(text: string): string[] {
  try {
    const { dns = [] } = JSON.parse(text.trim()) as { dns?: string[] };
    return dns;
  } catch {
    return [];
  }
}

/** Returns the values of dockerd's flag `--dns`. */
function serversInFlags(commandLine: string): string[] {
  return [...commandLine.matchAll(/\0--dns[=\0]([^\0]+)/g)].map(([, server = '']) => server);
}

/** Returns the DNS servers that containers use by default. `flags` is the file with dockerd's command line. */
export function defaultDnsServers(flags?: string, read: (path: string) => string = readHostFile): string[] {
  const commandLine = flags === undefined ? '' : read(flags);
  const file = /\0--config-file[=\0]([^\0]+)/.exec(commandLine)?.[1] ?? DOCKER_FILE;
  let servers = serversInFlags(commandLine);
  if (servers.length === 0) servers = configuredServers(read(file));
  if (servers.length === 0) servers = nameserversIn(read(RESOLV_CONF));
  return behindStub(servers, read);
}

/** Whether Docker has noted in the resolv.conf of a container that it has no server to forward queries to. */
export function hasNoServers(path: string): boolean {
  return NO_SERVERS.test(readResolverFile(path));
}

/** Returns the search domains in a resolv.conf, in lower case and without a dot at the end. */
export function readSearchDomains(path: string): string[] {
  return searchDomainsIn(readResolverFile(path));
}
