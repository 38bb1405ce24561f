/**
 * Networks, containers and services of other hosts: publishes those of this host in the shared store, and writes those of
 * the others to the datapath.
 * Guarantees: containers start and run while the shared store does not answer. A host publishes only its own containers.
 */
export type { ClusterContainers } from './containers/containers.ts';
export { listDnsNames, listShortNames } from './containers/remote-containers.ts';
export type { SharedBackend, SharedContainer } from './containers/shared-container.ts';
export { type Situation } from './health/diagnosis.ts';
export { type Findings, IPV6_EXTRA } from './health/findings.ts';
export { Probing } from './health/probing.ts';
export { Encryption } from './encryption/encryption.ts';
export type { Command as EncryptionCommand, Setting as EncryptionSetting } from './encryption/setting.ts';
export { keyIn } from './encryption/encryption.ts';
export {
  type Configuration as WireguardConfiguration,
  wireguardEndpoint,
  openDevice,
  type Peer as WireguardPeer,
  readDevice,
  setKey,
  setPeers,
} from './encryption/wireguard.ts';
export type { ClusterHosts } from './hosts.ts';
export type { MultiHostOptions } from './options.ts';
export { clusterChecks } from './cluster/status.ts';
export { RESTART_MS } from './cluster/commands.ts';
export { requireCluster } from './cluster/cluster-view.ts';
export { clusterRoutes } from './cluster/routes.ts';
