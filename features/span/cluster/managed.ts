/** Background tasks of a cluster that weir manages itself: admitting hosts, members of etcd, and certificates. */
import type { Server } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { backgroundTasks, type Subsystem } from '../../../base/core/index.ts';
import type { Environment } from '../../../base/feature/index.ts';
import { openEtcdMembership, type Store } from '../../../base/kvstore/index.ts';
import {
  addressIn,
  admit,
  answerCheck,
  CLIENT_PORT,
  closedPorts,
  type Cluster,
  ClusterMembers,
  extend,
  isRevoked,
  type ManagedCluster,
  findObstacle,
  PEER_PORT,
  serveJoins,
  Turn,
} from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { Networks } from '../../../network/endpoint/index.ts';
import { addressOfNode, mdnsAddresses, missingPlace, type PolicyRepository } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { Encryption } from '../encryption/encryption.ts';
import type { ClusterHosts } from '../hosts.ts';
import { openCertificates } from './certificates.ts';
import { requireCurrent } from './recovery.ts';

const UPDATE_MS = 2_000;
/** Added for each host, so that all hosts together send at most 100 requests a second to etcd. */
const UPDATE_PAUSE_MS = 10;

/** Intervals for asking missing hosts whether they have recovered the cluster. */
const MISSING = { afterMs: 3_000, everyMs: 5_000, maxRetryMs: 5_000 };

const MAX_RETRY_MS = 5_000;
/** Intervals for checking the ports of etcd. */
const PORTS = { afterMs: 2_000, everyMs: 3_000, maxRetryMs: 3_000 };
const ANSWER_MS = 1_000;

interface Sources {
  config: NetworkConfig;
  store: Store;
  datapath: Datapath;
  policy: PolicyRepository;
  networks: Networks;
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

type Tasks = Required<Pick<Subsystem, 'serve' | 'close'>>;

/** Does nothing if the user manages the etcd of the cluster. */
export function openManagedCluster(
  environment: Environment,
  parts: Sources,
  { cluster, onEvicted }: { cluster: Cluster; onEvicted: () => Promise<void> },
): Tasks & { members: () => ClusterMembers | undefined } {
  const { managed } = parts;
  const { restart, supervisor } = environment;
  let joins: Server | undefined;
  // a task, because the port may be in use
  const admission = backgroundTasks(supervisor, [
    { name: 'reach all hosts of the cluster', run: () => requireCurrent(parts), ...MISSING },
    {
      name: 'admit hosts to the cluster',
      run: async () => void (joins = await openJoins(environment, parts, cluster)),
    },
  ]);
  let endAnnouncement: (() => void) | undefined;
  const opened: Tasks[] = [];
  let members: ClusterMembers | undefined;
  return {
    members: () => members,
    serve: async () => {
      if (managed.membership === undefined) return;
      await admission.serve();
      endAnnouncement = await managed.announce(mdnsAddresses(parts));
      if (restart === undefined) return;
      const others = (): string[] => Array.from(parts.hosts!.peers.values(), ({ address }) => address);
      opened.push(
        openCertificates(environment, { managed, store: cluster.store, others, restart, onEvicted }),
      );
      const etcd = await openMembers(environment, parts, { cluster, restart });
      members = etcd.members;
      opened.push(etcd);
      for (const tasks of opened) await tasks.serve();
    },
    close: async () => {
      endAnnouncement?.();
      const closeJoins = async (): Promise<void> => {
        await admission.close();
        joins?.close();
      };
      await Promise.all([closeJoins(), ...opened.map(async (tasks) => tasks.close())]);
    },
  };
}

/** Starts the server that admits other hosts. */
function openJoins({ log }: Environment, parts: Sources, { store, urls, nodes }: Cluster): Promise<Server> {
  const { managed, datapath } = parts;
  const pair = managed.ownPair();
  const check = (request: unknown): Promise<unknown> => {
    const { node: name, address: joined, etcd } = managed.membership!;
    const address = addressOfNode(parts) ?? joined;
    const { mtu } = datapath.hosts.cardOf(address);
    return answerCheck(store, request, {
      name,
      address,
      mtu,
      hasEtcd: etcd !== undefined && address === joined,
    });
  };
  return serveJoins({
    pair,
    authority: pair.authority,
    check,
    log: log.child('cluster'),
    admit: async (request) => ({
      ...(await admit(store, request, { urls, names: nodes.list().map(({ name }) => name) })),
      isEncrypted: ['starting', 'on', 'rotating'].includes(parts.encryption?.setting.current?.phase ?? 'off'),
    }),
    extend: (certificate) => extend(store, certificate),
    isRevoked: (serial) => isRevoked(store, serial),
  });
}

/** Adds and removes members of etcd when hosts join and leave. */
async function openMembers(
  { log, supervisor }: Environment,
  parts: Sources,
  { cluster, restart }: { cluster: Cluster; restart: () => void },
): Promise<Tasks & { members: ClusterMembers }> {
  const { managed, config, datapath } = parts;
  const { node, nodes, urls, access, store } = cluster;
  const etcd = await openEtcdMembership(access);
  const members = new ClusterMembers({
    managed,
    nodes,
    urls,
    etcd,
    restart,
    log: log.child('cluster'),
    peers: () => parts.hosts!.peers,
    turn: new Turn(store, nodes, node),
    obstacleOf: (others) =>
      findObstacle(others, { etcd, address: managed.membership!.address, pair: managed.ownPair() }),
    address: () => addressOfNode(parts),
    isConfigured: config.nodeAddress !== undefined,
    move: (address) => managed.move(store, { address, card: datapath.hosts.cardOf(address).name }),
    openAt: (others) => openEtcdMembership({ ...access, urls: others }),
  });
  const update = async (): Promise<number> => {
    await members.update();
    return Math.max(UPDATE_MS, UPDATE_PAUSE_MS * nodes.list().length);
  };
  const tasks = backgroundTasks(supervisor, [
    { name: 'update the members of etcd', run: update, maxRetryMs: MAX_RETRY_MS },
    { name: 'reach the members of etcd', run: () => requirePorts(parts, members), ...PORTS },
  ]);
  const close = async (): Promise<void> => {
    await tasks.close();
    etcd.close();
  };
  return { members, serve: () => tasks.serve(), close };
}

/** Rejects if a port of etcd is blocked. Hosts without a member check only while etcd does not answer. */
async function requirePorts(parts: Sources, { known }: ClusterMembers): Promise<void> {
  const { managed, cluster, hosts } = parts;
  const { membership } = managed;
  if (membership === undefined || managed.isLeaving || missingPlace(parts) !== undefined) return;
  const isMember = membership.etcd !== undefined;
  const answers = (): Promise<boolean> =>
    cluster!.store.probe().then(
      () => true,
      () => false,
    );
  if (!isMember && (await Promise.race([answers(), sleep(ANSWER_MS, false, { ref: false })]))) return;
  const urls = isMember && known.length > 0 ? known.map(({ peerUrl }) => peerUrl) : membership.urls;
  const targets = urls
    .map(addressIn)
    .filter((address) => address !== membership.address)
    .map((address) => ({
      address,
      name: [...hosts!.peers].find(([, peer]) => peer.address === address)?.[0],
    }));
  const closed = await closedPorts(
    targets,
    isMember ? [CLIENT_PORT, PEER_PORT] : [CLIENT_PORT],
    managed.ownPair(),
  );
  if (closed.length > 0) throw new Error(closed.join('; '));
}
