/**
 * The fields of Kubernetes' Services and EndpointSlices that weir uses, and the functions that extract them from the
 * API server's JSON. Only these fields are cached (../client/collection.ts). Addresses are in canonical form; invalid
 * ones are left out.
 */
import { tryAddress } from '../../../base/core/index.ts';
import type { Kind } from '../client/collection.ts';

export type Protocol = 'tcp' | 'udp' | 'sctp';

/** Names the range or the address of `weir floating` that a LoadBalancer gets. */
export const FLOATING_ANNOTATION = 'weir.floating';
/** kube-proxy ignores a Service with one of these labels. */
const OTHER_PROXY = ['service.kubernetes.io/service-proxy-name', 'service.kubernetes.io/headless'];
const SERVICE_NAME = 'kubernetes.io/service-name';
const SOURCE_RANGES = 'service.beta.kubernetes.io/load-balancer-source-ranges';
const DEFAULT_AFFINITY_SECONDS = 10_800;

export interface ServicePort {
  /** The port's name, which may be empty if the Service has only one port. */
  name: string;
  protocol: Protocol;
  port: number;
  /** A number, or the name of a port of the pods. */
  targetPort: number | string;
  nodePort?: number;
}

export interface LoadBalancer {
  /** The addresses in the status that arrive at nodes as the packets' destination: all but those with `ipMode: Proxy`. */
  addresses: string[];
  /** Whether the status has further entries: host names, or addresses of a proxy. */
  hasOthers?: true;
  /** The allowed client ranges as they are written; empty for all clients. */
  sourceRanges: string[];
  class?: string;
  /** The value of `FLOATING_ANNOTATION`. */
  floating?: string;
  healthCheckNodePort?: number;
}

export interface Service {
  uid: string;
  /** The creation time. If two Services name the same address, the older one gets it. */
  createdAt: string;
  labels: Record<string, string>;
  /** The pod selector; missing if the EndpointSlices are not made from pods. */
  selector?: Record<string, string>;
  /** The ClusterIPs; empty for headless Services and for ExternalName. */
  clusterIps: string[];
  ports: ServicePort[];
  externalIps?: string[];
  /** Present if the Service has the type LoadBalancer. */
  loadBalancer?: LoadBalancer;
  affinitySeconds?: number;
  /** Set for `internalTrafficPolicy: Local`. The next field is the same for `externalTrafficPolicy`. */
  isInternalLocal?: true;
  isExternalLocal?: true;
  /** Set if a label tells kube-proxy, and so weir, to ignore the Service. */
  hasOtherProxy?: true;
}

export interface SliceEndpoint {
  address: string;
  /** Missing if it is ready. `terminating` still serves, and `unready` does not. */
  state?: 'terminating' | 'unready';
  node?: string;
  /** The name of its pod. */
  pod?: string;
}

export interface EndpointSlice {
  /** NAMESPACE/NAME of its Service; empty if it has none. */
  service: string;
  ports: Pick<ServicePort, 'name' | 'protocol' | 'port'>[];
  endpoints: SliceEndpoint[];
}

interface Metadata {
  namespace?: string;
  uid?: string;
  creationTimestamp?: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
}

interface ApiPort {
  name?: string;
  protocol?: string;
  port?: number;
  targetPort?: number | string;
  nodePort?: number;
}

interface ApiService {
  metadata?: Metadata;
  spec?: {
    type?: string;
    selector?: Record<string, string>;
    clusterIPs?: string[];
    externalIPs?: string[];
    ports?: ApiPort[];
    sessionAffinity?: string;
    sessionAffinityConfig?: { clientIP?: { timeoutSeconds?: number } };
    internalTrafficPolicy?: string;
    externalTrafficPolicy?: string;
    healthCheckNodePort?: number;
    loadBalancerClass?: string;
    loadBalancerSourceRanges?: string[];
  };
  status?: { loadBalancer?: { ingress?: { ip?: string; ipMode?: string }[] } };
}

interface ApiEndpoint {
  addresses?: string[];
  conditions?: { ready?: boolean; serving?: boolean; terminating?: boolean };
  nodeName?: string;
  targetRef?: { kind?: string; name?: string };
}

interface ApiSlice {
  metadata?: Metadata;
  addressType?: string;
  ports?: ApiPort[] | null;
  endpoints?: ApiEndpoint[] | null;
}

export const SERVICES: Kind<Service> = {
  name: 'services',
  path: '/api/v1/services',
  reduce: (object) => readService(object as ApiService),
};

export const ENDPOINT_SLICES: Kind<EndpointSlice> = {
  name: 'endpointslices',
  path: '/apis/discovery.k8s.io/v1/endpointslices',
  reduce: (object) => readSlice(object as ApiSlice),
};

