/**
 * Computes how this host serves one Kubernetes Service, in place of kube-proxy. The result, a "plan", has the ports for
 * weir's BPF load balancer, each with its frontends (the addresses that clients connect to) and its backends. It also
 * lists what had to be left out. This file writes nothing; services.ts applies the plan.
 *
 * Each port of the Service becomes up to two ports of the balancer: one for its ClusterIPs, and one with the suffix
 * `/external` for its other addresses. These can have different backends, because each has its own traffic policy. A
 * "candidate" is an endpoint from the Service's EndpointSlices that could be a backend, whether it is ready or not.
 */
import { ipFamily } from '../../../base/core/index.ts';
import type { BalancedPort } from '../../../network/datapath/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import {
  toBackend,
  type Candidate,
  listCandidates,
  localCandidates,
  listRefusals,
  serving,
} from './backends.ts';
import type { BackendSources } from './backends.ts';
import { type Frontends, serviceFrontends, type FrontendSources } from './frontends.ts';
import type { EndpointSlice, Service, ServicePort } from './kinds.ts';

export type PlanSources = BackendSources & FrontendSources;

/** The input for one plan: a Service with its EndpointSlices. */
export interface Subject {
  /** The Service's NAMESPACE/NAME. */
  key: string;
  service: Service;
  slices: readonly EndpointSlice[];
}

export interface Plan {
  ports: BalancedPort[];
  /** What is left out, and why. */
  problems: string[];
  /** What `healthCheckNodePort` reports. */
  health?: { port: number; localEndpoints: number };
  /** Whether the plan depends on the containers or the sockets of this host, and so has to be checked periodically. */
  isVolatile: boolean;
}

export const NOTHING: Plan = { ports: [], problems: [], isVolatile: false };

/** Returns the key of the balancer's port with the ClusterIPs. The one with the other frontends has a suffix. */
export function portKey(key: string, { port, protocol }: ServicePort): string {
  return `${POD_NETWORK}/${key}:${port}/${protocol}`;
}

export function planService(subject: Subject, sources: PlanSources): Plan {
  const { service, slices } = subject;
  if (service.hasOtherProxy || service.clusterIps.length === 0) return NOTHING;
  const problems = listRefusals(slices);
  const all: Candidate[][] = [];
  const ports = service.ports.flatMap((port) => {
    const candidates = listCandidates(subject, port, sources);
    all.push(candidates);
    const frontends = serviceFrontends(subject, port, sources);
    problems.push(...frontends.problems);
    const parts = { ...subject, port, frontends, candidates, problems };
    return [...internalPorts(parts), ...externalPorts(parts, sources)];
  });
  const port = sources.nodeName === undefined ? undefined : service.loadBalancer?.healthCheckNodePort;
  return {
    ports,
    problems: [...new Set(problems)],
    ...(port !== undefined && { health: { port, localEndpoints: readyCount(localCandidates(all.flat())) } }),
    isVolatile:
      all.flat().some(({ location, node }) => location === 'container' && node === undefined) ||
      [...service.clusterIps, ...(service.loadBalancer?.addresses ?? [])].some(
        (address) => sources.addresses.locationOf(address) === 'host',
      ),
  };
}

interface Parts extends Subject {
  port: ServicePort;
  frontends: Frontends;
  candidates: Candidate[];
  /** The problems found so far. Functions append to this list. */
  problems: string[];
}

function balancedPort(
  { key, service, port }: Parts,
  suffix: string,
  chosen: readonly Candidate[],
): BalancedPort {
  return {
    key: portKey(key, port) + suffix,
    isKubernetes: true,
    protocol: port.protocol,
    addresses: [],
    port: port.port,
    hostPorts: [],
    affinitySeconds: service.affinitySeconds ?? 0,
    backends: chosen.map(toBackend),
  };
}

function internalPorts(parts: Parts): BalancedPort[] {
  const { service, candidates, frontends } = parts;
  if (frontends.clusterIps.length === 0) return [];
  const chosen = serving(service.isInternalLocal ? localCandidates(candidates) : candidates);
  return [{ ...balancedPort(parts, '', chosen), addresses: frontends.clusterIps }];
}

/**
 * Returns the balancer's port for node ports, external IPs and load balancers. A node may forward ("relay") an outside
 * client to a backend on another host, which must accept that. So a host that is not a node also gets such a port,
 * without frontends, if its containers are backends.
 */
function externalPorts(parts: Parts, { addresses, nodeName }: PlanSources): BalancedPort[] {
  const { service, port, frontends, problems } = parts;
  if (port.nodePort === undefined && !service.externalIps && !service.loadBalancer) return [];
  const candidates = parts.candidates.filter(({ address }) => {
    if (!addresses.isOfOtherNetwork(address)) return true;
    problems.push(
      `endpoint ${address} gets no clients from outside: it is not on the network ${POD_NETWORK}`,
    );
    return false;
  });
  // The local backends to which other nodes may forward their outside clients.
  const relayed = localCandidates(candidates).flatMap(({ address, port: backendPort, location }) =>
    location === 'container' ? { address, port: backendPort } : [],
  );
  if (nodeName === undefined)
    return relayed.length > 0 ? [{ ...balancedPort(parts, '/external', []), relayed }] : [];
  const { external, floating } = frontends;
  return [
    {
      ...balancedPort(parts, '/external', serving(candidates)),
      hostPorts: port.nodePort === undefined ? [] : [port.nodePort],
      ...(external.length > 0 && { external }),
      ...(floating.length > 0 && { floating }),
      ...(service.isExternalLocal && {
        // with `externalTrafficPolicy: Local`, clients from outside get only this node's backends
        outsideBackends: serving(localCandidates(candidates)).map(toBackend),
      }),
      relayed,
    },
  ];
}

/** Counts the ready backends. A dual-stack pod has an address of each family, so the larger family counts. */
function readyCount(candidates: readonly Candidate[]): number {
  const ready = candidates.filter(({ state }) => state === undefined);
  const countOf = (family: number): number =>
    new Set(ready.flatMap(({ address }) => (ipFamily(address) === family ? address : []))).size;
  return Math.max(countOf(4), countOf(6));
}
