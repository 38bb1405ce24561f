/**
 * Applies the checksum guard to the containers that have egress rules, as containers and policy change. The checksum
 * guard completes a packet's checksum before the rules apply, so that it cannot overwrite a checked field later
 * (bpf/lib/policy/checksum-guard.h).
 */
import type { Datapath } from './datapath.ts';
import type { Endpoint } from './endpoint/table.ts';
import type { ChecksumGuard } from './policy/checksum-guard.ts';
import { changeEach, type ContainerInterfaces } from './policy/container-interfaces.ts';

/** Protects egress rules against raw sockets. The datapath must be committed. */
export function protectEgressRules(
  datapath: Datapath,
  checksumGuard: ChecksumGuard,
  interfaces: ContainerInterfaces,
): void {
  const { endpoints, enforcement, problems, repairs } = datapath;
  const restricted = (): Endpoint[] => endpoints.withIdentity(enforcement.restricted());
  const isGuarded = ({ ifindex }: Endpoint): boolean => checksumGuard.has(ifindex);
  const guard = (): void => checksumGuard.guard(restricted().map(({ ifindex }) => ifindex));
  // Earlier versions had no guard, and turned off the offload instead. Other containers keep their own setting.
  const withoutOffload = new Set(restricted().filter((endpoint) => !isGuarded(endpoint)));
  const restoreOffload = (endpoint: Endpoint): void => {
    interfaces.restoreOffload(endpoint);
    withoutOffload.delete(endpoint);
  };
  const update = (): void =>
    problems.attempt('protect egress rules against raw sockets', () => {
      guard();
      changeEach(withoutOffload, restoreOffload);
    });
  update();
  enforcement.onApplied.add(update);
  datapath.onRemoving.add(() => queueMicrotask(update)); // The update runs after the endpoint is gone.
  const started = new WeakSet(endpoints.list());
  datapath.onActivated.add(async () => {
    update();
    const added = restricted().filter((endpoint) => !started.has(endpoint));
    for (const endpoint of added) started.add(endpoint);
    // Outside `attempt`, a failure throws and keeps the new container from starting. For running ones it is only a
    // warning.
    if (!added.every(isGuarded)) guard();
  });
  repairs.add({
    name: 'repair the device that completes checksums',
    faults: () => checksumGuard.faults(),
    repair: () => {
      checksumGuard.repair();
      update();
    },
  });
}
