/**
 * The datapath is what forwards and filters the packets of containers in the kernel: weir's BPF programs and their
 * maps, with the devices, routes and firewall rules that they need. The class `Datapath` is the agent's one handle on
 * all of it. It creates the parts, connects them, and coordinates the steps that involve several, such as starting or
 * removing a container.
 *
 * Traffic must continue while the agent restarts. So a new agent calls `start`, restores its endpoints and its policy,
 * and then calls `commit`. Until then, the state that the previous agent left in the kernel stays in force.
 *
 * Terms:
 * - The `key` of an endpoint is Docker's id for it, and its `owner` is the container.
 * - The ipcache is the map from addresses to identities.
 *
 * The parts are built in one order: devices, endpoints, published ports, services, and the host's firewall rules. An
 * earlier part hears of a later one by a listener. Only two calls lead the other way: a published port must be free of
 * services, and a floating address waits for the firewall rules. Parts that forwarding does not need are subsystems of
 * their own (network/subsystems/datapath-parts.ts).
 */
import { PromptRepairs, type Repair, cidrContains, Listeners, parseCidr } from '../../base/core/index.ts';
import { BridgePhase, ConfigFlag, type DatapathObject } from '../../bpf/index.ts';
import { CidrIdentities, RESERVED } from '../../base/identity/index.ts';
import { hasFeature, hasIpv6, Netlink } from '../../base/kernel/index.ts';
import { boundAddresses, holdPort, portUser } from '../../base/kernel/index.ts';
import { hasLocalSegments } from './endpoint/local-segments.ts';
import { configure, configureFlag, configureHostDevice } from './config.ts';
import { ConnectionLimits } from './connection-limits.ts';
import { ConnectionSweeps } from './connection-sweeps.ts';
import { Conntrack } from './conntrack.ts';
import type { DatapathOptions } from './options.ts';
import { HostChanges } from './host-changes.ts';
import { loadLocked } from './lock.ts';
import { BridgePorts } from './endpoint/bridge-ports.ts';
import { EndpointDevices } from './endpoint/device.ts';
import { EndpointTable, isOnWeirNetwork } from './endpoint/table.ts';
import type { Attachment, EndpointSpec, Owner } from './endpoint/endpoint.ts';
import { FloatingAddresses } from './floating/addresses.ts';
import { Enforcement } from './policy/enforcement.ts';
import { broadcastAddresses } from './network/broadcast-addresses.ts';
import type { Site } from '../../policy/index.ts';
import { hostSite } from './network/host-site.ts';
import { HostTunnels } from './network/host-tunnels.ts';
import { isForeign, withMeshRanges } from './network/mesh-ranges.ts';
import { writeSubnetOptions } from './network/subnet-options.ts';
import { Hosts } from './overlay/hosts.ts';
import { Overlay } from './overlay/overlay.ts';
import type { Tunnel } from './overlay/subnet-routes.ts';
import { HostRouting } from './stack/host-routing.ts';
import { Pins } from './pins.ts';
import { divertedRoutes } from './uplink/diverted-routes.ts';
import { HOST_DEVICE, HostDevice } from './uplink/host-device.ts';
import { HostProblems } from './uplink/host-problems.ts';
import { ownerIdentities, writeFormer } from './policy/former-identities.ts';
import { Ipcache } from './policy/ipcache.ts';
import { PolicyMap } from './policy/map.ts';
import { localPorts, reservePorts } from './service/reserved-ports.ts';
import type { PortRange } from './service/reserved-ports.ts';
import { Balancer } from './service/balancer.ts';
import { ConnectedSockets } from './service/connected-sockets.ts';
import { PublishedPorts } from './service/published-ports.ts';
import type { PortOwner, PortRequest } from './service/published-ports.ts';
import type { PublishedPort } from './service/port-table.ts';
import { uniqueAddresses } from './uplink/choice.ts';
import { Uplinks } from './uplink/uplinks.ts';

