/**
 * Decides which routes a container needs inside its network namespace. A default route is not always enough: a
 * container can be on several networks, also of other drivers, but only one of them provides that route. Docker adds
 * the routes that weir returns from Join, the call that connects a container to a network. Later changes are made
 * directly in the namespace. One that fails, or comes before dockerd has set up the interface, stays "due" and is repeated.
 *
 * There are three kinds of additional routes:
 * - A container reaches its own subnet on-link, without a gateway. If its network has further subnets, static on-link
 *   routes lead to them, because the default route may belong to another network or not exist.
 * - A container on a mesh network (`weir.span=mesh`, which other clusters can reach) gets routes to the address ranges
 *   of the other clusters through that network.
 * - Networks that an earlier version of weir has created all share one subnet, and their containers have no on-link
 *   subnet: all traffic uses the default route. If such a container is also on a network of another driver, one of its
 *   weir networks gets static routes to the shared subnet. These leave out the container's own addresses, because
 *   dockerd rejects an address that a route covers.
 *
 * `members` are all endpoints of one container, and `sandbox` is the path of its network namespace.
 */
import {
  addressBits,
  addressFromNumber,
  addressNumber,
  cidrContains,
  cidrSize,
  describeError,
  type Family,
  ipFamily,
  Listeners,
  type Log,
  parseCidr,
} from '../../base/core/index.ts';
import type { SandboxRoutesBy } from '../datapath/index.ts';
import type { SandboxRouting } from './contract.ts';
import { endpointAddresses, type Endpoint } from './endpoint.ts';
import type { Networks } from './networks.ts';

export interface ContainerRoutesOptions {
  networks: Networks;
  routing: SandboxRouting;
  /** Returns the ranges of other clusters. Default: none. */
  meshRanges?: () => readonly string[];
  /** Whether the network namespace of a sandbox still exists. Default: it does. */
  hasNamespace?: (sandbox: string) => boolean;
  log: Log;
  /** Monotonic milliseconds. */
  now: () => number;
}

/** How long after its Join a container counts as starting, so that `completeStarting` keeps updating its routes. */
const MAX_START_MS = 10_000;

/** Routing of one address family of an endpoint. */
export interface FamilyRouting {
  /** Gateway of the default route; undefined if there is no default route. */
  gateway?: string;
  /** Whether dockerd needs an on-link route to the gateway. */
  needsGatewayRoute?: true;
  routes: SandboxRoutesBy;
  /** Routes to other clusters, which the container needs from its first packet on. */
  mesh?: { gateway: string; destinations: string[] };
}

export class ContainerRoutes {
  /** Called when it is worth updating the containers of `due` at once. */
  readonly onDue = new Listeners();
  readonly #options: ContainerRoutesOptions;
  /** Endpoints whose interfaces dockerd configures, with the time of the Join. */
  readonly #starting = new Map<Endpoint, number>();
  /** Endpoints that may lack routes. */
  readonly #due = new Set<Endpoint>();
  /** The destinations in each endpoint's Join response. */
  readonly #ofJoin = new WeakMap<Endpoint, string[]>();

  constructor(options: ContainerRoutesOptions) {
    this.#options = options;
  }

  /** Returns the routing for the Join response of an endpoint whose container also has the endpoints `others`. */
  routingOf(endpoint: Endpoint, others: Endpoint[]): FamilyRouting[] {
    const hasJoinedAll = this.#hasJoinedAllNetworks([...others, endpoint]);
    const gatewaysOfOthers = others
      .flatMap((other) => this.#familyRouting(other, others, true))
      .map(({ gateway }) => gateway);
    const families = this.#familyRouting(endpoint, [...others, endpoint], hasJoinedAll);
    this.#ofJoin.set(
      endpoint,
      families.flatMap(({ routes }) => routes.destinations),
    );
    return families.map((family) => {
      const needsGatewayRoute = !isOnLink(family, endpoint) && !gatewaysOfOthers.includes(family.gateway);
      const mesh = this.#meshRoutes(endpoint, ipFamily(family.routes.address), others);
      return { ...family, ...(needsGatewayRoute && { needsGatewayRoute }), ...(mesh && { mesh }) };
    });
  }

