/**
 * The agent's record of an endpoint. This file has its type, and converts it to the forms that others need: the stored
 * record, the view for other parts of the agent, and the specification for the datapath. endpoints.ts has the life
 * cycle.
 *
 * An endpoint's `owner` is what the datapath knows about its container, including its identity. `Owned` is unrelated:
 * it names the container runtime.
 */
import { UserError } from '../../base/core/index.ts';
import {
  POD_NAMESPACE_KEY,
  POD_SOURCE,
  RESERVED,
  WORKLOAD_KEY,
  SERIES_LABEL,
} from '../../base/identity/index.ts';
import type { Attachment, EndpointSpec, Owner, PublishedPort } from '../datapath/index.ts';
import type { Container } from './contract.ts';
import type { EndpointRequest, Owned } from './requests.ts';

export interface Endpoint extends Owned, Pick<EndpointSpec, 'port'> {
  /** Docker's endpoint id, which is new at every start of the container, or the key of another runtime. */
  key: string;
  networkId: string;
  /** At least one of both addresses is set. */
  ipv4?: string;
  ipv6?: string;
  /**
   * The IPv4 and the IPv6 subnet that the container reaches without a gateway, such as 10.210.0.0/24 for the address
   * 10.210.0.2/24.
   */
  onLink?: string;
  onLink6?: string;
  mac: string;
  state: 'created' | 'joined' | 'left';
  /** Time of the last create, join or leave by Docker, or of the agent's start. */
  touchedAt: number;
  /** Its number and the names of its veth pair, once the datapath has created it. */
  attachment?: Attachment;
  /**
   * The path of the container's network namespace. All endpoints with the same path belong to one container. Set it
   * with `EndpointTable.setSandbox`.
   */
  readonly sandbox?: string;
  /** The container, or undefined until it is known. Set it with `EndpointTable.setContainer`. */
  readonly container?: Container;
  /** Audit mode: policy denials are logged but not enforced. */
  audit?: true;
  /** Published ports of the container. */
  ports: PublishedPort[];
  /** The container, identity and flags that the datapath has for this endpoint now. */
  owner?: Owner;
  /** The error of a step that has failed. Only a restart of the container or of the agent repeats that step. */
  problem?: string;
  /** Why the last update of the container's routes has failed. */
  routeProblem?: string;
}

/** The stored part of an endpoint. Identity and owner are derived from it. */
export type EndpointRecord = Omit<Endpoint, 'owner' | 'touchedAt' | 'problem' | 'routeProblem'>;

export function endpointRecord(endpoint: Endpoint): EndpointRecord {
  const {
    owner: _owner,
    touchedAt: _touchedAt,
    problem: _problem,
    routeProblem: _route,
    ...record
  } = endpoint;
  return structuredClone(record);
}

/** Returns one or two addresses. */
export function endpointAddresses({ ipv4, ipv6 }: Pick<Endpoint, 'ipv4' | 'ipv6'>): string[] {
  return [ipv4, ipv6].filter((address) => address !== undefined);
}

/** Whether an endpoint is on a weir network, and not on one of Docker's own bridges. */
export function isOnWeirNetwork({ port }: Pick<Endpoint, 'port'>): boolean {
  return port === undefined;
}

/** States in the API. */
export type EndpointState = 'creating' | 'waiting-for-identity' | 'ready' | 'disconnecting' | 'restoring';

/** A copy of an endpoint's data for other parts of the agent. */
export interface EndpointView extends Owned, Pick<EndpointSpec, 'port'> {
  key: string;
  endpointId?: number;
  hostInterface?: string;
  networkId: string;
  network: string;
  containerId: string;
  containerName: string;
  /** Labels set by Docker Compose, or the namespace and workload of a pod; empty for other containers. */
  project: string;
  service: string;
  series?: string;
  /** The addresses. Each is empty if the endpoint does not have that family. */
  ipv4: string;
  ipv6: string;
  mac: string;
  /** The identity, or 0 until one is assigned. */
  identity: number;
  labels: string[];
  /** Published ports of the container. */
  ports: PublishedPort[];
  state: EndpointState;
  audit: boolean;
  /** Why the endpoint does not work. It is only set while the endpoint is joined. */
  problem?: string;
}

export function endpointState({ state, owner }: Endpoint): EndpointState {
  if (state === 'left') return 'disconnecting';
  if (state === 'created') return 'creating';
  if (owner === undefined) return 'restoring';
  return owner.identity === RESERVED.init ? 'waiting-for-identity' : 'ready';
}

