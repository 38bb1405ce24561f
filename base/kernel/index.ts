/**
 * The only access to Linux: BPF objects, maps, links and the ring buffer through libbpf, rtnetlink, sysctl and feature
 * detection.
 * Guarantees: no child processes, except the `sleep` that keeps a `HeldTable` in force. Errors contain the operation,
 * the object and the errno name. Functions that may block for more than a millisecond have an async variant. This
 * folder knows neither Docker nor policy nor the content of maps.
 * Note: interface indexes belong to the network namespace of the calling thread. The maps and programs of a BpfObject
 * are closed with it.
 */
export * from './ebpf/attach.ts';
export { attachCgroup, CGROUP_HOOKS, openCgroupRoot } from './host/cgroup.ts';
export type { CgroupHook } from './host/cgroup.ts';
export { BpfMap, MAP_FLAG, MAP_TYPE, possibleCpus } from './ebpf/map.ts';
export type { MapShape, UpdateFlag } from './ebpf/map.ts';
export { MapCopy } from './ebpf/map-copy.ts';
export type { MapBatch } from './ebpf/map-batch.ts';

export * from './ebpf/object.ts';
export { ERRNO, KernelError, MapFullError } from './failure.ts';
export { onReadable } from './ebpf/libbpf.ts';
export * from './host/accepted-socket.ts';
export { type Datagrams, DatagramSocket } from './host/datagram-socket.ts';
export * from './host/descriptor-store.ts';
export { FolderChanges } from './host/folder-changes.ts';
export { allocateSpace } from './host/disk-space.ts';
export { lockFolder } from './host/folder-lock.ts';
export { holdPort } from './host/held-port.ts';
export type { HostPort } from './host/port-user.ts';
export { requireBpffs, requireHost } from './host/host.ts';
export {
  type ConnectionEnd,
  endConnections,
  listeningPorts,
  selectConnections,
} from './netlink/connection.ts';
export type { AddressOptions, InterfaceAddress, Scope } from './netlink/interface-address.ts';
export { mapLayout } from './ebpf/map-layout.ts';
export type { MapLayout } from './ebpf/map-layout.ts';
export { isKernelAtLeast } from './host/host.ts';
export { hostProc, isContained } from './host/host-view.ts';
export type { GsoLimits, Link } from './netlink/link.ts';
export type { Neighbour } from './netlink/neighbour.ts';
export * from './netlink/netlink.ts';
export type { Chain, FirewallRule, NewFirewallRule, RuleTest } from './firewall/chain.ts';
export { removeNftTable } from './firewall/nftables-write.ts';
export {
  clearLabels,
  openTrackedConnections,
  TrackedConnections,
  trackedConnectionsOf,
} from './firewall/connections.ts';
export type { AddressAndPort, Among, TrackedConnection } from './firewall/connections.ts';
export * as nft from './firewall/expressions.ts';
export { type Counter, GATE_TABLE, gateTables, readCounters } from './firewall/nftables.ts';
export { type Bound, DYNAMIC_SIZE, INTERVAL_END, type NftSet } from './firewall/sets.ts';
export { HeldTable, isHeldName } from './firewall/held-table.ts';
export { isLargeSet } from './firewall/set-summary.ts';
export { isClosingPostponed } from './firewall/late-closing.ts';
export { LiveSet } from './firewall/live-set.ts';
export { NftTable } from './firewall/table.ts';
export type { NftChain, TableContent } from './firewall/table-content.ts';
export { type LoggedPacket, readPacketLog } from './firewall/packet-log.ts';
export { legacyFingerprint } from './firewall/legacy.ts';
export {
  findBridgeFilters,
  findPacketFilter,
  hasIpsecPolicies,
  readChains,
  removeBranch,
  setBranch,
  watchPacketFilters,
} from './firewall/packet-filters.ts';
export type { Change } from './netlink/changes.ts';
export { closeFd, openPinnedLink, openPinnedProgram, pinObject, unpin } from './ebpf/pin.ts';
export { rawSocketProtocols } from './host/raw-sockets.ts';
export { hasChecksumOffload, setChecksumOffload } from './host/offload.ts';
export { pipeWith } from './host/pipe.ts';
export { selectTexts } from './host/sqlite.ts';
export { processesNamed, runsOfProgram, type SocketOwner, socketOwners } from './host/socket-owners.ts';
export { establishedSockets, listeningSockets, type Transport } from './host/socket-table.ts';
export { sessionConnections } from './host/sessions.ts';
export {
  lockoutError,
  SSH_PORT,
  SSH_SERVERS,
  type SshConnection,
  sshConnections,
  sshPorts,
} from './host/ssh-connections.ts';
export { boundAddresses, hasPort, portUser } from './host/port-user.ts';
export { createNetworkNamespace, inNetworkNamespace } from './namespace.ts';
export * from './host/inet-socket.ts';
export { processFolder } from './host/process-folder.ts';
export type { ProcessFolder } from './host/process-folder.ts';
export { hasFeature, probeHost } from './ebpf/probe.ts';
export type { FeatureName, Probe } from './ebpf/probe.ts';
export { RingBuffer } from './ebpf/ring-buffer.ts';
export { PacketSocket } from './host/packet-socket.ts';
export { ProbeSocket } from './host/probe-socket.ts';
export { UdpTap } from './host/udp-tap.ts';
export { TABLE } from './netlink/route.ts';
export type { NewRoute, Route, RouteType } from './netlink/route.ts';
export type { NewRule, Rule } from './netlink/rule.ts';
export { ensureSysctl, hasIpv6, listSysctls, readSysctl, sysctlPath, writeSysctl } from './host/sysctl.ts';
export { PolledFiles } from './host/polled-files.ts';
export * from './ebpf/test-run.ts';
export { VerifierError } from './ebpf/object.ts';
export { isPeerInContainer } from './host/peer-container.ts';
export { tuneAllocator, releaseFreePages, reusingMemory } from './host/allocator.ts';
export { keepAlive } from './host/keep-alive.ts';
export { detachListener, duplicate } from './host/detached-listener.ts';
export { peerCredentials, socketDescriptor } from './host/peer-credentials.ts';

export { readCommandLine } from './host/command-line.ts';
export { processBirth } from './host/process-birth.ts';
export { watchProcessEnd } from './host/process-end.ts';
export { confine } from './host/confine.ts';
export { DescriptorSocket } from './host/descriptor-socket.ts';
export { mapId } from './ebpf/program-pins.ts';
