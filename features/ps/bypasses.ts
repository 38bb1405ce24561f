/** Finds the reasons why rules would not hold for a container, whether or not it has any. */
import { type api, HOST_CAPABILITIES } from '../../base/core/index.ts';
import type { BridgePort } from '../../network/datapath/index.ts';
import type { PolicyMode } from '../../policy/index.ts';
import type { Workload } from './workloads.ts';

export interface HostFacts {
  mode: PolicyMode;
  /** Whether the whole host is in audit mode. */
  isAudited: boolean;
  /** Whether rules hold on a network: one of weir, or a bridge while that is turned on. */
  isWeirNetwork: (id: string) => boolean;
  areBridgesOn: boolean;
  /** The reasons why the gate holds containers back, by their IDs. */
  cutOff: ReadonlyMap<string | undefined, string>;
  hasPrograms: (port: BridgePort) => boolean;
  /** Whether the container with this address has an interface of another driver. */
  isMixed: (address: string) => boolean;
  /** Whether a mount of this path gives control of the host. */
  isSensitive: (path: string) => boolean;
}

export function findBypasses(workload: Workload, host: HostFacts): api.Bypass[] {
  const { endpoints, guests } = workload;
  const isOnWeir = endpoints.length > 0;
  return [
    ...ofNetworks(workload, host),
    ...when(isOnWeir && host.mode === 'never', 'policy-mode', 'policy-mode never'),
    ...when(
      endpoints.some(({ audit }) => audit || host.isAudited),
      'audit',
      'audit mode',
    ),
    ...ofPrivileges(workload, host),
    // A guest can change the network namespace for all containers in it.
    ...guests.flatMap((guest) =>
      ofPrivileges(guest, host).map(({ kind, message }) => ({ kind, message: `${guest.name}: ${message}` })),
    ),
  ];
}

function when(applies: boolean, kind: api.Bypass['kind'], message: string): api.Bypass[] {
  return applies ? [{ kind, message }] : [];
}

function ofNetworks(
  { id: containerId, owner, networks, endpoints }: Workload,
  host: HostFacts,
): api.Bypass[] {
  if (owner !== undefined) return [{ kind: 'guest', message: `network of ${owner}` }];
  const connected = networks.filter(({ name }) => name !== 'none');
  const others = connected
    .filter(({ id, isBridge }) => !host.isWeirNetwork(id) && !(isBridge && host.areBridgesOn))
    .map(({ name }) => name);
  if (others.includes('host')) return [{ kind: 'host-network', message: 'host network' }];
  if (others.length > 0) {
    const message = `${endpoints.length > 0 ? 'also on' : 'not on weir:'} ${others.join(', ')}`;
    return [{ kind: 'other-network', message }];
  }
  const ready = endpoints.filter(({ state, port }) => state === 'ready' && (!port || host.hasPrograms(port)));
  const isHeldBack =
    host.cutOff.has(containerId) && endpoints.length === 0 && connected.every(({ isBridge }) => isBridge);
  return [
    ...when(
      endpoints.some(({ ipv4, ipv6 }) => host.isMixed(ipv4 || ipv6)),
      'other-network',
      'also outside weir',
    ),
    ...when(ready.length < connected.length && !isHeldBack, 'unknown', 'not ready'),
  ];
}

function ofPrivileges({ privileges, mounts }: Workload, host: HostFacts): api.Bypass[] {
  if (privileges === undefined) return [{ kind: 'unknown', message: 'privileges unknown' }];
  const capabilities = (privileges.CapAdd ?? []).map((name) => name.toUpperCase().replace(/^CAP_/, ''));
  return [
    ...when(privileges.Privileged === true, 'privileged', 'privileged'),
    ...when(privileges.PidMode === 'host', 'privileged', 'pid host'),
    ...capabilities.flatMap((name) => when(HOST_CAPABILITIES.test(name), 'privileged', `cap-add ${name}`)),
    ...mounts.flatMap((path) => when(host.isSensitive(path), 'privileged', `mounts ${path}`)),
    ...when(capabilities.includes('NET_ADMIN'), 'net-admin', 'cap-add NET_ADMIN'),
  ];
}