/** Returns only the field `runtime`, which names the container runtime. It is absent for Docker. */
export function ownedBy({ runtime }: Owned): Owned {
  return runtime === undefined ? {} : { runtime };
}

const UNKNOWN: Container = { id: '', name: '', labels: {}, networks: [] };

function projectName({ labels, pod }: Container): string {
  return pod?.labels[POD_NAMESPACE_KEY] ?? labels['com.docker.compose.project'] ?? '';
}

function serviceName({ labels, pod }: Container): string {
  return pod?.labels[WORKLOAD_KEY] ?? labels['com.docker.compose.service'] ?? '';
}

/**
 * Returns the view of an endpoint. The optional fields are assigned, because spreading them takes ten times as long,
 * and this runs for each endpoint of a list.
 */
export function endpointView(endpoint: Endpoint, networkName: string): EndpointView {
  const { key, networkId, ipv4 = '', ipv6 = '', mac, owner, ports, container = UNKNOWN } = endpoint;
  const view: EndpointView = {
    key,
    networkId,
    network: networkName,
    containerId: container.id,
    containerName: container.name,
    project: projectName(container),
    service: serviceName(container),
    ipv4,
    ipv6,
    mac,
    identity: owner?.identity ?? 0,
    labels: owner?.labels.slice() ?? [],
    ports: ports.map(({ isHeld: _isHeld, except: _except, ...port }) => port),
    state: endpointState(endpoint),
    audit: endpoint.audit === true,
  };
  return withOptionalFields(view, endpoint);
}

function withOptionalFields(view: EndpointView, endpoint: Endpoint): EndpointView {
  const { runtime, attachment, state, routeProblem, problem = routeProblem } = endpoint;
  if (endpoint.container?.series !== undefined) view.series = endpoint.container.series;
  if (runtime !== undefined) view.runtime = runtime;
  if (endpoint.port !== undefined) view.port = endpoint.port;
  if (attachment !== undefined) {
    view.endpointId = attachment.endpointId;
    view.hostInterface = attachment.hostInterface;
  }
  if (state === 'joined' && problem !== undefined) view.problem = problem;
  return view;
}

/** Returns what the datapath needs to create an endpoint, or to restore it with the same number. */
export function endpointSpec(endpoint: Endpoint, network: EndpointSpec['network']): EndpointSpec {
  const { key, mac, ipv4, ipv6, attachment, port } = endpoint;
  return {
    key,
    network,
    mac,
    ...(ipv4 !== undefined && { ipv4 }),
    ...(ipv6 !== undefined && { ipv6 }),
    ...(attachment !== undefined && { endpointId: attachment.endpointId }),
    ...(port !== undefined && { port }),
  };
}

export function setAudit(endpoint: Endpoint, audit: boolean): void {
  if (audit) endpoint.audit = true;
  else delete endpoint.audit;
}

/**
 * Returns the MAC address for a repeated CreateEndpoint. Throws UserError ENDPOINT_BUSY if the request differs.
 * @error ENDPOINT_BUSY Docker has asked weir to create or connect an endpoint with an ID that is already in use for
 * another container or address. Start the container again: Docker chooses a new ID at every start.
 */
export function sameEndpoint(known: Endpoint, { networkId, addresses }: EndpointRequest): string {
  const hasSameAddresses = endpointAddresses(known).join() === endpointAddresses(addresses).join();
  if (known.networkId === networkId && hasSameAddresses) return known.mac;
  throw new UserError('ENDPOINT_BUSY', `endpoint ${known.key.slice(0, 12)} exists with another address`);
}

/**
 * Returns the names that become part of a container's identity only if a rule uses them: the container's own name, and
 * the keys of a pod's labels. They are left out otherwise, so that replicas share one identity.
 */
export function onDemandIdentityNames({ name, hookOf = name, series, pod }: Container = UNKNOWN): string[] {
  return [
    hookOf,
    ...(series === undefined ? [] : [SERIES_LABEL]),
    ...Object.keys(pod?.labels ?? {}).map((key) => `${POD_SOURCE}:${key}`),
  ];
}

/** Records that a container has joined (`isOn`) or left a network of another driver. */
export function setNetwork(container: Container, name: string, isOn: boolean): void {
  const others = container.networks.filter((network) => network !== name);
  container.networks = isOn ? [...others, name] : others;
}
