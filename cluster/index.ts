/**
 * The public interface of cluster/, which joins several hosts that run weir into a cluster. The hosts communicate
 * through etcd. This package runs etcd, admits and evicts hosts, detects failed ones, and divides addresses and
 * identity numbers (by which policy knows containers) among them.
 *
 * Guarantees: probes report a host that fails within three seconds. Names of hosts are unique. A host keeps the
 * addresses and numbers that it has reserved (claims/claims.ts), also while etcd is not reachable.
 */
export { BACKED_UP } from './backup.ts';
export { FORMAT_VERSION, formatProblem } from './format.ts';
export { ProbedHost, type ProbeReply, type Reachability } from './health/prober.ts';
export { Prober, type ProbeTransport } from './health/prober.ts';
export { Rotation } from './health/prober.ts';
export { type PortState, probePort } from './managed/ports.ts';
export {
  clusterNames,
  MESH_KEYS,
  MESH_PORTS,
  type MeshMember,
  type MeshPeer,
  meshRanges,
  meshRemains,
  MeshSettings,
  revokeMeshTokens,
} from './mesh-settings.ts';
export { Claims } from './claims/claims.ts';
export { Confirmations } from './nodes/confirmations.ts';
export {
  CONTAINERS,
  evict,
  HOSTS,
  isEvicted,
  readmit,
  SILENT,
  TEMPORARY,
  watchEviction,
} from './nodes/eviction.ts';
export {
  isRevoked,
  recordCertificate,
  revokeCertificates,
  watchRevoked,
} from './certificates/revocations.ts';
export type { KeyPair } from './certificates/keys.ts';
export { loadSigning } from './certificates/load.ts';
export type { Validity } from './certificates/root-issuer.ts';
export { BUSY, JOIN_PORT, serveJoins } from './managed/join-protocol.ts';
export { answerCheck, checkPaths } from './managed/join-check.ts';
export {
  clusterAnswers,
  hostInOtherCluster,
  hostWithData,
  readReservations,
  storedPolicyRevision,
  takeReserved,
} from './managed/recovery.ts';
export {
  admit,
  createToken,
  extend,
  keepAuthority,
  requireToken,
  revokeTokens,
} from './managed/admission.ts';
export { keepAuthorityKey, renewExpired } from './managed/expiry.ts';
export { validityProblem } from './certificates/validity.ts';
export { ManagedCluster } from './managed/managed-cluster.ts';
export type { Admitted } from './managed/managed-cluster.ts';
export { CLIENT_PORT, hasEtcd, PEER_PORT } from './managed/etcd-process.ts';
export { addressIn, closedPorts, findObstacle } from './managed/member-checks.ts';
export { decodeToken, type Token, tokenExpiry, MESH_PREFIX as MESH_TOKEN_PREFIX } from './managed/token.ts';
export { requestVisit } from './managed/join-protocol.ts';
export { acceptVisitor, announceVisitors, proveMembership, Visitors } from './managed/visitors.ts';
export { Turn } from './managed/members.ts';
export { compareMembershipFiles } from './managed/membership-files.ts';
export type { Membership, AdvertisedAddress } from './managed/membership.ts';
export { firstWithName, hasBlock, IdentityBlocks } from './claims/identity-blocks.ts';
export { createLastingToken, listLastingTokens, revokeLastingToken } from './managed/lasting-tokens.ts';
export { Silence } from './nodes/silence.ts';
export { Nodes } from './nodes/nodes.ts';
export type { Node, NodeFacts } from './nodes/nodes.ts';
export { connectWithKey, Link, listenWithKeys } from './link.ts';
export type { Outage } from './nodes/dead-host.ts';
export {
  MAX_ANSWER_MS,
  type Peer,
  PEER_CHANNEL_PORT,
  PeerChannel,
  type RequestTimeout,
} from './nodes/peer-channel.ts';
export { type RecordChange, RecordJournal } from './record-journal.ts';
export { SharedRecords } from './shared-records.ts';
export { Slices } from './claims/slices.ts';
export { NETWORKS, SubnetClaims } from './claims/subnets.ts';
export type { Access, Certificates, Cluster } from './cluster.ts';
export { ClusterMembers } from './managed/members.ts';
export { watchHosts } from './claims/watch-hosts.ts';
export { type ForeignRange, MeshPrefixes } from './mesh-prefixes.ts';
export { ANSWER_MS, OBSERVATIONS_QUESTION, Questions } from './questions.ts';
export {
  withMembership,
  isUnreadable,
  openShared,
  keyPrefix,
  prepare,
  withRetries,
  SERVER_NAME,
  type JoinedAddress,
} from './open-cluster.ts';
export { storeRoutes } from './feature.ts';
