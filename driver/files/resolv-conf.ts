/** The DNS servers to which Docker forwards queries of containers: those of the host, unless others are configured. */
import {
  behindStub,
  nameserversIn,
  readHostFile,
  readResolvConf,
  RESOLV_CONF,
  searchDomainsIn,
} from '../../base/core/index.ts';

const DOCKER_FILE = '/etc/docker/daemon.json';
/** Docker's comment in the resolv.conf of a container. */
const NO_SERVERS = /^# NO EXTERNAL NAMESERVERS DEFINED$/m;

/** Returns the servers that Docker is configured to use instead of those of the host. */
function configuredServers(text: string): string[] {
  try {
    const { dns = [] } = JSON.parse(text) as { dns?: string[] };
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
  let servers = flags === undefined ? [] : serversInFlags(read(flags));
  if (servers.length === 0) servers = configuredServers(read(DOCKER_FILE));
  if (servers.length === 0) servers = nameserversIn(read(RESOLV_CONF));
  return behindStub(servers, read);
}

/** Whether Docker has noted in the resolv.conf of a container that it has no server to forward queries to. */
export function hasNoServers(path: string): boolean {
  return NO_SERVERS.test(readResolvConf(path));
}

/** Returns the search domains in a resolv.conf, in lower case and without a dot at the end. */
export function readSearchDomains(path: string): string[] {
  return searchDomainsIn(readResolvConf(path));
}
