/** The shared store of the cluster, and the claims of this host in it. A single host has neither. */
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, type Log, monotonicClock, type Subsystem } from '../base/core/index.ts';
import type { Environment } from '../base/feature/index.ts';
import { openEtcdStore, type Store } from '../base/kvstore/index.ts';
import type { Access, Certificates, Cluster } from './cluster.ts';
import { checkFormat, markFormat, watchFormat } from './format.ts';
import { ManagedCluster } from './managed/managed-cluster.ts';
import { CERTIFICATE_FILES, type Membership } from './managed/membership.ts';
import { Confirmations } from './nodes/confirmations.ts';
import { Nodes } from './nodes/nodes.ts';
import type { ClusterConfig } from './settings.ts';
import { Claims } from './claims/claims.ts';
import { IdentityBlocks } from './claims/identity-blocks.ts';
import { Slices } from './claims/slices.ts';

/** Prefix of the keys in the host's own store that belong to its cluster. */
const LOCAL = 'cluster/';
/** Key of the host's id in its own store. */
const ID = 'node/id';
/** Key of the name with which the host has last used its id. */
const NAME = 'node/name';

/** Host name in the certificates of hosts, because TLS does not allow an IP address as the name of a server. */
export const SERVER_NAME = 'localhost';
const START_MS = 20_000;
const RETRY_MS = 200;
/** Time that a start waits for the format version. A host has to start without etcd, too. */
const FORMAT_MS = 1_000;

/**
 * Throws HostError ETCD_CERTIFICATES if a file cannot be read.
 * @error ETCD_CERTIFICATES The folder `etcd-certificates` needs readable files `ca.crt`, `client.crt` and `client.key`.
 */
function certificatesIn(folder: string): Certificates {
  const read = (name: string): Buffer => {
    try {
      return readFileSync(join(folder, name));
    } catch (cause) {
      throw new HostError('ETCD_CERTIFICATES', `read ${join(folder, name)}`, {
        cause,
        hint: `the folder needs ${Object.values(CERTIFICATE_FILES).join(', ')}`,
      });
    }
  };
  return {
    authority: read(CERTIFICATE_FILES.authority),
    certificate: read(CERTIFICATE_FILES.certificate),
    key: read(CERTIFICATE_FILES.key),
  };
}

/** Returns undefined if this host belongs to no cluster. */
function storeAccess(config: ClusterConfig, managed: ManagedCluster): Access | undefined {
  const { kvstore, etcd: urls, etcdCertificates: folder, clusterName: cluster } = config;
  if (kvstore === 'etcd') return { urls, cluster, ...(folder && { certificates: certificatesIn(folder) }) };
  const { membership } = managed;
  if (membership === undefined) return undefined;
  const certificates = certificatesIn(managed.folder.path);
  const nearest = membership.etcd && { nearest: managed.clientUrl(membership.address) };
  const { urls: members, cluster: name } = membership;
  return { urls: members, cluster: name, certificates, serverName: SERVER_NAME, ...nearest };
}

/** Returns the prefix of all keys of a cluster. */
export function keyPrefix({ cluster }: Pick<Access, 'cluster'>): string {
  return `/weir/${cluster}/`;
}

/** Opens the shared store. Does not wait until it answers. */
export function openShared({ cluster, ...access }: Access, log: Log): Promise<Store> {
  return openEtcdStore({ ...access, prefix: keyPrefix({ cluster }), log });
}

/** Whether an error says that the cluster's data has another format. */
export function isUnreadable(error: unknown): boolean {
  return error instanceof HostError && error.code === 'STORE_VERSION';
}

/** Repeats a call to etcd until it succeeds. Rejects after a timeout. */
export async function repeated<T>(call: () => Promise<T>, ms = START_MS): Promise<T> {
  for (const end = monotonicClock.now() + ms; ; await sleep(RETRY_MS))
    try {
      return await call();
    } catch (error) {
      if (isUnreadable(error) || monotonicClock.now() > end) throw error;
    }
}

/**
 * Returns the id of this host. It gets a new one if it enters a cluster with another name than before, because its disk
 * may be a copy. With the same name, it gets the claims back that it has kept when it left.
 */