  isOnMesh({ networkId }: Endpoint): boolean {
    return this.#options.networks.find(networkId)?.isMesh === true;
  }

  /**
   * Updates the routes of a running container after a change of its networks. `joining` is an endpoint that gets its
   * own routes from its Join response.
   */
  update(members: Endpoint[], joining?: Endpoint): void {
    const all = joining === undefined ? members : [...members, joining];
    let lacksInterface = false;
    const failure = this.#attempt(
      members,
      () => this.#setMeshRoutes(members),
      () => this.#setReplyRoutes(members),
      () => void (lacksInterface = !this.#setStaticRoutes(members, all)),
    );
    for (const member of members) delete member.routeProblem;
    if (failure !== undefined) this.#noteProblem(members, failure);
    else if (lacksInterface) this.#markDue(members);
    else for (const member of members) this.#due.delete(member);
  }

  /** Marks restored endpoints as due if their networks have grown, because the agent may have ended before their update. */
  restore(endpoints: Endpoint[]): void {
    const hasGrown = ({ networkId }: Endpoint): boolean => {
      const families = this.#options.networks.find(networkId)?.pools.map(ipFamily) ?? [];
      return new Set(families).size < families.length;
    };
    const grown = endpoints.filter((endpoint) => !lacksOnLinkSubnet(endpoint) && hasGrown(endpoint));
    this.#markDue(grown.filter(({ sandbox = '' }) => this.#options.hasNamespace?.(sandbox) !== false));
  }

