/**
 * Builds the datapath's four lines of `weir status`. `datapath` says whether programs, devices and routes are intact,
 * `maps` how full the BPF maps are, `uplink` which interfaces lead to other machines, and `firewall` whether the host's
 * firewall lets the traffic of containers pass.
 */
import type { api, Checks } from '../../base/core/index.ts';
import { SIZABLE, type SizableMap } from '../../bpf/index.ts';
import type { Datapath } from './datapath.ts';
import { isOnWeirNetwork } from './endpoint/table.ts';
import { tcpTrackingWarning } from './floating/tcp-tracking.ts';
import { hostRoutingStatus } from './stack/status.ts';

/** Warns before the policy map is full, because a policy that does not fit is rejected. */
const POLICY_NEARLY_FULL = 0.8;
/** The fraction of a map's entries at which its usage becomes a warning. */
const HIGH_USAGE = 0.9;
/** The most entries that are counted each time the status is read; more would take too long. */
const MAX_COUNTED = 16_384;

/** Returns the checks of the datapath. `enlargedMaps` are larger than configured. */
export function datapathChecks(datapath: Datapath, enlargedMaps: readonly SizableMap[] = []): Checks {
  return {
    datapath: () => programs(datapath),
    maps: () => maps(datapath, enlargedMaps),
    uplink: () => uplink(datapath),
    firewall: () => firewall(datapath),
  };
}

function programs(datapath: Datapath): api.Component {
  const { generation, size, capacity } = datapath.policyMap;
  const warnings = datapath.problems.list();
  const faults = [...datapath.repairs.differences(), ...datapath.divertedRoutes()];
  if (size > capacity * POLICY_NEARLY_FULL) warnings.push(`policy uses ${size} of ${capacity} entries`);
  const details = { generation, policyEntries: size, policyCapacity: capacity };
  if (faults.length > 0) return { state: 'failure', message: [...faults, ...warnings].join('; '), details };
  const attached = `programs attached to ${datapath.endpoints.list().length} endpoints`;
  const segments = datapath.localSegments ? ['large TCP segments between containers'] : [];
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [attached, ...segments, ...warnings].join(', '),
    details,
  };
}

/**
 * Returns the line on the usage of maps. `ct_open` has the open connections of the host, and `ct_share` those of the
 * endpoint that is closest to its quota (connection-limits.ts).
 */
function maps(datapath: Datapath, enlargedMaps: readonly SizableMap[]): api.Component {
  const usage = measureMaps(datapath);
  const nearlyFull = usage.filter(({ used, size }) => used >= size * HIGH_USAGE);
  const details = Object.fromEntries(usage.map(({ name, used, size }) => [name, `${used}/${size}`]));
  const { table, shares } = datapath.connectionLimits.read();
  for (const [name, { open, limit }] of Object.entries({ ct_open: table, ct_share: shares[0] ?? table }))
    details[name] = `${open}/${limit}`;
  const names = nearlyFull.map(({ name, used, size }) => `${name} ${used}/${size}`).join(', ');
  const warnings = usage
    .filter(({ name }) => enlargedMaps.includes(name))
    .map(({ name, size }) => `${name} is larger than configured: set --bpf-map-size ${name}=${size}`);
  if (nearlyFull.length > 0) warnings.unshift(`${names}: enlarge with --bpf-map-size`);
  const connections = datapath.connectionLimits.warning();
  if (connections !== undefined) warnings.unshift(connections);
  if (warnings.length === 0) return { state: 'ok', message: 'none is nearly full', details };
  return { state: 'warning', message: warnings.join('; '), details };
}

function uplink(datapath: Datapath): api.Component {
  const found = datapath.uplinks.current;
  if (found.length === 0)
    return { state: 'warning', message: 'none: containers cannot reach other hosts; set one with --uplink' };
  const names = found.map(({ name, ipv4, ipv6, mtu }) => {
    const addresses = [ipv4, ipv6].filter(Boolean).join(', ');
    return `${name} (${addresses || 'no address'}, MTU ${mtu})`;
  });
  const taken = datapath.uplinks.taken();
  if (taken.length > 0) {
    const fix =
      'add weir to NetworkInterfaceBlacklist of ConnMan, or `denyinterfaces weir*` to dhcpcd.conf, and restart it';
    const message = `${names.join(', ')}; a network manager has taken ${taken.join(', ')}: ${fix}`;
    return { state: 'warning', message };
  }
  return {
    state: found.some(({ ipv4, ipv6 }) => (ipv4 ?? ipv6) !== undefined) ? 'ok' : 'warning',
    message: names.join(', '),
  };
}

/**
 * Returns the line on the host's firewall. If nothing else is wrong, it warns of sysctls that would stall connections
 * when a floating address, a service's address that moves between hosts, comes to this host.
 */
function firewall(datapath: Datapath): api.Component {
  const hasFloating = datapath.floating.list().length > 0;
  const status = hostRoutingStatus(
    datapath.hostRouting,
    hasFloating,
    datapath.endpoints.list().some(isOnWeirNetwork),
  );
  // A floating address can move only if the cluster has other hosts.
  const canMove = hasFloating && (datapath.hosts.facts?.size ?? 0) > 0;
  const message = canMove && status.state === 'ok' ? tcpTrackingWarning() : undefined;
  return message === undefined ? status : { ...status, state: 'warning', message };
}

export interface MapUsage {
  name: SizableMap;
  used: number;
  size: number;
}

/** Counts the entries of each map. For large connection maps, it uses the count from their last cleanup. */
export function measureMaps({ object, conntrack }: Pick<Datapath, 'object' | 'conntrack'>): MapUsage[] {
  return SIZABLE.map((name) => {
    const { map } = object.maps[name];
    const swept = conntrack.counts.get(map.name) ?? 0;
    return { name, used: swept > MAX_COUNTED ? swept : map.count(), size: map.maxEntries };
  });
}
