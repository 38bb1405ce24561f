/** Creates the response to a Join call. */
import { addressBits, ipFamily } from '../../base/core/index.ts';
import type { FamilyRouting, Joined } from '../../network/endpoint/index.ts';

/** A static route. RouteType 0 has a next hop, 1 is on-link. */
interface StaticRoute {
  Destination: string;
  RouteType: 0 | 1;
  NextHop: string;
}

export interface JoinResponse {
  InterfaceName: { SrcName: string; DstPrefix: string };
  Gateway?: string;
  GatewayIPv6?: string;
  StaticRoutes: StaticRoute[];
  DisableGatewayService: true;
}

/** The field with the gateway, by address family. */
const GATEWAY_FIELD = { 4: 'Gateway', 6: 'GatewayIPv6' } as const;

export function joinResponse({ attachment, routing }: Joined): JoinResponse {
  const gateways = routing.flatMap(({ gateway }) => gateway ?? []);
  return {
    InterfaceName: { SrcName: attachment.containerInterface, DstPrefix: 'eth' },
    ...Object.fromEntries(gateways.map((gateway) => [GATEWAY_FIELD[ipFamily(gateway)], gateway])),
    StaticRoutes: routing.flatMap(staticRoutes),
    DisableGatewayService: true,
  };
}

/**
 * Returns the routes of one address family. The route to the gateway comes first, because dockerd rejects a route whose
 * next hop is not reachable.
 */
function staticRoutes({ gateway, needsGatewayRoute, routes, mesh }: FamilyRouting): StaticRoute[] {
  const hop =
    gateway !== undefined && needsGatewayRoute ? [`${gateway}/${addressBits(ipFamily(gateway))}`] : [];
  const [onLink, further] =
    routes.gateway === undefined ? [routes.destinations, []] : [[], routes.destinations];
  return [
    ...[...hop, ...onLink].map((Destination) => ({ Destination, RouteType: 1 as const, NextHop: '' })),
    ...further.map((Destination) => ({ Destination, RouteType: 0 as const, NextHop: routes.gateway ?? '' })),
    ...(mesh?.destinations.map((Destination) => ({
      Destination,
      RouteType: 0 as const,
      NextHop: mesh.gateway,
    })) ?? []),
  ];
}
