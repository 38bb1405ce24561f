/**
 * Detects whether the client of a Unix socket runs in a container. The agent refuses `weir allow` from such a client:
 * otherwise a container that has the API socket mounted could widen its own network access. The client counts as a
 * container if its network namespace, the depth of its PID namespace or the container ID in its cgroup differs from the
 * host's.
 */
import { closeSync, fstatSync, readFileSync, statSync } from 'node:fs';
import type { Socket } from 'node:net';
import { libc } from '../ebpf/libbpf.ts';
import { socketDescriptor, peerCredentials } from './peer-credentials.ts';

const SIOCGSKNS = 0x894c;
/** Container runtimes put the ID of a container into the path of its control group. */
const CONTAINER_ID = /[\da-f]{64}/g;

/**
 * Whether the client runs in a container. Returns true also if that cannot be determined. The comparison is with this
 * process, because the host may itself be a container.
 */
export function isPeerInContainer(socket: Socket): boolean {
  const pid = peerCredentials(socket)?.pid ?? 0;
  try {
    if (pid === 0 || hasOtherNetwork(socket) || namespaceDepth(pid) !== namespaceDepth('self')) return true;
    const ofHost = new Set([...cgroupContainers('self'), ...cgroupContainers(1)]);
    return cgroupContainers(pid).some((id) => !ofHost.has(id));
  } catch {
    return true; // the process has ended
  }
}

/**
 * Whether the client is in another network namespace. An accepted Unix socket belongs to the namespace of its client,
 * and unlike a process ID, that cannot pass to another process. The request needs CAP_NET_ADMIN, which every agent has.
 */
function hasOtherNetwork(socket: Socket): boolean {
  const fd = libc().ioctl(socketDescriptor(socket), SIOCGSKNS, Buffer.alloc(1));
  if (fd < 0) return true;
  try {
    return fstatSync(fd).ino !== statSync('/proc/self/ns/net').ino;
  } finally {
    closeSync(fd);
  }
}

/** Returns the number of PID namespaces that a process is in. */
function namespaceDepth(pid: number | 'self'): number {
  const [, ids = ''] = /^NSpid:(.*)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? [];
  return ids.split('\t').length;
}

function cgroupContainers(pid: number | 'self'): string[] {
  return readFileSync(`/proc/${pid}/cgroup`, 'utf8').match(CONTAINER_ID) ?? [];
}
