/**
 * Networks, containers and services of other hosts: publishes those of this host in the shared store, and writes those of
 * the others to the datapath.
 * Guarantees: containers start and run while the shared store does not answer. A host publishes only its own containers.
 */
export type { ClusterContainers } from './containers/containers.ts';
export { shortNamesOf } from './containers/remote-names.ts';
export type { SharedBackend, SharedContainer } from './containers/shared-container.ts';
export { confirmClaims } from './definitions/claims.ts';
export { openDefinitions } from './definitions/definitions.ts';
export { removeStaleCopies } from './definitions/networks.ts';
export { diagnose, lacksMajority, otherClusterAdvice, REJOIN, type Situation } from './health/diagnosis.ts';
export { type Findings, findingsOf, IPV6_EXTRA } from './health/findings.ts';
export { Probing } from './health/probing.ts';
export { Encryption, removeEncryption } from './encryption/encryption.ts';
export type { Command as EncryptionCommand, Setting as EncryptionSetting } from './encryption/setting.ts';
export { keyIn } from './encryption/keys.ts';
export {
  type Configuration as WireguardConfiguration,
  endpointOf,
  openDevice,
  type Peer as WireguardPeer,
  readDevice,
  setKey,
  setPeers,
} from './encryption/wireguard.ts';
export { compareWireguardPrograms } from './encryption/wireguard-process.ts';
export type { ClusterHosts } from './hosts.ts';
export type { SpanOptions } from './options.ts';
export { openOutageExchange } from './outage.ts';
export { HostHealth } from './health/host-health.ts';
export { disconnect, hasSubnets, openTraffic } from './traffic.ts';
export { type Question, Questions } from './questions.ts';
export {
  askForEndpoints,
  clusterEndpoints,
  ENDPOINTS_QUESTION,
  type EndpointSources,
  endpointViews,
  hostEndpoints,
  type HostEndpoints,
} from './endpoint-views.ts';
export { addressOfNode, type AddressSources, hasAddress } from './node-address.ts';
export { type ConfiguredContainers, hostsUsing } from './definitions/network-users.ts';