  /** Returns the endpoints whose containers need another `update`. */
  due(): Endpoint[] {
    for (const endpoint of this.#due) if (endpoint.state !== 'joined') this.#due.delete(endpoint);
    return [...this.#due];
  }

  /** Returns whether the container is on a network of another driver, which may provide its default route. */
  isMixed(members: readonly Endpoint[]): boolean {
    return members.some(({ container }) => container?.networks.some((name) => this.#isForeign(name)));
  }

  /**
   * Marks an endpoint as starting. dockerd configures its interface after Join, and does not tell the driver when it is
   * done. So `completeStarting` looks at the container after each change of the host's links.
   */
  expect(endpoint: Endpoint): void {
    this.#starting.set(endpoint, this.#options.now());
  }

  /** Sets the MTU for connections to containers on this host in all containers that are starting and already have routes. */
  completeStarting(): void {
    for (const [endpoint, since] of this.#starting) {
      if (this.#options.now() - since > MAX_START_MS) this.#starting.delete(endpoint);
      else this.#attempt([endpoint], () => this.#useLocalMtu([endpoint]));
    }
  }

  /**
   * Sets the larger MTU for local connections, the reply routes and the mesh routes in a container whose interfaces are
   * configured.
   */
  complete(members: Endpoint[]): void {
    for (const member of members) this.#starting.delete(member);
    const reason = this.#attempt(
      members,
      () => this.#useLocalMtu(members),
      () => this.#setReplyRoutes(members),
    );
    if (reason !== undefined) this.#markDue(members);
    const joined = members.filter(({ state }) => state === 'joined');
    const failure = this.#attempt(joined, () => this.#setMeshRoutes(joined));
    if (failure !== undefined) this.#noteProblem(joined, failure);
    if (joined.some((member) => this.#due.has(member))) this.onDue.emit();
  }

  #noteProblem(members: Endpoint[], reason: string): void {
    for (const member of members) member.routeProblem = problemText(reason);
    this.#markDue(members);
  }

  #markDue(members: Endpoint[]): void {
    const before = this.#due.size;
    for (const member of members) this.#due.add(member);
    if (this.#due.size > before) this.onDue.emit();
  }

  /**
   * Sets the static routes of `members` in a container that has the endpoints `all`. Returns false if a route to a
   * further subnet has to wait for its interface.
   */
  #setStaticRoutes(members: Endpoint[], all: Endpoint[]): boolean {
    const sandbox = members[0]?.sandbox;
    const wanted = members
      .flatMap((member) =>
        this.#familyRouting(member, all, true).map(({ routes }) => this.#withoutJoin(member, routes)),
      )
      .filter(({ gateway, destinations }) => gateway !== undefined || destinations.length > 0);
    if (sandbox === undefined || wanted.length === 0) return true;
    const hasInterfaces = this.#options.routing.set(sandbox, wanted);
    this.#useLocalMtu(members);
    return hasInterfaces || wanted.every(({ gateway }) => gateway !== undefined);
  }

  /** Leaves the on-link routes of the Join response to dockerd, which fails to start the container if one exists already. */
  #withoutJoin(endpoint: Endpoint, routes: SandboxRoutesBy): SandboxRoutesBy {
    const ofJoin = routes.gateway === undefined ? (this.#ofJoin.get(endpoint) ?? []) : [];
    return { ...routes, destinations: routes.destinations.filter((each) => !ofJoin.includes(each)) };
  }

  /**
   * Returns the routes to other clusters. Only a container's first mesh network gets them, because dockerd fails if it
   * adds a route twice.
   */
  #meshRoutes(endpoint: Endpoint, family: Family, others: Endpoint[]): FamilyRouting['mesh'] {
    const isOfFamily = ({ gateway }: { gateway: string }): boolean => ipFamily(gateway) === family;
    const meshAddress = this.#meshAddresses([endpoint]).find(isOfFamily);
    if (meshAddress === undefined || this.#meshAddresses(others).some(isOfFamily)) return undefined;
    const ranges = this.#options.meshRanges?.() ?? [];
    return {
      gateway: meshAddress.gateway,
      destinations: ranges.filter((range) => ipFamily(range) === family),
    };
  }

  #setMeshRoutes(members: Endpoint[]): void {
    const { routing, meshRanges } = this.#options;
    const [sandbox, meshAddresses] = [members[0]?.sandbox, this.#meshAddresses(members)];
    if (sandbox !== undefined && meshAddresses.length > 0)
      routing.setMeshRoutes(sandbox, meshAddresses, meshRanges?.() ?? []);
  }

  #meshAddresses(members: Endpoint[]): { address: string; gateway: string }[] {
    return members
      .filter((member) => this.isOnMesh(member))
      .flatMap((member) => {
        const { gateway4, gateway6 } = this.#options.networks.get(member.networkId);
        return endpointAddresses(member).flatMap((address) => {
          const gateway = ipFamily(address) === 4 ? gateway4 : gateway6;
          return gateway === undefined ? [] : { address, gateway };
        });
      });
  }

  /**
   * Adds reply routes to a container that is also on a network of another driver. Clients of a published port keep
   * their own addresses, so replies to them would otherwise take the default route, which may lead to that other
   * network.
   */
  #setReplyRoutes(members: Endpoint[]): void {
    const sandbox = members[0]?.sandbox;
    if (sandbox === undefined || !this.isMixed(members)) return;
    const routing = members.flatMap((member) => this.#familyRouting(member, members, true));
    this.#options.routing.setReplyRoutes(
      sandbox,
      routing.flatMap(({ gateway, routes: { address } }) =>
        gateway === undefined ? [] : { address, gateway },
      ),
    );
  }

  #useLocalMtu(members: Endpoint[]): void {
    const sandbox = members[0]?.sandbox;
    const networks = members.map(({ networkId }) => this.#options.networks.get(networkId));
    const gateways = networks.flatMap(({ gateway4, gateway6 }) => [gateway4, gateway6]);
    if (sandbox === undefined) return;
    this.#options.routing.useLocalMtu(
      sandbox,
      gateways.filter((gateway) => gateway !== undefined),
    );
  }

  /** Tries all changes. Returns the reason of the last failure, and logs it unless it is the container's known problem. */
  #attempt([member]: Endpoint[], ...changes: (() => void)[]): string | undefined {
    let reason: string | undefined;
    for (const change of changes)
      try {
        change();
      } catch (error) {
        reason = describeError(error);
      }
    if (reason !== undefined && member?.routeProblem !== problemText(reason)) {
      const container = member?.container?.name ?? member?.sandbox;
      this.#options.log.warn('cannot update the routes of a container', { container, reason });
    }
    return reason;
  }

