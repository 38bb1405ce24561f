/**
 * Reads the DNS servers and search domains in the resolv.conf of the host or of a container. weir needs to know which
 * servers a container uses, so this file also has the rules by which container runtimes derive them from the host's
 * file.
 */
import { closeSync, openSync, readFileSync, readSync } from 'node:fs';

export const RESOLV_CONF = '/etc/resolv.conf';
/**
 * The file in which systemd-resolved lists its upstream servers. Container runtimes read it if the only server in
 * resolv.conf is `STUB`, systemd-resolved's local address, which containers cannot reach.
 */
export const BEHIND_STUB = '/run/systemd/resolve/resolv.conf';
const STUB = '127.0.0.53';
/** The number of bytes that are read from a container's resolv.conf, which the container can make arbitrarily large. */
const MAX_BYTES = 4096;
const MAX_DOMAINS = 32;
/** The DNS servers that Docker, Podman and nerdctl use if all servers of the host have loopback addresses. */
export const PUBLIC_SERVERS = ['8.8.8.8', '8.8.4.4', '2001:4860:4860::8888', '2001:4860:4860::8844'] as const;

export function nameserversIn(text: string): string[] {
  return [...text.matchAll(/^[ \t]*nameserver[ \t]+([^\s#;]+)/gm)].map(([, server = '']) => server);
}

/** Returns the search domains in lower case and without a dot at the end. */
export function searchDomainsIn(text: string): string[] {
  const lines = text.toLowerCase().matchAll(/^[ \t]*(?:search|domain)[ \t]+([^#;\n]+)/gm);
  return [...lines]
    .flatMap(([, list = '']) => list.match(/[^\s.]+(\.[^\s.]+)*/g) ?? [])
    .slice(0, MAX_DOMAINS);
}

/** Returns the DNS names that Docker resolves for these names of a container, in lower case: each also as NAME.NETWORK. */
export function withNetworkSuffix(names: readonly string[], network: string): string[] {
  return names.flatMap((name) => [name, `${name}.${network}`]).map((name) => name.toLowerCase());
}

export function isLoopbackServer(server: string): boolean {
  return server.startsWith('127.') || server === '::1';
}

/** Returns the servers of systemd-resolved in place of its stub, as container runtimes do. */
export function behindStub(servers: string[], read: (path: string) => string): string[] {
  return servers.length === 1 && servers[0] === STUB ? nameserversIn(read(BEHIND_STUB)) : servers;
}

/** Returns the text of a file of the host; "" if it cannot be read. */
export function readHostFile(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** Returns the first bytes of a container's resolv.conf or hosts, which it can make of any size; "" if it cannot be read. */
export function readResolverFile(path: string, size = MAX_BYTES): string {
  const bytes = Buffer.alloc(size);
  let fd: number | undefined;
  try {
    fd = openSync(path, 'r');
    return bytes.toString('latin1', 0, readSync(fd, bytes));
  } catch {
    return '';
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}