/** The datapath. Owns the loaded programs and a netlink socket. Traffic continues after `close` and after a crash. */
export class Datapath {
  /** The loaded programs and their maps. */
  readonly object: DatapathObject;
  readonly netlink: Netlink;
  readonly endpoints: EndpointTable;
  readonly enforcement: Enforcement;
  readonly policyMap: PolicyMap;
  readonly ipcache: Ipcache;
  readonly conntrack: Conntrack;
  readonly connectionLimits: ConnectionLimits;
  /** Called before an endpoint is removed, while it still has its rules and connections. A listener must not throw. */
  readonly onRemoving = new Listeners<[addresses: readonly string[]]>();
  readonly uplinks: Uplinks;
  /** Published ports of containers. */
  readonly ports: PublishedPorts;
  readonly balancer: Balancer;
  readonly floating: FloatingAddresses;
  /** Containers of other hosts. */
  readonly overlay: Overlay;
  /** Other hosts of the cluster. */
  readonly hosts: Hosts;
  readonly hostRouting: HostRouting;
  /** The failed attempts to configure the host, which do not stop the agent. */
  readonly problems: HostProblems;
  readonly repairs: PromptRepairs;
  /** Whether containers of this host use larger TCP segments with each other. */
  readonly localSegments: boolean;
  readonly #pins: Pins;
  /**
   * Called after a network interface of this host was added, changed or removed. If all changed interfaces belong to
   * endpoints, a listener gets their names, and otherwise undefined.
   */
  readonly onLinkChange = new Listeners<[ofEndpoints?: readonly string[]]>();
  /**
   * Called after an endpoint was activated or the audit mode has changed. Activation waits for the listeners.
   * `isBehindGate` marks a new container on one of Docker's bridges, which runs meanwhile.
   */
  readonly onActivated = new Listeners<[activation?: { isBehindGate: boolean }], Promise<void>>();
  readonly #options: DatapathOptions;
  readonly #devices: EndpointDevices;
  readonly #hostDevice: HostDevice;
  readonly #sweeps: ConnectionSweeps;
  /** The networks that the host's configuration and the ipcache were last updated for. */
  #configuredNetworks = '';
  readonly #lock: Disposable;
  /** Masquerade ports of the previous process. */
  readonly #formerPorts: PortRange | undefined;
  #hostTunnels: HostTunnels | undefined;
  #changes: HostChanges | undefined;
  #isRestoring = false;
  #isClosed = false;

