/**
 * This package is how the agent controls the datapath, and this file lists what other packages may use. The package
 * writes the desired state to the kernel: endpoints, policy, the identity by which policy knows each address (ipcache),
 * uplinks, and published ports. It uses neither Docker nor the agent's store.
 *
 * Guarantees: a container sends and receives nothing before its identity and policy are in the maps. A policy revision
 * takes effect atomically. All state survives the process, and the next process continues with it.
 *
 * The state of an earlier process stays in force until `Datapath.commit`. Before that, call `start`, restore the
 * endpoints and apply the policy.
 */
export { type Connection, Conntrack } from './conntrack.ts';
export { Datapath } from './datapath.ts';
export { Traffic, type TrafficCount } from './traffic.ts';
export type { DatapathOptions } from './options.ts';
export type { Attachment, Endpoint, EndpointSpec, Owner } from './endpoint/endpoint.ts';
export { HOST_DEVICE, tearDownHost } from './uplink/host-device.ts';
export { containerRoutes, isOwnRoute } from './uplink/own-routes.ts';
export type { Subnet } from './uplink/host-device.ts';
export type { GatewayMode, Outside } from './network/subnet-options.ts';
export { Ipcache, ipcacheKeyText as prefixText } from './policy/ipcache.ts';
export { ChecksumGuard } from './policy/checksum-guard.ts';
export { Claims } from './policy/claims.ts';
export type { NodeAddress } from './policy/ipcache.ts';
export { MapComparison } from './map-comparison.ts';
export { ConnectorDevice } from './proxy/connector-device.ts';
export { RequestRedirect } from './proxy/request-redirect.ts';
export { DnsRedirect } from './proxy/dns-redirect.ts';
export * from './proxy/docker-dns.ts';
export { NameMap, type ServiceName } from './service/name-map.ts';
export { noteReservedPorts, releasePorts } from './service/reserved-ports.ts';
export type { PortRange } from './service/reserved-ports.ts';
export { SandboxRoutes, type SandboxRoutesBy } from './endpoint/sandbox-routes.ts';
export { LOCAL_GSO, LOCAL_MTU } from './endpoint/local-segments.ts';
export { usableMtu } from './endpoint/mtu.ts';
export { Handover } from './floating/handover.ts';
export { restoreTcpTracking } from './floating/tcp-tracking.ts';
export { Balancer } from './service/balancer.ts';
export type { Backend, BalancedPort, PublicPort } from './service/balanced-port.ts';
export type { PublishedPort } from './service/port-table.ts';
export type { PortRequest } from './service/published-ports.ts';
export { PolicyTooLargeError } from './policy/map.ts';
export { type HostView, type Uplink, chooseUplinks } from './uplink/choice.ts';
export { Probes } from './overlay/probes.ts';
export { configure, configureTraces } from './config.ts';
export { isAuthenticated, isEncryptedPath } from './encrypted-path.ts';
export {
  MESH_DEVICE,
  meshHostKey,
  type MeshPath,
  removeMeshDevice,
  setMeshDevice,
  writeMeshPaths,
} from './overlay/mesh-paths.ts';
export { encryptedMtu } from './overlay/host-path.ts';
export {
  allowedIps,
  innerAddresses,
  PUBLIC_KEY,
  WIREGUARD_DEVICES,
  wireguardDevice,
} from './overlay/encrypted-paths.ts';
export type { EncryptionState, PeerKey, WireguardDevice } from './overlay/encrypted-paths.ts';
export type { HostEncryption, HostFacts, HostKey, HostMesh, Routing, HostPath } from './overlay/host-path.ts';
export type { NetworkOwners } from './stack/host-routing.ts';
export { DOCKER_TABLE, isOfFamily } from './stack/docker-rules.ts';
export { isOwnTable } from './stack/marks.ts';
export { bridgeRules, closedChains, closedPorts, rulesForBridge } from './stack/obstacles.ts';
export { hostRulesComparisons } from './stack/status.ts';
export { datapathChecks } from './status.ts';
export type { RequestSets } from './policy/request-map.ts';
export type { SetPair } from './policy/request-map.ts';
export { protectEgressRules } from './protect-egress-rules.ts';
export {
  HOST_CLIENTS_TABLE,
  HOST_FIREWALL_TABLE,
  OWN_DEVICES,
  PUBLISHED,
  RESUMED,
  CUT,
  FROM_DESKTOP,
  STAMP_LABELS,
  TUNNEL_PORTS,
} from './stack/marks.ts';
export { masqueradeRanges } from './stack/masquerade-rules.ts';
export type { Frontend } from './service/frontend.ts';
export { type LinkRoute, SandboxLink } from './endpoint/sandbox-link.ts';
export { OVERLAY_DEVICE } from './overlay/overlay.ts';
export { type DockerdSettings, DockerSettings } from './stack/docker-settings.ts';
export { enableForwarding } from './endpoint/forwarding.ts';
export { ADMITTED, type BridgePort, BridgePorts, releasePort } from './endpoint/bridge-ports.ts';
export { randomMac } from './endpoint/table.ts';
export { isOnWeirNetwork } from './endpoint/table.ts';
export { connectToDocker, DOCKER_DNS, openToDocker } from './proxy/docker-sockets.ts';
export { RedirectSockets, wrapDatagrams } from './proxy/redirect-sockets.ts';
export { takeUnanswered } from './proxy/unanswered.ts';
export { encodeName, isMapName, lookUpName } from './service/name-key.ts';
