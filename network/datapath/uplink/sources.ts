/**
 * Source addresses for masquerading by route. The host's own connections get the address that their route prefers, and
 * connections of containers must leave with the same one. Only what differs from the uplink's address is in the map.
 */
import { addressBits, cidrContains, ipFamily, parseCidr, prefixAround } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import type { Maps } from '../../../bpf/index.ts';
import { MAIN_TABLE, sourceCandidates } from './choice.ts';
import type { HostView, Uplink } from './choice.ts';

/** SOURCE_OF_ROUTER in source.h. */
const OF_ROUTER = 2 ** 31;

export interface RouteSource {
  ifindex: number;
  /** CIDR of the route, or of its router. */
  destination: string;
  isRouter?: true;
  source: string;
}

interface Target {
  destination: string;
  family: Family;
  length: number;
  metric: number;
  source: string | undefined;
}

/** Returns the address of a device that is on the subnet of a next hop. */
function addressNear(next: string, ifindex: number, addresses: HostView['addresses']): string | undefined {
  return sourceCandidates(ifindex, ipFamily(next), addresses).find((item) =>
    cidrContains(prefixAround(item.address, item.length), next),
  )?.address;
}

/** Returns the routes of an uplink, the least specific first, and the preferred one first of several to one prefix. */
function probeTargets({ ifindex }: Uplink, { routes, addresses }: HostView): Target[] {
  const own = routes.filter(
    (route) => route.ifindex === ifindex && route.table === MAIN_TABLE && route.type === 'unicast',
  );
  const targets = own.map(({ destination, family, gateway, source, metric = 0 }) => {
    const [base = '', length] = destination.split('/');
    const preferred = source ?? addressNear(gateway ?? base, ifindex, addresses);
    return { destination, family, length: Number(length), metric, source: preferred };
  });
  return targets.toSorted((a, b) => a.length - b.length || a.metric - b.metric);
}

/** Returns the destinations behind an uplink for which another address than the uplink's is preferred. */
export function findRouteSources(uplink: Uplink, host: HostView): RouteSource[] {
  const found: RouteSource[] = [];
  const seen = new Set<string>();
  for (const { destination, family, source: preferred } of probeTargets(uplink, host)) {
    const usual = family === 4 ? uplink.ipv4 : uplink.ipv6;
    const source = preferred ?? usual;
    if (source === undefined || seen.has(destination)) continue;
    seen.add(destination);
    const wider = found.findLast((item) => cidrContains(parseCidr(item.destination), parseCidr(destination)));
    if (source !== (wider?.source ?? usual)) found.push({ ifindex: uplink.ifindex, destination, source });
  }
  return found;
}

/** Returns the addresses for the routers of an uplink that only routing rules lead to. */
export function findRouterSources({ ifindex }: Uplink, { routes, addresses }: HostView): RouteSource[] {
  const own = routes.filter((route) => route.ifindex === ifindex);
  const seen = new Set(own.filter(({ table }) => table === MAIN_TABLE).map(({ gateway }) => gateway));
  return own.flatMap(({ gateway, family, source: preferred }) => {
    if (gateway === undefined || seen.has(gateway)) return [];
    seen.add(gateway);
    const source = preferred ?? addressNear(gateway, ifindex, addresses);
    const destination = `${gateway}/${addressBits(family)}`;
    return source === undefined ? [] : { ifindex, destination, source, isRouter: true };
  });
}

function sourceKey({ ifindex, destination, isRouter }: RouteSource): {
  prefixLength: number;
  ifindex: number;
  destination: string;
} {
  const { family, text } = parseCidr(destination);
  const [address = '', length] = text.split('/');
  // the key has 32 bits of ifindex, then an address of 128 bits
  const prefixLength = 32 + 128 - addressBits(family) + Number(length);
  return { prefixLength, ifindex: isRouter === true ? OF_ROUTER + ifindex : ifindex, destination: address };
}

/** Makes the map contain exactly these sources. */
export function writeSources(map: Maps['source'], sources: RouteSource[]): void {
  map.replace(sources.map((item) => [sourceKey(item), item.source]));
}
