/**
 * Two background tasks that keep two services from getting the same floating address. Each host has a table (table.ts)
 * of the "ranges", the pools of such addresses, and of the "reservations", which record which service has an address.
 *
 * One task merges this host's table with the cluster's shared store (etcd) after each change there. The other makes
 * missing reservations, for example for a service that has started with a fixed floating address while etcd was down.
 */
import type { Clock, Subsystem, Supervisor, Task } from '../../base/core/index.ts';
import type { Store, Watch } from '../../base/kvstore/index.ts';
import { type FloatingPorts, RANGE_NAME } from '../../network/service/index.ts';
import type { OtherHosts } from './reports.ts';
import type { ServiceAddresses } from './service-addresses.ts';
import { type FloatingTable, PREFIX } from './table.ts';

const CHECK_MS = 1_000;
/**
 * The delay before a missing reservation is made. When another host deletes a service, this host may see the released
 * address before it sees the deletion. Without the delay, it would reserve the address again.
 */
const DELAY_MS = 5_000;

export interface ReservationsOptions {
  table: FloatingTable;
  shared: Store | undefined;
  addresses: Pick<ServiceAddresses, 'isReserved' | 'reserve'>;
  ports: Pick<FloatingPorts, 'declared'>;
  hosts: OtherHosts;
  supervisor: Supervisor;
  clock: Clock;
}

export function keepReservations(options: ReservationsOptions): Required<Pick<Subsystem, 'serve' | 'close'>> {
  const { table, shared, supervisor } = options;
  const tasks: Task[] = [];
  let watch: Watch | undefined;
  const serve = (): void => {
    const missingSince = new Map<string, number>();
    const run = (): Promise<number | undefined> => reserveMissing(options, missingSince);
    const reserving = supervisor.start({ name: 'reserve floating addresses', run, maxRetryMs: DELAY_MS });
    tasks.push(reserving);
    table.onChange.add(() => reserving.wake());
    let comparing: Task | undefined;
    // The comparing task starts with the first event that matters, so a cluster without ranges never runs it.
    watch = shared?.watch(PREFIX, (event) => {
      if (event.type === 'resync' && event.entries.length + table.ranges.length === 0) return;
      if (comparing !== undefined) return comparing.wake();
      const name = 'compare floating addresses with the cluster';
      comparing = supervisor.start({ name, run: () => table.compare(), maxRetryMs: CHECK_MS });
      tasks.push(comparing);
    });
  };
  const close = async (): Promise<void> => {
    watch?.close();
    await Promise.all(tasks.map((task) => task.stop()));
  };
  return { serve, close };
}

/**
 * Reserves addresses for services that have started without a reservation: they named an address while etcd was down,
 * or their range is new. `missingSince` holds the time at which each was first seen. Returns the time until the next
 * call.
 */
async function reserveMissing(
  options: ReservationsOptions,
  missingSince: Map<string, number>,
): Promise<number | undefined> {
  const { table, addresses, ports, hosts, clock } = options;
  await table.noteOtherHosts(table.ranges.length > 0 && hosts.names().length > 0);
  // `on` is an address or the name of a range. Nothing can be reserved in a range that does not exist yet.
  const isUnknown = (on: string): boolean => RANGE_NAME.test(on) && table.range(on) === undefined;
  // `isRemote` means that only containers of other hosts declare the port. Those hosts make the reservation.
  const missing = ports
    .declared()
    .filter(({ service, on, isRemote }) => !isRemote && !isUnknown(on) && !addresses.isReserved(service, on));
  const byKey = new Map(
    missing.map((each) => [`${each.service.networks[0]}/${each.service.name} ${each.on}`, each]),
  );
  for (const key of missingSince.keys()) if (!byKey.has(key)) missingSince.delete(key);
  const failures: unknown[] = [];
  for (const [key, { service, on }] of byKey) {
    const seenAt = missingSince.get(key) ?? clock.now();
    missingSince.set(key, seenAt);
    if (clock.now() >= seenAt + DELAY_MS)
      await addresses.reserve(service, on).catch((error: unknown) => failures.push(error));
  }
  if (failures.length > 0) throw failures[0];
  return table.ranges.length > 0 ? CHECK_MS : undefined;
}