  /** Throws HostError DATAPATH_IN_USE if another process uses the datapath. The kernel is unchanged then. */
  constructor(options: DatapathOptions) {
    this.#options = options;
    const { log, supervisor, nodeAddresses, context, tcx = hasFeature('tcx') } = options;
    const { subnets = () => [], declaredRules = () => [], routing = 'vxlan', mesh } = options;
    const tunnel = (): Tunnel | undefined => this.#tunnel();
    [this.object, this.#lock] = loadLocked(options, tcx);
    const [object, maps] = [this.object, this.object.maps];
    const netlink = (this.netlink = Netlink.open());
    this.#formerPorts = configure(maps.config, options);
    configureFlag(maps.config, ConfigFlag.CONFIG_MIGRATING, object.isMigrating);
    const policyMap = (this.policyMap = new PolicyMap(maps, supervisor));
    const ipcache = (this.ipcache = new Ipcache(maps.ipcache));
    const cidrs = new CidrIdentities(ipcache.sources.policy, ipcache.namedIdentities);
    const site = (): Site => this.enforcement.compiled.site;
    const withHost = { ...context, site, hostAddresses: () => ipcache.sources.host };
    const kernelMaps = { policyMap, ipcache, namedMaps: maps };
    this.enforcement = new Enforcement({ ...kernelMaps, cidrs, context: withHost, declaredRules });
    this.conntrack = new Conntrack(maps);
    this.floating = new FloatingAddresses({ ipcache, writeTables: () => this.hostRouting.writeTables() });
    const uplinks = (this.uplinks = this.#openUplinks(tcx));
    this.hosts = new Hosts({ ...options, netlink, maps, ipcache, uplinks, routing, tunnel: options.tunnel });
    const onDevice = (): void => this.updateNetworks();
    this.overlay = new Overlay({ netlink, object, ipcache, enforcement: this.enforcement, onDevice });
    this.#pins = new Pins(this.object, options);
    this.repairs = new PromptRepairs(supervisor);
    const problems = (this.problems = new HostProblems(log));
    const host = new HostDevice({ netlink, subnets, mesh, nodeAddresses, problems, tunnel });
    this.#hostDevice = host;
    const localSegments = (this.localSegments = options.localSegments === true && hasLocalSegments());
    this.#devices = new EndpointDevices({ netlink, object, tcx, log, localSegments, host, problems });
    const endpoints = (this.endpoints = new EndpointTable({
      devices: this.#devices,
      ports: new BridgePorts({ netlink, object }),
      maps,
      mtu: this.hosts.mtuOf.bind(this.hosts),
      log,
    }));
    const limits = (this.connectionLimits = new ConnectionLimits({ object, endpoints, log }));
    this.#sweeps = new ConnectionSweeps({ conntrack: this.conntrack, endpoints, limits, supervisor, log });
    this.ports = this.#openPublishedPorts();
    this.balancer = this.#openBalancer();
    this.hostRouting = this.#openHostRouting();
    this.balancer.onExposed.add((before, now) => this.hostRouting.noteExposed(before, now));
    this.hostRouting.onRedirects.add((hasRedirects) => this.#devices.requireAddresses(hasRedirects));
  }

  #openUplinks(tcx: boolean): Uplinks {
    const { log, uplinks: names } = this.#options;
    const ownOf = this.floating.exclude.bind(this.floating);
    return new Uplinks({ netlink: this.netlink, object: this.object, tcx, log, names, ownOf });
  }

  #openBalancer(): Balancer {
    return new Balancer({
      sockets: new ConnectedSockets({ ...this.#options, maps: this.object.maps }),
      maps: this.object.maps,
      ipcache: this.ipcache,
      reserve: (port, service) => this.ports.reserve(port, service),
      hasIpv6: hasIpv6(),
      skipsStack: this.#options.hostRouting === 'direct',
      isContainer: (address) => this.#isInWeirNetwork(address),
    });
  }

  #openPublishedPorts(): PublishedPorts {
    const { maps } = this.object;
    return new PublishedPorts({
      map: maps.service,
      frontends: maps.frontend,
      ownerOf: (key) => this.#portOwner(key),
      hold: (port) => holdPort(this.balancer.requireUnused(this.floating.requireOrdinary(port))),
      userOf: portUser,
      boundAddresses,
      serviceOf: this.#options.serviceOf ?? ((key) => `service ${key}`),
      range: localPorts,
      hasIpv6: hasIpv6(),
      log: this.#options.log,
    });
  }

  /** Configures the host device and the uplinks, and starts to watch for changes. */
  async start(): Promise<void> {
    this.problems.attempt('reserve the ports for masquerading', () =>
      reservePorts(this.#options.masqueradePorts, this.#formerPorts),
    );
    // An endpoint has the identity `init` while the labels of its container are not known.
    this.enforcement.addIdentity(RESERVED.init, ['reserved:init']);
    this.#setUpHost();
    this.#hostTunnels = new HostTunnels(this.object.maps.hostTunnel, this.netlink, this.#options.supervisor);
    await this.#startRepairs();
    const changes = (this.#changes = new HostChanges({
      netlink: this.netlink,
      checkAll: () => this.repairs.noteChange(),
      repairEndpoints: (links) => this.endpoints.repairDevices(links),
      onLink: (ofEndpoints) => this.onLinkChange.emit(ofEndpoints),
    }));
    this.hostRouting.onRedirects.add(() => changes.note());
    this.ports.onChange.add(() => this.hostRouting.notePorts());
    this.balancer.onPublished.add(() => this.hostRouting.notePorts());
    this.floating.onChange.add(() => {
      this.hostRouting.noteDevices();
      changes.note();
    });
    this.#sweeps.start();
  }

  /**
   * Puts the restored endpoints and the policy into force, and removes leaked state of an earlier process. Call it
   * once, after the endpoints are restored and the policy is applied.
   */
  async commit(): Promise<void> {
    this.hostRouting.start();
    this.overlay.commit(() => this.enforcement.commit());
    if (this.object.isMigrating) this.#options.log.info('migrating maps of another layout');
    await this.object.migrateMaps();
    configureFlag(this.object.maps.config, ConfigFlag.CONFIG_MIGRATING, false);
    await this.hostRouting.takeOver();
    this.#pins.attachSockets();
    this.repairs.add(this.#pins);
    await this.endpoints.sweep();
    this.ports.sweep();
    this.balancer.sweep();
    // Each address is looked up during the sweep, so that the connections of endpoints created meanwhile stay.
    const isLive = (address: string): boolean =>
      isForeign(this.#options.mesh, address) || this.endpoints.hasAddress(address);
    void this.#sweeps.run((address) => this.#isInWeirNetwork(address) && !isLive(address));
  }

  /** Whether policy denials of all endpoints are only logged. */
  get audit(): boolean {
    return ((this.object.maps.config.get(0)?.flags ?? 0) & ConfigFlag.CONFIG_AUDIT) !== 0;
  }

  set audit(audit: boolean) {
    configureFlag(this.object.maps.config, ConfigFlag.CONFIG_AUDIT, audit);
    void Promise.allSettled(this.onActivated.emit());
  }

  /**
   * Updates the host's addresses and routes. Call it after a network was created or removed. Does nothing if no
   * network has changed.
   */
  updateNetworks(): void {
    if (this.#networksFingerprint() !== this.#configuredNetworks) this.#setUpHost();
  }

  /** Returns the addresses that packets of this host's own processes may have when other hosts receive them. */
  ownAddresses(): string[] {
    const { ipv6 } = this.#tunnel() ?? {};
    return [...this.uplinks.addresses(), ...(ipv6 === undefined ? [] : [ipv6])];
  }

  createEndpoint(spec: EndpointSpec): Promise<Attachment> {
    return this.endpoints.create(spec);
  }

  /**
   * Puts the identity of the endpoint's container (`owner`) into force, and lets the endpoint pass traffic. Throws
   * UserError POLICY_TOO_LARGE if the policy map has no space for the identity's entries.
   */
  async activateEndpoint(key: string, owner: Owner): Promise<void> {
    const { owner: before, isBridged, gateways = [] } = this.endpoints.get(key) ?? {};
    try {
      this.enforcement.addIdentity(owner.identity, owner.labels);
      if (owner.former) this.enforcement.addIdentity(owner.former.identity, owner.former.labels);
      writeFormer(this.object.maps, owner);
      this.updateNetworks();
      // The gateway of a new bridge would count as the world until the next check of the host.
      if (isBridged && !gateways.every((each) => this.ipcache.sources.host.includes(each)))
        this.#updateAddresses();
      this.hostRouting.update();
      const [container, subjects] = [owner.containerId, [...ownerIdentities(owner)]];
      const holder = { container, subjects, number: this.endpoints.containerNumber(key, container) };
      this.enforcement.named.attach(key, holder, () => this.endpoints.activate(key, owner));
      if (before?.identity === owner.identity && networksKey(before) !== networksKey(owner))
        this.enforcement.refresh();
    } finally {
      for (const identity of ownerIdentities(before, owner)) this.#releaseIdentity(identity);
    }
    if (this.#isRestoring) return;
    await Promise.all(this.onActivated.emit({ isBehindGate: before === undefined && this.#hasGate(key) }));
  }

  /** Whether an endpoint is on one of Docker's bridges, whose gate holds back its traffic until it is admitted. */
  #hasGate(key: string): boolean {
    const { isBridged } = this.endpoints.get(key) ?? {};
    return isBridged === true && this.object.maps.bridges.get(0)?.phase === BridgePhase.PHASE_ENFORCING;
  }

  /**
   * Runs `restore`, which activates many endpoints, and calls the listeners of `onActivated` once at the end. Most
   * listeners visit all endpoints, so calling them for each one would be slow.
   */
  async restoreEndpoints(restore: () => Promise<void>): Promise<void> {
    this.#isRestoring = true;
    await restore().finally(() => (this.#isRestoring = false));
    await Promise.allSettled(this.onActivated.emit());
  }

  /**
   * Publishes all ports or none. Throws UserError if a port is in use; the message names the container or process.
   */
  async publishPorts(key: string, requests: readonly PortRequest[]): Promise<PublishedPort[]> {
    return this.ports.publish(key, requests);
  }

  async restorePorts(key: string, ports: readonly PublishedPort[]): Promise<void> {
    this.ports.restore(key, ports);
  }

  async unpublishPorts(key: string): Promise<void> {
    this.ports.unpublish(key);
  }

  /**
   * Removes an endpoint. When this returns, all its traffic is dropped; `close` waits until its device is deleted.
   */
  async removeEndpoint(key: string): Promise<void> {
    this.onRemoving.emit(this.endpoints.get(key)?.addresses ?? []);
    this.ports.unpublish(key);
    const endpoint = this.endpoints.remove(key);
    if (endpoint === undefined) return;
    this.enforcement.named.detach(key);
    for (const identity of ownerIdentities(endpoint.owner)) this.#releaseIdentity(identity);
    this.#sweeps.soon(endpoint.addresses);
    // netfilter's entries for a bridge are Docker's, and the container may go on without weir.
    if (!endpoint.isBridged) this.hostRouting.noteRemoved(endpoint.addresses);
  }

  /** Releases the datapath, after waiting for tasks in progress, such as the deletion of devices. Idempotent. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#changes?.close();
    this.hosts.close();
    this.conntrack.close();
    this.policyMap.close();
    this.ports.close();
    this.balancer.close();
    await Promise.allSettled([
      this.#sweeps.close(),
      this.#hostTunnels?.close(),
      this.hostRouting.close(),
      this.repairs.close(),
      this.endpoints.settled(),
      this.#devices.close(),
    ]);
    this.netlink.close();
    this.object.close();
    this.#lock[Symbol.dispose]();
  }

  #openHostRouting(): HostRouting {
    const { hostRouting, uplinks: namedUplinks, subnets = () => [] } = this.#options;
    const { maps } = this.object;
    return new HostRouting({
      ...this.#options,
      skipsStack: hostRouting === 'direct',
      netlink: this.netlink,
      maps,
      uplinks: this.uplinks,
      namedUplinks,
      conntrack: this.conntrack,
      subnets,
      frontends: () => [...this.ports.frontends(), ...this.balancer.frontends()],
      floating: () => this.floating.list(),
      isOurs: (address) => this.#isInWeirNetwork(address),
      isLive: (address) => maps.endpoint.get(address) !== undefined || this.overlay.list().has(address),
    });
  }

  #portOwner(key: string): PortOwner {
    const endpoint = this.endpoints.get(key);
    const { containerId = '', containerName = '' } = endpoint?.owner ?? {};
    return { containerId, containerName, addresses: endpoint?.addresses ?? [] };
  }

  /** Whether an address belongs to a network of weir. */
  #isInWeirNetwork(address: string): boolean {
    return this.ipcache.sources.cluster.some((range) => cidrContains(parseCidr(range), address));
  }

  /** Removes an identity from the policy, unless an endpoint still has it. The identity `init` always stays. */
  #releaseIdentity(identity: number): void {
    if (identity === RESERVED.init || this.endpoints.hasIdentity(identity)) return;
    this.object.maps.former.delete(identity);
    this.enforcement.removeIdentity(identity);
  }

  /** The reason why the host's own sockets do not reach published ports, or undefined if they do. */
  get socketsRefused(): string | undefined {
    return this.#pins.socketsRefused;
  }

  /** Describes the subnets whose packets a routing rule of the host sends somewhere other than to their containers. */
  divertedRoutes(): string[] {
    const addresses = this.endpoints
      .list()
      .filter(isOnWeirNetwork)
      .flatMap((endpoint) => endpoint.addresses);
    const subnets = (this.#options.subnets?.() ?? []).map(({ cidr }) => cidr);
    const uplink = this.#options.hostRouting === 'direct' ? undefined : this.uplinks.current[0]?.ifindex;
    return divertedRoutes(this.netlink, addresses, subnets, uplink);
  }

  /** Sets up the uplinks. From then on, repairs what other programs change. */
  async #startRepairs(): Promise<void> {
    const { repairs, endpoints, uplinks, overlay } = this;
    const isSetUp = await this.#updateUplinks().then(
      () => true,
      () => false,
    );
    const add = (name: string, part: { faults(): string[] }, repair: () => void | Promise<void>): Repair =>
      repairs.add({ name, differences: () => part.faults(), repair, followsHost: part !== overlay });
    add('repair devices, routes and addresses', endpoints, () => {
      this.#setUpHost();
      return endpoints.repair();
    });
    add('repair the device to other hosts', overlay, () => overlay.open());
    const uplinkRepair = add('update the uplinks', uplinks, () => this.#updateUplinks());
    if (!isSetUp) uplinkRepair.request(); // The repair task tries again, and reports the error.
  }

  /** Detects the uplinks, and updates what depends on them. Without an uplink, containers cannot reach the world. */
  async #updateUplinks(): Promise<void> {
    this.problems.attempt('find tunnels of the host', () => this.#hostTunnels?.update());
    await this.uplinks.refresh();
    await this.hosts.update();
    this.updateNetworks();
    this.hostRouting.noteDevices();
  }

  /** Returns the subnets and the tunnel as text. `updateNetworks` compares it to detect changes. */
  #networksFingerprint(): string {
    const { clusterCidrs, subnets, mesh } = this.#options;
    return JSON.stringify([clusterCidrs(), subnets?.(), this.#tunnel(), mesh?.own, mesh?.foreign]);
  }

  #tunnel(): Tunnel | undefined {
    const { ifindex } = this.overlay;
    if (ifindex === 0) return undefined;
    return { ifindex, mtu: this.hosts.tunnelMtu(), ...this.#options.tunnelSources?.() };
  }

  /** Configures the host's device and the addresses of host and cluster in the ipcache. */
  #setUpHost(): void {
    const networks = this.#networksFingerprint();
    this.#hostDevice.setUp();
    configureHostDevice(this.object.maps.config, this.netlink.link(HOST_DEVICE), this.#options);
    writeSubnetOptions(this.object.maps.subnet, this.#options.subnets?.() ?? [], this.netlink);
    this.#updateAddresses();
    this.#configuredNetworks = networks;
    this.hostRouting.noteDevices();
  }

  #updateAddresses(): void {
    const [cluster, routes] = [this.#options.clusterCidrs(), this.netlink.routes()];
    const external = this.#hostDevice.routesWithin(cluster.map(parseCidr), routes);
    const addresses = this.netlink.addresses();
    this.object.maps.broadcast.replace(broadcastAddresses(addresses).map((address) => [address, 0]));
    this.ipcache.update({
      ...withMeshRanges({ cluster, external }, this.#options.mesh),
      native: this.#options.nativeCidrs,
      host: uniqueAddresses(this.floating.exclude(addresses)),
    });
    this.enforcement.named.updateSite();
    const site = hostSite([...this.ipcache.sources.host, ...cluster], routes);
    this.problems.attempt('leave the site out of the peer internet', () => this.enforcement.setSite(site));
  }
}

function networksKey({ network, groups }: Owner): string {
  return [network, ...groups].join();
}
