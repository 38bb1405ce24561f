/**
 * The types of the requests with which a container runtime creates networks and endpoints, connects containers and
 * publishes ports. Docker's driver and the CNI plugin translate their own protocols into these, so that this folder
 * works the same for every runtime.
 */
import type { Family } from '../../base/core/index.ts';
import type { PolicyTexts } from '../../policy/index.ts';
import type { EndpointSpec, GatewayMode, PortRequest } from '../datapath/index.ts';
import type { Container } from './contract.ts';
import type { DockerNetworkSpec } from './network-specs.ts';

/** The part of a network or an endpoint that names its container runtime. Only that runtime cleans it up. */
export interface Owned {
  /** The runtime that owns it. It is missing for Docker. */
  runtime?: string;
}

/** The runtime that the API reports for a record without the field `runtime`. */
export const DOCKER_RUNTIME = 'docker';

export function isOfDocker({ runtime }: Owned): boolean {
  return runtime === undefined;
}

export interface NetworkOptions {
  /** `none` puts the network into one network group with all other networks that have this option. */
  isolation: 'network' | 'none';
  /** `publish` publishes the ports of `-p`, `ignore` starts the container without them. */
  ports: 'publish' | 'ignore';
  mtu?: number;
  /** Host address for published ports that have none. */
  hostBinding?: string;
  /** Containers reach each other only if a policy allows it (enable_icc=false). */
  isClosed?: true;
  /** Connections to the world are not masqueraded. */
  isRouted?: true;
  /** Docker's gateway modes, except the default `nat`. */
  gatewayModes?: Partial<Record<Family, GatewayMode>>;
  /** Addresses for masquerading. */
  hostAddresses?: Partial<Record<Family, string>>;
  /**
   * The devices of `trusted_host_interfaces`. Machines behind them may connect directly to a container's address, on
   * each port that the container publishes.
   */
  trustedDevices?: string[];
  /** The network exists on all hosts of the cluster, and connects their containers. */
  isSpanned?: true;
  /** Other clusters see its containers. Only with `isSpanned`. */
  isMesh?: true;
  /** The network belongs to a swarm, whose managers allocate its addresses and create it on other hosts. */
  isOfSwarm?: true;
  /** Rules that each container of the network must satisfy in addition to its own. */
  policy?: PolicyTexts;
  /** Options without effect, as `name=value`. */
  ignored?: string[];
}

export interface NetworkRequest {
  id: string;
  internal: boolean;
  options: NetworkOptions;
  pools: string[];
  /** Gateways from --gateway or from the IPAM driver. */
  gateways: { ipv4?: string; ipv6?: string };
  /** Set for a network that Docker does not have. */
  own?: { name: string; runtime: string; spec: DockerNetworkSpec };
}

/** Addresses of an endpoint, at least one, with their on-link subnets. */
export interface EndpointAddresses {
  ipv4?: string;
  ipv6?: string;
  onLink?: string;
  onLink6?: string;
}

export interface EndpointRequest extends Owned, Pick<EndpointSpec, 'peer' | 'port'> {
  networkId: string;
  endpointId: string;
  addresses: EndpointAddresses;
  mac?: string;
}

/** Ports that are published for an endpoint. */
export interface PublishRequest {
  networkId: string;
  endpointId: string;
  ports: PortRequest[];
}

export interface JoinRequest {
  networkId: string;
  endpointId: string;
  /** The path of the container's network namespace. */
  sandbox: string;
  /** The container, if the caller knows it. Otherwise the runtime is queried. */
  container?: Container;
}
