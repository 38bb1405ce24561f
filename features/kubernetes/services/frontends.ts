/**
 * Decides on which addresses this host serves one port of a Kubernetes Service. These "frontends" are its ClusterIPs,
 * its `externalIPs` and its load balancer addresses, which include floating addresses (weir's own, which move between
 * hosts).
 *
 * The author of a Service can write any address into it, and would then receive that address's traffic. So addresses
 * that belong to a node, a container or another Service are refused, with a reason for `weir status`. `key` is the
 * Service's NAMESPACE/NAME.
 */
import { addressBits, ipFamily, prefixAround, tryAddress } from '../../../base/core/index.ts';
import type { PublicPort } from '../../../network/datapath/index.ts';
import { SSH_PORT } from '../../../base/kernel/index.ts';
import type { Addresses, AddressFacts } from './addresses.ts';
import type { Claims } from './claims.ts';
import { FLOATING_ANNOTATION, type Service, type ServicePort } from './kinds.ts';

/**
 * The namespace label that allows `externalIPs`. With those, a Service can intercept the connections of all pods and
 * nodes to any address (CVE-2020-8554).
 */
export const EXTERNAL_IPS_LABEL = 'weir.external-ips';

export interface FrontendSources extends Pick<AddressFacts, 'server' | 'trustedNamespaces'> {
  nodeName: string | undefined;
  addresses: Addresses;
  claims: Pick<Claims, 'ownerOf'>;
  /** Whether an address is in a range of floating addresses. */
  isFloating: (address: string) => boolean;
  /** Returns the floating addresses of a Service; undefined if it wants none. */
  floatingOf: (key: string, service: Service) => string[] | undefined;
  /** Whether a port of an address of this host is unused, or only the `hostPort` of a pod. */
  isFree: (address: string, port: ServicePort) => boolean;
  /** Whether a process has bound a port of exactly this address of the host. */
  isBound: (address: string, port: ServicePort) => boolean;
}

export interface Frontends {
  clusterIps: string[];
  external: PublicPort[];
  floating: PublicPort[];
  problems: string[];
}

export function serviceFrontends(
  { key, service }: { key: string; service: Service },
  port: ServicePort,
  sources: FrontendSources,
): Frontends {
  const { addresses, nodeName } = sources;
  const problems: string[] = [];
  // Returns the addresses that may be served, and adds a problem for the others. `field` names them in that message.
  const admit = (field: string, given: readonly string[], { mayBeOfNode = false } = {}): string[] =>
    given.filter((address) => {
      // never serve the API server's own address: the agent could then not even learn that the Service is gone
      if (address === sources.server?.address && port.port === sources.server.port) return false;
      const reason = findRefusal({ key, service, port, address, mayBeOfNode }, sources);
      if (reason !== undefined) problems.push(`${field} ${address} is not served: ${reason}`);
      return reason === undefined;
    });
  // A process of the host that listens on a ClusterIP, such as NodeLocal DNSCache, gets this node's clients instead.
  const isTakenOver = (address: string): boolean =>
    addresses.locationOf(address) === 'host' && service.ports.some((each) => sources.isBound(address, each));
  const clusterIps = admit('clusterIP', service.clusterIps).filter((address) => !isTakenOver(address));
  if (nodeName === undefined) return { clusterIps, external: [], floating: [], problems };
  const floating = sources.floatingOf(key, service);
  // If weir gives the Service floating addresses, it writes the status itself, so the status is not read.
  const inStatus = floating === undefined ? (service.loadBalancer?.addresses ?? []) : [];
  const ofBalancer = admit('load balancer address', without(inStatus, service.clusterIps), {
    mayBeOfNode: true,
  });
  // remove addresses that the load balancer has too, so that they keep its source ranges
  const externalIps = without(service.externalIps ?? [], [
    ...service.clusterIps,
    ...inStatus,
    ...(floating ?? []),
  ]);
  const ranges = sourceRangeField(service, problems);
  const restricted = (address: string): PublicPort => ({ address, port: port.port, ...ranges });
  const external = [
    ...admit('externalIP', ifTrusted(key, externalIps, sources, problems)).map((address) => ({
      address,
      port: port.port,
    })),
    ...ofBalancer.filter((address) => addresses.locationOf(address) !== 'node').map(restricted),
  ];
  return { clusterIps, external, floating: (floating ?? []).map(restricted), problems };
}

/** Returns the `externalIPs` if the Service's namespace may use them. Otherwise it adds a problem, and returns none. */
function ifTrusted(
  key: string,
  externalIps: string[],
  sources: FrontendSources,
  problems: string[],
): string[] {
  const [namespace = ''] = key.split('/');
  if (externalIps.length === 0 || sources.trustedNamespaces.includes(namespace)) return externalIps;
  problems.push(
    `externalIPs can take the traffic of others, so they need \`kubectl label namespace ${namespace} ${EXTERNAL_IPS_LABEL}=allow\``,
  );
  return [];
}

/**
 * Returns a load balancer's source ranges. Kubernetes accepts host bits in them, as in 10.0.0.5/8, which are cleared
 * here. An invalid range admits no client.
 */
function sourceRangeField({ loadBalancer }: Service, problems: string[]): Pick<PublicPort, 'sourceRanges'> {
  if (loadBalancer === undefined || loadBalancer.sourceRanges.length === 0) return {};
  const sourceRanges = loadBalancer.sourceRanges.flatMap((text) => {
    const [, given = '', length = ''] = /^(.+)\/(\d{1,3})$/.exec(text) ?? [];
    const address = tryAddress(given);
    if (address !== undefined && Number(length) <= addressBits(ipFamily(address)))
      return prefixAround(address, Number(length)).text;
    problems.push(
      `source range ${JSON.stringify(text.slice(0, 80))} admits no client: write it as in 10.0.0.0/8`,
    );
    return [];
  });
  return { sourceRanges };
}

function without(all: readonly string[], others: readonly string[]): string[] {
  return all.filter((address) => !others.includes(address));
}

/**
 * Returns why an address and port cannot be served. A load balancer may have the address of a node, but not a port that
 * the node uses itself.
 */
function findRefusal(
  wish: { key: string; service: Service; port: ServicePort; address: string; mayBeOfNode: boolean },
  sources: FrontendSources,
): string | undefined {
  const { addresses, claims, isFloating } = sources;
  const { key, service, port, address, mayBeOfNode } = wish;
  const isOfNode = mayBeOfNode && ['host', 'node'].includes(addresses.locationOf(address));
  const owner = service.clusterIps.includes(address)
    ? addresses.ownerOfClusterIp(address)
    : addresses.ownerOf(address);
  const refusal = isOfNode ? refusalOnNode(address, port, sources) : owner;
  if (refusal !== undefined) return isOfNode ? refusal : `it is ${refusal}`;
  if (isFloating(address))
    return `it is a floating address, which a LoadBalancer gets by the annotation ${FLOATING_ANNOTATION}`;
  if (!service.clusterIps.map(ipFamily).includes(ipFamily(address)))
    return `ipFamilies lacks IPv${ipFamily(address)}`;
  const other = claims.ownerOf(address, port) ?? key;
  return other === key ? undefined : `Service ${other} has it on port ${port.port}/${port.protocol}`;
}

function refusalOnNode(
  address: string,
  port: ServicePort,
  { addresses, isFree }: FrontendSources,
): string | undefined {
  if (port.port === SSH_PORT) return `port ${SSH_PORT} of a node is kept for SSH`;
  if (addresses.locationOf(address) !== 'host' || isFree(address, port)) return undefined;
  return `the node uses port ${port.port}/${port.protocol} itself`;
}
