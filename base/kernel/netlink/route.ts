/**
 * Encodes and decodes routes for rtnetlink (struct rtmsg and RTA_*). netlink.ts sends these messages to the kernel, to
 * do what `ip route` does.
 */
import { ipFamily } from '../../core/index.ts';
import type { Family } from '../../core/index.ts';
import { AF, familyFrom, SCOPE, scopeFrom, splitPrefix } from './interface-address.ts';
import type { Scope } from './interface-address.ts';
import {
  address,
  decodeAttributes,
  ifDefined,
  nested,
  readAddress,
  readNested,
  readU32,
  u32,
  withoutUndefined,
} from './attribute.ts';
import type { Attributes } from './attribute.ts';

export const RTM_ROUTE = { create: 24, delete: 25, get: 26 } as const;

const RTA = {
  destination: 1,
  from: 2,
  input: 3,
  output: 4,
  gateway: 5,
  priority: 6,
  source: 7,
  metrics: 8,
  multipath: 9,
  table: 15,
  mark: 16,
} as const;

export const TABLE = { main: 254, local: 255 } as const;
const METRIC_MTU = 2;
/** RTPROT_KERNEL. systemd-networkd removes routes and rules of other origins when it starts. */
export const PROTOCOL_KERNEL = 2;
const ONLINK = 4;
const CLONED = 0x200;
/** Without this flag, the answer to a lookup of IPv4 always names the main table. */
const LOOKUP_TABLE = 0x1000;

/** Route types (RTN_*). */
const TYPE = {
  unicast: 1,
  local: 2,
  broadcast: 3,
  anycast: 4,
  multicast: 5,
  blackhole: 6,
  unreachable: 7,
  prohibit: 8,
} as const;
export type RouteType = keyof typeof TYPE;

export interface Route {
  family: Family;
  /** CIDR; the default route is 0.0.0.0/0 or ::/0. */
  destination: string;
  table: number;
  type: RouteType;
  scope: Scope;
  /** Origin of the route (RTPROT_*): 2 kernel, 3 boot, 4 administrator, 16 DHCP… */
  protocol: number;
  /** Interface of the first next hop. */
  ifindex?: number;
  gateway?: string;
  /** Preferred source address. */
  source?: string;
  /** The route with the lowest metric is used. */
  metric?: number;
  /** MTU, if it differs from that of the link. */
  mtu?: number;
}

/** A new route. Defaults: the main table, type unicast, protocol kernel. */
export interface NewRoute {
  destination: string;
  ifindex?: number;
  gateway?: string;
  source?: string;
  table?: number;
  metric?: number;
  mtu?: number;
  scope?: Scope;
  type?: RouteType;
  /** The gateway is on-link, although no address of the interface covers it. */
  onlink?: boolean;
  protocol?: number;
}

function defaultScope({ type, gateway }: NewRoute, family: Family): number {
  if (type === 'local') return SCOPE.host;
  const direct = gateway === undefined && (type === undefined || type === 'unicast');
  return family === 4 && direct ? SCOPE.link : SCOPE.global;
}

function attributes({ destination, ifindex, gateway, source, table, metric, mtu }: NewRoute): Buffer[] {
  const { address: base, length } = splitPrefix(destination);
  return [
    ifDefined(length === 0 ? undefined : base, (value) => address(RTA.destination, value)),
    ifDefined(ifindex, (value) => u32(RTA.output, value)),
    ifDefined(gateway, (value) => address(RTA.gateway, value)),
    ifDefined(source, (value) => address(RTA.source, value)),
    ifDefined(metric, (value) => u32(RTA.priority, value)),
    ifDefined(mtu, (value) => nested(RTA.metrics, u32(METRIC_MTU, value))),
    u32(RTA.table, table ?? TABLE.main),
  ];
}

/** Encodes struct rtmsg. Its field for the table has only one byte, so it is 0, and the attribute has the table. */
function header(
  family: Family,
  length: number,
  rest: { protocol: number; scope: number; type: number },
): Buffer {
  return Buffer.from([AF[family], length, 0, 0, 0, rest.protocol, rest.scope, rest.type, 0, 0, 0, 0]);
}