function readAddresses(texts: readonly string[] = []): string[] {
  return [...new Set(texts.flatMap((text) => tryAddress(text) ?? []))];
}

function readSlicePort({ name = '', protocol, port = 0 }: ApiPort): EndpointSlice['ports'][number] {
  return { name, protocol: protocol === 'UDP' ? 'udp' : protocol === 'SCTP' ? 'sctp' : 'tcp', port };
}

function readServicePort(port: ApiPort): ServicePort {
  const { targetPort = port.port ?? 0, nodePort } = port;
  return { ...readSlicePort(port), targetPort, ...(nodePort && { nodePort }) };
}

function readService(object: ApiService): Service {
  const { metadata: { uid = '', creationTimestamp = '', labels = {} } = {}, spec = {} } = object;
  const { type, selector = {}, ports = [] } = spec;
  return {
    uid,
    createdAt: creationTimestamp,
    labels,
    ...(type !== 'ExternalName' && Object.keys(selector).length > 0 && { selector }),
    clusterIps: readAddresses(spec.clusterIPs),
    ports: ports.map(readServicePort),
    ...readSettings(spec),
    ...(type === 'LoadBalancer' && { loadBalancer: readLoadBalancer(object) }),
    ...(OTHER_PROXY.some((label) => label in labels) && { hasOtherProxy: true }),
  };
}

function readSettings(spec: NonNullable<ApiService['spec']>): Partial<Service> {
  const externalIps = readAddresses(spec.externalIPs);
  const affinitySeconds = spec.sessionAffinityConfig?.clientIP?.timeoutSeconds ?? DEFAULT_AFFINITY_SECONDS;
  return {
    ...(externalIps.length > 0 && { externalIps }),
    ...(spec.sessionAffinity === 'ClientIP' && { affinitySeconds }),
    ...(spec.internalTrafficPolicy === 'Local' && { isInternalLocal: true }),
    ...(spec.externalTrafficPolicy === 'Local' && { isExternalLocal: true }),
  };
}

function readLoadBalancer(object: ApiService): LoadBalancer {
  const { metadata, spec: { loadBalancerClass, healthCheckNodePort } = {}, status } = object;
  const floating = metadata?.annotations?.[FLOATING_ANNOTATION];
  const ingress = status?.loadBalancer?.ingress ?? [];
  const addresses = readAddresses(ingress.flatMap(({ ip = '', ipMode }) => (ipMode === 'Proxy' ? [] : ip)));
  return {
    addresses,
    ...(ingress.length > addresses.length && { hasOthers: true }),
    sourceRanges: readSourceRanges(object),
    ...(loadBalancerClass !== undefined && { class: loadBalancerClass }),
    ...(floating !== undefined && { floating }),
    ...(healthCheckNodePort && { healthCheckNodePort }),
  };
}

/** Reads the source ranges. The field takes precedence over the older annotation. */
function readSourceRanges({ metadata, spec }: ApiService): string[] {
  const field = spec?.loadBalancerSourceRanges ?? [];
  const ranges = field.length > 0 ? field : (metadata?.annotations?.[SOURCE_RANGES] ?? '').split(',');
  return ranges.map((range) => range.trim()).filter(Boolean);
}

function readSlice({ metadata = {}, addressType, ports, endpoints }: ApiSlice): EndpointSlice {
  const name = metadata.labels?.[SERVICE_NAME];
  return {
    service: name === undefined ? '' : `${metadata.namespace}/${name}`,
    ports: (ports ?? []).map(readSlicePort).filter(({ port }) => port > 0),
    endpoints: addressType === 'FQDN' ? [] : (endpoints ?? []).flatMap(readEndpoint),
  };
}

/**
 * Reads an endpoint; only its first address counts. With publishNotReadyAddresses, Kubernetes marks every endpoint as
 * ready.
 */
function readEndpoint({
  addresses = [],
  conditions = {},
  nodeName,
  targetRef,
}: ApiEndpoint): SliceEndpoint[] {
  const address = tryAddress(addresses[0] ?? '');
  if (address === undefined) return [];
  return [
    {
      address,
      ...readEndpointState(conditions),
      ...(nodeName !== undefined && { node: nodeName }),
      ...(targetRef?.kind === 'Pod' && targetRef.name !== undefined && { pod: targetRef.name }),
    },
  ];
}

function readEndpointState({
  ready = true,
  serving = true,
  terminating = false,
}): Pick<SliceEndpoint, 'state'> {
  return ready ? {} : { state: serving && terminating ? 'terminating' : 'unready' };
}
