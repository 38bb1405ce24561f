/**
 * Writes the entries by which the BPF programs know an endpoint: one for its device, and one for each address. The
 * addresses of an endpoint on one of Docker's bridges have a map of their own, and its MAC address has an entry too
 * (bpf/lib/bridge/maps.h).
 */
import { ipFamily } from '../../../base/core/index.ts';
import { deviceOffset, EndpointFlag, endpointOffset } from '../../../bpf/index.ts';
import type { Endpoint as MapEndpoint, Maps } from '../../../bpf/index.ts';
import { ContainerNumbers } from './container-numbers.ts';
import { ownerFlags } from './owner-flags.ts';
import type { Endpoint, Owner } from './endpoint.ts';

export type EndpointMaps = Pick<Maps, 'endpoint' | 'device' | 'bridged' | 'port'>;

/** Owner of an endpoint whose container is unknown. All its traffic is dropped. */
const NO_OWNER: Owner = {
  containerId: '',
  containerName: '',
  identity: 0,
  labels: [],
  network: 0,
  groups: [],
  noWorld: false,
};
const NO_ADDRESS = { 4: '0.0.0.0', 6: '::' } as const;
/** The flags of an owner that apply on a bridge. Routing and isolation are Docker's job there. */
const ON_BRIDGES = EndpointFlag.ENDPOINT_AUDIT | EndpointFlag.ENDPOINT_REJECTS;

/** Returns the address of a family, or the unspecified address if there is none, as in the maps. */
function ofFamily(family: 4 | 6, addresses: readonly string[]): string {
  return addresses.find((address) => ipFamily(address) === family) ?? NO_ADDRESS[family];
}

function endpointFlags({ isBridged, isSpanned, isMesh, owner = NO_OWNER }: Endpoint): number {
  if (isBridged) return (ownerFlags(owner) & ON_BRIDGES) | EndpointFlag.ENDPOINT_BRIDGED;
  return (
    ownerFlags(owner) |
    (isSpanned ? EndpointFlag.ENDPOINT_SPANNED : 0) |
    (isMesh ? EndpointFlag.ENDPOINT_MESH : 0)
  );
}

export class EndpointEntries {
  /** The highest number of an endpoint that an earlier process has left in the maps. */
  readonly lastId: number;
  readonly #maps: EndpointMaps;
  readonly #nextInRing: (endpoint: Endpoint) => number;
  readonly #containers: ContainerNumbers;

  constructor(maps: EndpointMaps, nextInRing: (endpoint: Endpoint) => number) {
    this.#maps = maps;
    this.#nextInRing = nextInRing;
    const existing = [
      ...[...maps.endpoint.entries()].map(([, value]) => value),
      ...[...maps.device.entries()].map(([, value]) => value.endpoint),
    ];
    this.#containers = new ContainerNumbers(Math.max(0, ...existing.map(({ container }) => container)));
    this.lastId = Math.max(0, ...existing.map(({ id }) => id));
  }

  /** Keeps the entries of an earlier process in force, if they have the endpoint's addresses. */
  adopt(endpoint: Endpoint): void {
    const { addresses, ifindex, key } = endpoint;
    const present = this.#maps.device.get(ifindex);
    const isSame = present?.ip4 === ofFamily(4, addresses) && present.ip6 === ofFamily(6, addresses);
    if (isSame) this.#containers.adopt(key, present.endpoint.container);
    else this.write(endpoint);
  }

  /** Returns the number that the container of an endpoint has in the maps. */
  containerNumber(key: string, containerId: string): number {
    return this.#containers.assign(key, containerId);
  }

  /** Writes an endpoint's entries. Those by address exist only once it has an owner. */
  write(endpoint: Endpoint): void {
    const { addresses, owner, mac, ifindex } = endpoint;
    const value = this.#value(endpoint);
    if (owner !== undefined) for (const address of addresses) this.#byAddress(endpoint).set(address, value);
    if (owner !== undefined && endpoint.isBridged)
      this.#maps.port.set({ mac, network: owner.network }, ifindex);
    this.writeDevice(endpoint, value);
  }

  writeDevice(endpoint: Endpoint, value = this.#value(endpoint)): void {
    const { addresses, gateways, ifindex } = endpoint;
    this.#maps.device.set(ifindex, {
      ip4: ofFamily(4, addresses),
      ip6: ofFamily(6, addresses),
      gateway4: ofFamily(4, gateways),
      gateway6: ofFamily(6, gateways),
      endpoint: value,
      next: this.#nextInRing(endpoint),
    });
  }

  /** Whether the maps give an active endpoint another identity than its owner's, or none. */
  differ(endpoint: Endpoint): boolean {
    const { owner, ifindex, addresses } = endpoint;
    return (
      owner !== undefined &&
      (this.#maps.device.field(ifindex, deviceOffset.endpoint + endpointOffset.identity) !== owner.identity ||
        addresses.some(
          (address) => this.#byAddress(endpoint).field(address, endpointOffset.identity) !== owner.identity,
        ))
    );
  }

  erase(endpoint: Endpoint): void {
    const { addresses, ifindex, key, mac, owner = NO_OWNER } = endpoint;
    const [byAddress, port] = [this.#byAddress(endpoint), { mac, network: owner.network }];
    this.#containers.release(key);
    for (const address of addresses)
      if (byAddress.get(address)?.ifindex === ifindex) byAddress.delete(address);
    if (this.#maps.port.get(port) === ifindex) this.#maps.port.delete(port);
    this.#maps.device.delete(ifindex);
  }

  /** Deletes the entries of all other endpoints than these. */
  sweep(endpoints: readonly Endpoint[]): void {
    const { device, endpoint, bridged, port } = this.#maps;
    const used = new Map(endpoints.map(({ ifindex, addresses }) => [ifindex, addresses]));
    for (const [ifindex] of [...device.entries()]) if (!used.has(ifindex)) device.delete(ifindex);
    for (const [key, ifindex] of [...port.entries()]) if (!used.has(ifindex)) port.delete(key);
    for (const map of [endpoint, bridged])
      for (const [address, { ifindex }] of [...map.entries()])
        if (used.get(ifindex)?.includes(address) !== true) map.delete(address);
  }

  #byAddress({ isBridged }: Endpoint): Maps['endpoint'] {
    return isBridged ? this.#maps.bridged : this.#maps.endpoint;
  }

  #value(endpoint: Endpoint): MapEndpoint {
    const { key, ifindex, endpointId: id, mac, gatewayMac, owner = NO_OWNER } = endpoint;
    const { identity, network, groups } = owner;
    const container = owner === NO_OWNER ? 0 : this.containerNumber(key, owner.containerId);
    return {
      ifindex,
      identity,
      container,
      id,
      flags: endpointFlags(endpoint),
      mac,
      gatewayMac,
      network,
      groups,
    };
  }
}
