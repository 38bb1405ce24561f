/**
 * Makes `nerdctl run -p 8080:80` work on a weir network. weir normally binds a published port itself, to detect
 * conflicts with other programs. But nerdctl has already bound the port when it calls weir's CNI plugin, and holds it
 * in a separate process, so weir would report a false conflict. This file finds those ports, and marks them `isHeld`,
 * which tells weir not to bind them.
 */
import { readFileSync } from 'node:fs';
import { hasPort } from '../../../base/kernel/index.ts';
import type { PortRequest } from '../../../network/datapath/index.ts';
import type { CniRequest } from '../protocol/cni-request.ts';

/** Matches the container ID that nerdctl sends: containerd's namespace, a dash, and the container's ID. */
const NERDCTL_ID = /^(.+)-([0-9a-f]{64})$/;

/**
 * Marks the ports that nerdctl's process holds. If another program holds one, nerdctl continues, but weir reports the
 * conflict.
 */
export function withHeldPorts({ containerId, ports }: CniRequest): PortRequest[] {
  const pid = ports.length === 0 ? undefined : findHolder(containerId);
  if (pid === undefined) return ports;
  return ports.map((each) => {
    const { hostAddress: address, hostPort: port, protocol } = each;
    return hasPort(pid, { address, port, protocol }) ? { ...each, isHeld: true } : each;
  });
}

function findHolder(containerId: string): string | undefined {
  const [, namespace, id] = NERDCTL_ID.exec(containerId) ?? [];
  try {
    return id && readFileSync(`/run/nerdctl/${namespace}/${id}/port-reserver.pid`, 'utf8').trim();
  } catch {
    return undefined; // another runtime, or an older nerdctl
  }
}