async function loadNodeId(local: Store, name: string): Promise<string> {
  const id = (await local.get(ID))?.value as string | undefined;
  const isRenamed = (await local.get(NAME))?.value !== name;
  const isSameHost = !isRenamed || (await local.list(LOCAL)).length > 0;
  const kept = id !== undefined && isSameHost ? id : randomUUID();
  if (kept !== id) await local.put(ID, kept);
  // also for a host from an earlier version; a full disk must not keep it from starting
  if (isRenamed) await local.put(NAME, name).catch(() => {});
  return kept;
}

/** Opens the claims of this host. */
export async function openClaims(
  { config, log }: Pick<Environment<ClusterConfig>, 'config' | 'log'>,
  { local, shared }: { local: Store; shared: Store },
): Promise<{ id: string; claims: Claims; blocks: IdentityBlocks }> {
  const id = await loadNodeId(local, config.nodeName);
  const claims = new Claims({ local, shared, id, name: config.nodeName, log: log.child('cluster') });
  await claims.load();
  return { id, claims, blocks: new IdentityBlocks(claims) };
}

/**
 * Claims everything that this host needs to start in a cluster, and returns its id. Rejects if the shared store does not
 * answer.
 */
export async function prepare(
  environment: Pick<Environment<ClusterConfig>, 'config' | 'log'>,
  stores: { local: Store; shared: Store },
  waitMs?: number,
): Promise<string> {
  await repeated(() => stores.shared.probe(), waitMs);
  await repeated(() => markFormat(stores.shared), waitMs);
  const { id, blocks } = await openClaims(environment, stores);
  await claimFirst(blocks);
  return id;
}

async function claimFirst(blocks: IdentityBlocks): Promise<void> {
  if (blocks.list().length === 0) await repeated(async () => void (await blocks.extend()));
}

/** Returns the environment with the name that this host has in its cluster. */
function withName<T extends Environment<ClusterConfig>>(
  environment: T,
  nodeName = environment.config.nodeName,
): T {
  return { ...environment, config: { ...environment.config, nodeName } };
}

/** In the configuration: the address that this host has in a cluster that weir manages. */
export interface JoinedAddress {
  joined?: Pick<Membership, 'address' | 'card'>;
}

/** Returns the environment with the name and the address that this host has in its cluster. */
export function withMembership<T extends Environment<ClusterConfig>>(
  environment: T,
  cluster: Cluster | undefined,
  { membership }: ManagedCluster,
): T {
  const config: typeof environment.config & JoinedAddress = {
    ...environment.config,
    ...(membership && { joined: membership }),
  };
  return withName({ ...environment, config }, cluster?.node);
}

/** Rejects if the shared store has another format, or if it is not reachable and the host is new in the cluster. */
export async function openCluster(
  environment: Environment<ClusterConfig>,
  local: Store,
): Promise<Subsystem & { cluster: Cluster | undefined; managed: ManagedCluster }> {
  const { config, log } = environment;
  const { stateDir, nodeName } = config;
  const managed = new ManagedCluster({ stateDir, node: nodeName, log: log.child('cluster') });
  const access = storeAccess(config, managed);
  if (access === undefined) {
    for (const { key } of await local.list(LOCAL)) await local.delete(key);
    return { cluster: undefined, managed };
  }
  const node = config.kvstore === 'etcd' ? nodeName : managed.node;
  if (node !== nodeName) log.warn('this host keeps the name with which it has joined', { name: node });
  await managed.start();
  const store = await openShared(access, log.child('etcd'));
  await checkFormat(store, sleep(FORMAT_MS, undefined));
  const { id, claims, blocks } = await openClaims(withName(environment, node), { local, shared: store });
  const nodes = new Nodes({ store, name: node, id, log: log.child('cluster') });
  const confirmations = new Confirmations({
    store,
    node,
    put: (key, value) => nodes.put(key, value),
    count: () => nodes.list().length,
  });
  if (blocks.list().length === 0) await repeated(() => markFormat(store));
  await claimFirst(blocks);
  // the next start refuses the data
  const format = watchFormat(store, () => environment.restart?.());
  const close = async (): Promise<void> => {
    format.close();
    await nodes.close();
    await store.close();
  };
  const { urls, cluster: name } = access;
  const cluster = {
    id,
    node,
    access,
    name,
    urls,
    store,
    nodes,
    confirmations,
    claims,
    blocks,
    slices: new Slices(claims, store),
  };
  return { cluster, managed, close };
}
