/** Removes weir from a host: devices, routes, rules, BPF pins, sysctls, sockets and state. Idempotent. */
import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createLog, HostError, isListening } from '../base/core/index.ts';
import { BLOCK_FOLDER } from '../features/block/index.ts';
import { ManagedCluster } from '../cluster/index.ts';
import { InstalledFiles, RELAY_FILES } from '../features/cni/index.ts';
import { releasePorts, restoreTcpTracking, tearDownHost } from '../network/datapath/index.ts';
import { FIREWALL_FILE, FirewallTable, removeClientTables } from '../features/firewall/index.ts';
import { removeFloatingAddresses } from '../features/floating/index.ts';
import { lockFolder, Netlink } from '../base/kernel/index.ts';
import { removeConnector, stopProxies } from '../features/l7/index.ts';
import { AUDIT_FILE, HISTORY_FOLDER } from '../observe/index.ts';
import { AUTHORITY_FILE, BUNDLE_FOLDER } from '../features/secrets/index.ts';
import {
  CALLS_FOLDER,
  CONNECTOR_FOLDER,
  KEY_FOLDER,
  NAMES_FILE,
  PROXY_FOLDER,
  SECRETS_FOLDER,
  STORE_FILE,
} from './config/config.ts';
import type { AgentConfig } from './config/config.ts';
import { MESH_FOLDER } from './config/mesh.ts';
import { USER_SOCKET } from './sandbox/user-socket.ts';
import { removeDockerSocket } from './subsystems/docker-socket.ts';
import { kubernetesFolder } from './subsystems/kubernetes.ts';

/** Error codes of rmdir for a folder that is not empty or is a mount point. */
const NOT_REMOVABLE = new Set(['ENOTEMPTY', 'EEXIST', 'EBUSY']);
const DEVICE = /^weir(?:\d+c?|l7|sum|up)$/;

/**
 * Returns one line per removed item. Throws HostError AGENT_RUNNING if an agent listens on the API socket or uses the
 * datapath.
 */
export async function cleanUp(config: AgentConfig): Promise<string[]> {
  const api = join(config.runDir, 'weir.sock');
  const pins = join(config.bpffs, 'weir');
  if (await isListening(api)) throw agentRunning(`listens on ${api}`);
  using lock = existsSync(pins) ? lockFolder(pins) : undefined;
  if (lock === undefined && existsSync(pins)) throw agentRunning(`uses the datapath in ${pins}`);
  const cluster = await leaveCluster(config);
  await removeConnector(join(config.runDir, CONNECTOR_FOLDER));
  await stopProxies(join(config.runDir, PROXY_FOLDER));
  const netlink = Netlink.open();
  try {
    await removeFloatingAddresses(netlink); // first: without the datapath, they would lead to all ports of the host
    const devices = netlink.links().filter((link) => DEVICE.test(link.name) && link.kind === 'veth');
    for (const device of devices) await netlink.deleteLink(device.index);
    await tearDownHost(netlink);
    new FirewallTable().write(undefined);
    removeClientTables();
    releasePorts(config.masqueradePorts);
    restoreTcpTracking(config.runDir);
    for (const path of [pins, config.pluginSocket]) rmSync(path, { recursive: true, force: true });
    await removeDockerSocket(config);
    const plugins = new InstalledFiles(config.stateDir).removeAll();
    rmSync(kubernetesFolder(config), { recursive: true, force: true });
    removeFiles(
      config.runDir,
      (name) =>
        ['weir.sock', 'hubble.sock', USER_SOCKET, CALLS_FOLDER, PROXY_FOLDER, BUNDLE_FOLDER].includes(name) ||
        [RELAY_FILES.socket, RELAY_FILES.spool, NAMES_FILE].some((file) => name.startsWith(file)),
    );
    removeFiles(
      config.stateDir,
      (name) =>
        [STORE_FILE, AUDIT_FILE, AUTHORITY_FILE, FIREWALL_FILE].some((file) => name.startsWith(file)) ||
        [BLOCK_FOLDER, KEY_FOLDER, MESH_FOLDER, SECRETS_FOLDER, HISTORY_FOLDER].includes(name),
    );
    const places = [pins, config.pluginSocket, api, join(config.stateDir, STORE_FILE)];
    return [
      ...cluster,
      ...plugins,
      `${devices.length} devices removed`,
      ...places.map((path) => `${path} removed`),
    ];
  } finally {
    netlink.close();
  }
}

/** Ends etcd on this host, and removes its data and certificates. Other hosts still list this one. */
async function leaveCluster({
  stateDir,
  nodeName: node,
  logLevel,
  logFormat,
}: AgentConfig): Promise<string[]> {
  const log = createLog({ level: logLevel, format: logFormat });
  const managed = new ManagedCluster({ stateDir, node, log });
  const { membership } = managed;
  if (membership === undefined) return [];
  await managed.leave();
  return [
    `${managed.folder.path} removed: run \`weir cluster evict ${membership.node}\` on another host of cluster ${membership.cluster}`,
  ];
}

function agentRunning(where: string): HostError {
  return new HostError('AGENT_RUNNING', `an agent ${where}`, { hint: 'stop it first' });
}

/** Removes weir's files from a folder, and the folder itself if it is empty then. */
function removeFiles(folder: string, isOwn: (name: string) => boolean): void {
  if (!existsSync(folder)) return;
  for (const name of readdirSync(folder).filter(isOwn))
    rmSync(join(folder, name), { recursive: true, force: true });
  try {
    rmdirSync(folder);
  } catch (error) {
    if (!NOT_REMOVABLE.has((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}
