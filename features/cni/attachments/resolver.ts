/** Chooses the DNS servers of a container. The datapath answers for containers and services on the way to any server. */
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

/** No query for a name below it leaves the host. */
const OWN_DOMAIN = 'weir';

/** Returns what runtimes copy from the host's resolv.conf. */
export function hostResolver(read: (path: string) => string = readHostFile): DnsSettings {
  const text = read(RESOLV_CONF);
  return { servers: behindStub(nameserversIn(text), read), searches: searchDomainsIn(text) };
}

/**
 * Returns what a runtime must write to resolv.conf for a container that is configured with `own`. Empty lists leave the
 * choice to the runtime: the servers of the host also answer while the agent is not running. With `isExplicit`, the
 * result has those.
 */
export function resolverFor(
  network: Pick<Network, 'internal' | 'gateway4' | 'gateway6'>,
  own: DnsSettings,
  host = hostResolver(),
  isExplicit = false,
): DnsSettings {
  const { internal, gateway4, gateway6 } = network;
  const isReachable = (server: string): boolean =>
    !isLoopbackServer(server) &&
    !server.includes('%') &&
    (isIP(server) === 4 ? gateway4 : gateway6) !== undefined;
  const gateway = internal || !host.servers.some(isReachable) ? (gateway4 ?? gateway6) : undefined;
  const ofHost = isExplicit ? host.servers.filter(isReachable) : [];
  const servers = gateway === undefined ? ofHost : [gateway];
  const searches = own.searches.length > 0 ? own.searches : host.searches;
  return {
    servers: own.servers.length > 0 ? own.servers : servers,
    // else a machine in a search domain would take precedence over the container with its name
    searches: searches.some((domain) => !['', '.'].includes(domain))
      ? [...new Set([OWN_DOMAIN, ...searches])]
      : searches,
  };
}

/** Returns the servers that runtimes give to containers without servers of their own. */
export function defaultDnsServers({ servers }: DnsSettings): string[] {
  return servers.every(isLoopbackServer) ? [...PUBLIC_SERVERS] : servers;
}
