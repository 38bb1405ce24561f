/**
 * Chooses the DNS servers and search domains that weir's network plugin returns to a runtime such as containerd or
 * Podman, for a container's resolv.conf. Unlike Docker, these runtimes give containers no DNS server of their own. weir
 * intercepts the queries for names of containers and services, whichever server they are sent to. So a container can
 * normally keep the host's servers, and needs the network's gateway as its server only if it cannot reach them.
 */
import { isIP } from 'node:net';
import {
  behindStub,
  isLoopbackServer,
  nameserversIn,
  PUBLIC_SERVERS,
  readHostFile,
  RESOLV_CONF,
  searchDomainsIn,
} from '../../../base/core/index.ts';
import type { Network } from '../../../network/endpoint/index.ts';
import type { DnsSettings } from './contract.ts';

/** weir's own DNS domain. No query for a name below it leaves the host. */
const OWN_DOMAIN = 'weir';

/** Returns what runtimes copy from the host's resolv.conf. */
export function hostResolver(read: (path: string) => string = readHostFile): DnsSettings {
  const text = read(RESOLV_CONF);
  return { servers: behindStub(nameserversIn(text), read), searches: searchDomainsIn(text) };
}

/**
 * Returns what a runtime must write to resolv.conf for a container that is started with the settings `configured`.
 * Empty lists leave the choice to the runtime, which is preferred: the host's servers also answer while the agent is
 * not running. With `isExplicit`, the result lists the host's servers instead.
 */
export function resolverFor(
  network: Pick<Network, 'internal' | 'gateway4' | 'gateway6'>,
  configured: DnsSettings,
  host = hostResolver(),
  isExplicit = false,
): DnsSettings {
  const { internal, gateway4, gateway6 } = network;
  const isReachable = (server: string): boolean =>
    !isLoopbackServer(server) &&
    !server.includes('%') &&
    (isIP(server) === 4 ? gateway4 : gateway6) !== undefined;
  // If the container cannot reach any of the host's servers, it queries the network's gateway, where weir answers.
  const gateway = internal || !host.servers.some(isReachable) ? (gateway4 ?? gateway6) : undefined;
  const ofHost = isExplicit ? host.servers.filter(isReachable) : [];
  const servers = gateway === undefined ? ofHost : [gateway];
  const searches = configured.searches.length > 0 ? configured.searches : host.searches;
  return {
    servers: configured.servers.length > 0 ? configured.servers : servers,
    // weir's domain comes first, or a machine in another search domain would hide a container with the same name
    searches: searches.some((domain) => !['', '.'].includes(domain))
      ? [...new Set([OWN_DOMAIN, ...searches])]
      : searches,
  };
}

/** Returns the servers that runtimes give to containers without servers of their own. */
export function defaultDnsServers({ servers }: DnsSettings): string[] {
  return servers.every(isLoopbackServer) ? [...PUBLIC_SERVERS] : servers;
}
