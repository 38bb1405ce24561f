/** The DNS servers to which Docker forwards queries of containers: those of the host, unless others are configured. */
import { closeSync, openSync, readFileSync, readSync } from 'node:fs';

const FILE = '/etc/resolv.conf';
const DOCKER_FILE = '/etc/docker/daemon.json';
/** systemd-resolved writes its upstream servers here. Docker reads this file if its stub is the only server. */
const BEHIND_STUB = '/run/systemd/resolve/resolv.conf';
/** A container can write to its resolv.conf. */
const MAX_BYTES = 4096;
const MAX_DOMAINS = 32;
const STUB = '127.0.0.53';
/** Docker's comment in the resolv.conf of a container. */
const NO_SERVERS = /^# NO EXTERNAL NAMESERVERS DEFINED$/m;
/** Docker uses them if all servers of the host have loopback addresses. */
export const PUBLIC_SERVERS = ['8.8.8.8', '8.8.4.4', '2001:4860:4860::8888', '2001:4860:4860::8844'] as const;

function serversIn(text: string): string[] {
  return [...text.matchAll(/^[ \t]*nameserver[ \t]+([^\s#;]+)/gm)].map(([, server = '']) => server);
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** Returns the servers that Docker is configured to use instead of those of the host. */
function configuredServers(text: string): string[] {
  try {
    const { dns = [] } = JSON.parse(text) as { dns?: string[] };
    return dns;
  } catch {
    return [];
  }
}

export function isLoopback(server: string): boolean {
  return server.startsWith('127.') || server === '::1';
}

/** Returns the values of dockerd's flag `--dns`. */
function serversInFlags(commandLine: string): string[] {
  return [...commandLine.matchAll(/\0--dns[=\0]([^\0]+)/g)].map(([, server = '']) => server);
}

/** Returns the DNS servers that containers use by default. `flags` is the file with dockerd's command line. */
export function defaultDnsServers(flags?: string, read: (path: string) => string = readText): string[] {
  let servers = flags === undefined ? [] : serversInFlags(read(flags));
  if (servers.length === 0) servers = configuredServers(read(DOCKER_FILE));
  if (servers.length === 0) servers = serversIn(read(FILE));
  if (servers.length === 1 && servers[0] === STUB) servers = serversIn(read(BEHIND_STUB));
  return servers;
}

/** Whether Docker has noted in the resolv.conf of a container that it has no server to forward queries to. */
export function hasNoServers(path: string): boolean {
  return NO_SERVERS.test(readStart(path));
}

/** Returns the search domains in a resolv.conf, in lower case and without a dot at the end. */
export function readSearchDomains(path: string): string[] {
  const lines = readStart(path)
    .toLowerCase()
    .matchAll(/^[ \t]*(?:search|domain)[ \t]+([^#;\n]+)/gm);
  return [...lines]
    .flatMap(([, list = '']) => list.match(/[^\s.]+(\.[^\s.]+)*/g) ?? [])
    .slice(0, MAX_DOMAINS);
}

/** Returns the first bytes of a file; nothing if it cannot be read. */
function readStart(path: string): string {
  const bytes = Buffer.alloc(MAX_BYTES);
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