export function encodeRoute(route: NewRoute): Buffer {
  const { length, family } = splitPrefix(route.destination);
  const head = header(family, length, {
    protocol: route.protocol ?? PROTOCOL_KERNEL,
    scope: route.scope === undefined ? defaultScope(route, family) : SCOPE[route.scope],
    type: TYPE[route.type ?? 'unicast'],
  });
  if (route.onlink === true) head.writeUInt32LE(ONLINK, 8);
  return Buffer.concat([head, ...attributes(route)]);
}

/** Encodes a route to delete. Missing fields match any value, except for the table, which defaults to the main one. */
export function encodeRouteMatch(route: NewRoute): Buffer {
  const { length, family } = splitPrefix(route.destination);
  const head = header(family, length, {
    protocol: route.protocol ?? 0,
    scope: route.scope === undefined ? SCOPE.nowhere : SCOPE[route.scope],
    type: route.type === undefined ? 0 : TYPE[route.type],
  });
  return Buffer.concat([head, ...attributes(route)]);
}

/** Encodes a request for all routes of a family, of all tables or one. */
export function encodeRouteFilter(family: Family, table?: number, ifindex?: number): Buffer {
  const head = header(family, 0, { protocol: 0, scope: 0, type: 0 });
  const ofLink = ifDefined(ifindex, (value) => u32(RTA.output, value));
  return Buffer.concat([head, ifDefined(table, (value) => u32(RTA.table, value)), ofLink]);
}

/** Encodes a request for the route to an address. */
export function encodeRouteLookup(destination: string, mark?: number): Buffer {
  const family = ipFamily(destination);
  const head = header(family, family === 4 ? 32 : 128, { protocol: 0, scope: 0, type: 0 });
  if (family === 4) head.writeUInt32LE(LOOKUP_TABLE, 8);
  const marked = ifDefined(mark, (value) => u32(RTA.mark, value));
  return Buffer.concat([head, address(RTA.destination, destination), marked]);
}

/** Encodes the lookup for a packet that has arrived from `source` on the device `ifindex`. */
export function encodeForwardedLookup(
  destination: string,
  source: string,
  ifindex: number,
  mark?: number,
): Buffer {
  const lookup = encodeRouteLookup(destination, mark);
  lookup.writeUInt8(lookup.readUInt8(1), 2); // the source has the length of the destination
  return Buffer.concat([lookup, address(RTA.from, source), u32(RTA.input, ifindex)]);
}

function nextHop(found: Attributes): { ifindex?: number; gateway?: string } {
  const hops = found.get(RTA.multipath);
  // struct rtnexthop: length, flags, hops, ifindex; then attributes
  const many = hops !== undefined && hops.length >= 8;
  const inner = many ? decodeAttributes(hops.subarray(8, hops.readUInt16LE())) : found;
  const ifindex = many ? hops.readInt32LE(4) : readU32(found, RTA.output);
  const gateway = readAddress(inner, RTA.gateway);
  return withoutUndefined({ ifindex, gateway });
}

/** Returns undefined for other families, cached routes and route types that weir does not use. */
export function decodeRoute(payload: Buffer): Route | undefined {
  if (payload.length < 12 || (payload.readUInt32LE(8) & CLONED) !== 0) return undefined;
  return decodeResolvedRoute(payload);
}

function typeFrom(number: number | undefined): RouteType | undefined {
  return (Object.keys(TYPE) as RouteType[]).find((name) => TYPE[name] === number);
}

/** Decodes the response to a route lookup, which the kernel marks as cached. */
export function decodeResolvedRoute(payload: Buffer): Route | undefined {
  if (payload.length < 12) return undefined;
  const family = familyFrom(payload.readUInt8(0));
  const type = typeFrom(payload[7]);
  if (family === undefined || type === undefined) return undefined;
  const found = decodeAttributes(payload.subarray(12));
  const base = readAddress(found, RTA.destination) ?? (family === 4 ? '0.0.0.0' : '::');
  return {
    family,
    destination: `${base}/${payload.readUInt8(1)}`,
    table: readU32(found, RTA.table) ?? payload.readUInt8(4),
    type,
    scope: scopeFrom(payload.readUInt8(6)),
    protocol: payload.readUInt8(5),
    ...nextHop(found),
    ...withoutUndefined({
      source: readAddress(found, RTA.source),
      metric: readU32(found, RTA.priority),
      mtu: readU32(readNested(found, RTA.metrics), METRIC_MTU),
    }),
  };
}