  /**
   * Returns an endpoint's routing for each of its families. `isComplete` says that the container has joined all its weir
   * networks: only then does it get the static routes to the shared subnet of earlier versions.
   */
  #familyRouting(endpoint: Endpoint, members: Endpoint[], isComplete: boolean): FamilyRouting[] {
    const { ipv4, ipv6, onLink, onLink6, networkId } = endpoint;
    const { internal, gateway4, gateway6, pools } = this.#options.networks.get(networkId);
    const routing: FamilyRouting[] = [];
    for (const [address, onLinkSubnet, gateway] of [
      [ipv4, onLink, gateway4],
      [ipv6, onLink6, gateway6],
    ]) {
      if (address === undefined) continue;
      const subnets = pools.filter(
        (pool) => parseCidr(pool).family === ipFamily(address) && pool !== onLinkSubnet,
      );
      const next = gateway === undefined ? {} : { gateway };
      // As with Docker's bridge, connections from an internal network to the world fail immediately.
      if (onLinkSubnet !== undefined)
        routing.push({ ...(internal ? {} : next), routes: { address, destinations: subnets } });
      else {
        const hasRoutes =
          isComplete && this.isMixed(members) && members.findLast(lacksOnLinkSubnet) === endpoint;
        const excluded = members.filter((other) => other !== endpoint).flatMap(endpointAddresses);
        const destinations = hasRoutes ? subnets.flatMap((subnet) => cutOut(subnet, excluded)) : [];
        routing.push({ ...next, routes: { address, ...next, destinations } });
      }
    }
    return routing;
  }

  /** Returns whether the container has joined all weir networks with which it is configured. */
  #hasJoinedAllNetworks(members: Endpoint[]): boolean {
    const { networks } = this.#options;
    const joined = new Set(members.map(({ networkId }) => networks.get(networkId).name));
    const configured = members.flatMap(({ container }) => container?.networks ?? []);
    return configured.every((name) => joined.has(name) || this.#isForeign(name));
  }

  /** Whether the network with this name belongs to another driver. */
  #isForeign(name: string): boolean {
    return !this.#options.networks.list().some((network) => network.name === name);
  }
}

function problemText(reason: string): string {
  return `cannot update its routes: ${reason}`;
}

/** Returns whether the gateway is reachable through the endpoint's subnet or an on-link route. */
function isOnLink({ gateway, routes }: FamilyRouting, { onLink, onLink6 }: Endpoint): boolean {
  const subnets = [onLink, onLink6, ...(routes.gateway === undefined ? routes.destinations : [])];
  return (
    gateway === undefined ||
    subnets.some((subnet) => subnet !== undefined && cidrContains(parseCidr(subnet), gateway))
  );
}

/** Returns whether the endpoint has no on-link subnet. */
function lacksOnLinkSubnet({ onLink, onLink6 }: Endpoint): boolean {
  return onLink === undefined && onLink6 === undefined;
}

/**
 * Returns prefixes that cover all of `prefix` except `addresses`. For example, 10.0.0.0/30 without 10.0.0.1 is
 * 10.0.0.0/32 and 10.0.0.2/31.
 */
export function cutOut(prefix: string, addresses: readonly string[]): string[] {
  const cidr = parseCidr(prefix);
  const inside = addresses.filter((address) => cidrContains(cidr, address));
  if (inside.length === 0) return [prefix];
  if (cidr.length === addressBits(cidr.family)) return [];
  const middle = addressFromNumber(addressNumber(cidr.address) + cidrSize(cidr) / 2n);
  return [cidr.address, middle].flatMap((first) => cutOut(`${first}/${cidr.length + 1}`, inside));
}
