/**
 * Starts the background tasks of a cluster that weir manages itself, which means that weir runs its etcd and issues its
 * certificates (`weir cluster init`). On every host, the tasks admit hosts that run `weir cluster join`, keep the
 * members of etcd complete, renew this host's certificate, and refuse revoked ones. With the user's own etcd, none of
 * them runs.
 */
import type { Server } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { backgroundTasks, type Subsystem, type Task } from '../../../base/core/index.ts';
import type { AuditLog, Environment } from '../../../base/feature/index.ts';
import { openEtcdMembership, type Store, type Watch } from '../../../base/kvstore/index.ts';
import {
  acceptVisitor,
  addressIn,
  admit,
  announceVisitors,
  answerCheck,
  CLIENT_PORT,
  closedPorts,
  type Cluster,
  ClusterMembers,
  extend,
  findObstacle,
  isRevoked,
  keepAuthorityKey,
  type ManagedCluster,
  PEER_PORT,
  recordCertificate,
  renewExpired,
  requireToken,
  serveJoins,
  Silence,
  watchHosts,
  Turn,
  watchRevoked,
} from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { Networks } from '../../../network/endpoint/index.ts';
import {
  addressOfNode,
  mdnsAddresses,
  missingJoinedAddress,
  type PolicyRepository,
} from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import type { Encryption } from '../encryption/encryption.ts';
import { isWanted } from '../encryption/setting.ts';
import type { ClusterHosts } from '../hosts.ts';
import { evictHost } from './evict-host.ts';
import { requireCurrent } from './recovery.ts';
import { Turnover } from './turnover.ts';

const UPDATE_MS = 2_000;
/**
 * Every host regularly checks the members of etcd. In a large cluster, the interval is this time multiplied by the
 * number of hosts, so that all together send at most 100 requests a second.
 */
const UPDATE_PAUSE_MS = 10;
const RENEW_MS = 3_600_000;
/** The intervals of the tasks that renew an expired certificate, and that copy the CA's key for such a renewal. */
const EXPIRY = { everyMs: 60_000, maxRetryMs: 5_000 };
/**
 * The interval at which this host checks with other hosts whether it was evicted. It cannot read that from etcd, which
 * refuses an evicted host's certificate.
 */
const EVICTION_CHECK_MS = 5_000;
/** Interval for checking the file with revoked certificates, which is also written after each change. */
const REVOCATION_CHECK_MS = 60_000;

/**
 * The intervals for checking whether a host that has disappeared has run `weir cluster recover`, and so is in a new
 * cluster.
 */
const MISSING = { afterMs: 3_000, everyMs: 5_000, maxRetryMs: 5_000 };

/** The key of the lock under which a dead host is evicted. */
const EVICTION_TURN = 'eviction/turn';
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
  auditLog: AuditLog;
}

type Tasks = Required<Pick<Subsystem, 'serve' | 'close'>>;

/**
 * Returns the steps that start and stop the tasks. It does nothing if the user manages the etcd of the cluster. `members`
 * of the result returns undefined until `serve` has run.
 */
