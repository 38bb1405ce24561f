/**
 * Closes a way around egress rules, the rules on where a container may connect. With checksum offload, a packet's
 * checksum is filled in after the rules have checked the packet, at a position that the sender chooses. A container
 * with a raw socket could use that to overwrite a checked field, such as the port.
 *
 * The "checksum guard" prevents that: it completes the checksum before the rules apply
 * (bpf/lib/policy/checksum-guard.h). This file keeps the guard on exactly those containers that have egress rules,
 * while containers and policy change.
 */
import type { Datapath } from './datapath.ts';
import type { Endpoint } from './endpoint/endpoint.ts';
import type { ChecksumGuard } from './policy/checksum-guard.ts';

/** Protects egress rules against raw sockets. Call it once, after `Datapath.commit`. */
export function protectEgressRules(datapath: Datapath, checksumGuard: ChecksumGuard): void {
  const { endpoints, enforcement, problems, repairs } = datapath;
  const withEgressRules = (): Endpoint[] => endpoints.withIdentity(enforcement.restricted());
  const isGuarded = ({ ifindex }: Endpoint): boolean => checksumGuard.has(ifindex);
  const guard = (): void => checksumGuard.guard(withEgressRules().map(({ ifindex }) => ifindex));
  const update = (): void => problems.attempt('protect egress rules against raw sockets', guard);
  update();
  enforcement.onApplied.add(update);
  datapath.onRemoving.add(() => queueMicrotask(update)); // The update runs after the endpoint is gone.
  const knownEndpoints = new WeakSet(endpoints.list());
  datapath.onActivated.add(async () => {
    update();
    const added = withEgressRules().filter((endpoint) => !knownEndpoints.has(endpoint));
    for (const endpoint of added) knownEndpoints.add(endpoint);
    // `update` only records a failure as a warning, which is right for running containers. A new container must not
    // start without the guard, so try again here, where a failure throws.
    if (!added.every(isGuarded)) guard();
  });
  repairs.add({
    name: 'repair the device that completes checksums',
    differences: () => checksumGuard.faults(),
    repair: () => {
      checksumGuard.repair();
      update();
    },
  });
}