export function openManagedCluster(
  environment: Environment,
  parts: Sources,
  { cluster, onEvicted }: { cluster: Cluster; onEvicted: () => Promise<void> },
): Tasks & { members: () => ClusterMembers | undefined } {
  const { managed } = parts;
  const { restart, supervisor } = environment;
  let joins: Server | undefined;
  const departures = openTurnover(environment, parts, cluster);
  // The server is started in a task, which is retried while the port is in use.
  const admission = backgroundTasks(supervisor, [
    // This task fails, and so warns in `weir status`, if another host has recovered the cluster without this one.
    { name: 'reach all hosts of the cluster', run: () => requireCurrent(parts), ...MISSING },
    {
      name: 'admit hosts to the cluster',
      run: async () => void (joins = await openJoins(environment, parts, cluster, departures.turnover)),
    },
  ]);
  let endAnnouncement: (() => void) | undefined;
  const opened: Tasks[] = [];
  let members: ClusterMembers | undefined;
  return {
    members: () => members,
    serve: async () => {
      if (managed.membership === undefined) return;
      opened.push(departures);
      await admission.serve();
      endAnnouncement = await managed.announce(mdnsAddresses(parts));
      if (restart === undefined) return departures.serve();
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

/** Follows which hosts are silent. A host that runs etcd also evicts the temporary ones among them. */
function openTurnover(
  { log, supervisor }: Environment,
  parts: Sources,
  cluster: Cluster,
): Tasks & { turnover: Turnover } {
  const { managed, auditLog } = parts;
  const [{ store, nodes, node }, hosts] = [cluster, parts.hosts!];
  const silence = new Silence({
    isConnected: () => store.isConnected === true && nodes.isKnown,
    hasEntry: (name) => nodes.isPresent(name),
    reachability: (name) => hosts.health.of(name)?.state,
  });
  let members: ReturnType<typeof watchHosts> | undefined;
  const all = (): Map<string, string | undefined> =>
    new Map([
      ...(members?.names() ?? []).map((name) => [name, undefined] as const),
      ...Array.from(hosts.peers, ([name, { address }]) => [name, address] as const),
      ...nodes.list().map(({ name, address }) => [name, address] as const),
    ]);
  const evict = async (host: string, cause: string): Promise<void> => {
    await evictHost({ cluster, managed, log }, host, { keepsTokens: true });
    log.info('evicted a dead host', { host, cause });
    auditLog.write({ origin: 'agent' }, { event: 'cluster.evict', host });
  };
  const turn = new Turn(store, nodes, node, EVICTION_TURN);
  const turnover = new Turnover({ store, node, silence, hosts: all, turn, evict, log });
  const review = (): void => silence.review(all().keys());
  const run = async (): Promise<void> => {
    review();
    if (managed.membership?.etcd !== undefined) await turnover.removeTemporary();
  };
  const tasks = backgroundTasks(supervisor, [
    { name: 'evict temporary hosts that are silent', everyMs: UPDATE_MS, run },
  ]);
  const serve = async (): Promise<void> => {
    members = watchHosts(store, review);
    for (const event of [nodes.onPresence, hosts.health.onChange]) event.add(review);
    await tasks.serve();
  };
  return { turnover, serve, close: async () => (members?.close(), tasks.close()) };
}

/** Starts the server that admits other hosts. */
function openJoins(
  { log }: Environment,
  parts: Sources,
  { store, urls, nodes }: Cluster,
  turnover: Turnover,
): Promise<Server> {
  const { managed, datapath } = parts;
  const pair = managed.ownPair();
  const check = (request: unknown, source: string): Promise<unknown> => {
    const { node: name, address: joined, etcd } = managed.membership!;
    const address = addressOfNode(parts) ?? joined;
    const { mtu } = datapath.hosts.interfaceOf(address);
    // Other hosts reach etcd only at the address with which this host has joined.
    const own = { name, address, mtu, source, hasEtcd: etcd !== undefined && address === joined };
    return answerCheck(store, request, own, (other) => managed.welcome(other));
  };
  return serveJoins({
    pair,
    authority: pair.authority,
    check,
    log: log.child('cluster'),
    admit: async (request, source) => {
      await requireToken(store, request.secret);
      turnover.requireRoom(request, request.replaces === true);
      const admission = await admit(store, request, { urls, names: nodes.list().map(({ name }) => name) });
      await announceVisitors(store, [request.address, source]);
      const phase = parts.encryption?.setting.current?.phase ?? 'off';
      return { ...admission, isEncrypted: isWanted({ phase }) };
    },
    visit: async (proof, source) => {
      const isKnown = datapath.ipcache.sources.nodes.some(({ address }) => address === source);
      if (!isKnown) await acceptVisitor(store, pair.authority, { proof, source });
    },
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
    move: (address) => managed.move(store, { address, card: datapath.hosts.interfaceOf(address).name }),
    openAt: (others) => openEtcdMembership({ ...access, urls: others }),
  });
  const update = async (): Promise<number> => {
    await members.check();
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
  if (membership === undefined || managed.isLeaving || missingJoinedAddress(parts) !== undefined) return;
  const isMember = membership.etcd !== undefined;
  const answers = (): Promise<boolean> =>
    cluster!.store.probe().then(
      () => true,
      () => false,
    );
  if (!isMember && cluster!.store.isConnected === true) return;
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

export interface CertificateOptions {
  managed: ManagedCluster;
  store: Store;
  /** Returns the addresses of the other hosts. */
  others: () => string[];
  restart: () => void;
  onEvicted: () => Promise<void>;
}

/**
 * Background tasks for the certificates of a cluster that weir manages itself. Renews the certificate of this host,
 * refuses revoked ones, and detects that its own was revoked.
 */
export function openCertificates(
  { supervisor, config }: Environment,
  { managed, store, others, restart, onEvicted }: CertificateOptions,
): Required<Pick<Subsystem, 'serve' | 'close'>> {
  const record = (): Promise<void> =>
    recordCertificate(store, config.nodeName, managed.ownPair().certificate);
  const renew = async (): Promise<void> => {
    if (await managed.renew(store)) restart();
  };
  const renewIfExpired = async (): Promise<void> => {
    if (await renewExpired(managed, others())) restart();
  };
  const checkEviction = async (): Promise<void> => {
    if (store.isConnected === true) return;
    const isConnected = await store.probe().then(
      () => true,
      () => false,
    );
    // A host that is leaving has revoked its certificate itself.
    if (!isConnected && (await managed.wasEvicted()) && !managed.isLeaving) await onEvicted();
  };
  const tasks = backgroundTasks(supervisor, [
    { name: 'record the certificate of this host', run: record },
    { name: 'check whether this host was evicted', everyMs: EVICTION_CHECK_MS, run: checkEviction },
    { name: 'renew the certificate of this host', everyMs: RENEW_MS, run: renew },
    { name: 'renew an expired certificate', ...EXPIRY, run: renewIfExpired },
    { name: 'keep the key of the CA', ...EXPIRY, run: () => keepAuthorityKey(managed, store) },
  ]);
  let revoked: readonly string[] | undefined;
  const refuseRevoked = async (): Promise<void> => {
    if (revoked !== undefined && managed.membership !== undefined) await managed.setRevoked(revoked);
  };
  let refusing: Task | undefined;
  let revocations: Watch | undefined;
  return {
    serve: async () => {
      const everyMs = REVOCATION_CHECK_MS;
      refusing = supervisor.start({ name: 'refuse revoked certificates', everyMs, run: refuseRevoked });
      revocations = watchRevoked(store, (serials) => {
        revoked = serials;
        refusing?.wake();
      });
      await tasks.serve();
    },
    close: async () => {
      revocations?.close();
      await refusing?.stop();
      await tasks.close();
    },
  };
}
