/**
 * The agent's side of `weir cluster init`, `join`, `token`, `leave`, `evict`, `backup`, `restore` and `recover`. Most
 * of them are only for a cluster that weir manages itself, which means that weir runs its etcd and issues its
 * certificates.
 *
 * The agent opens the shared store only at its start. So a command that changes this host's membership stores the
 * change, answers the client, and then restarts the agent.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type api,
  cidrContains,
  describeError,
  distantTimeout,
  parseCidr,
  UserError,
} from '../../../base/core/index.ts';
import { openEtcdMembership } from '../../../base/kvstore/index.ts';
import {
  addressIn,
  BACKED_UP,
  createLastingToken,
  createToken,
  decodeToken,
  FORMAT_VERSION,
  keepAuthority,
  type Membership,
  type AdvertisedAddress,
  keyPrefix,
  prepare,
  withRetries,
  revokeCertificates,
  revokeTokens,
  TEMPORARY,
} from '../../../cluster/index.ts';
import { addressOfNode, PENDING_KEY } from '../../../network/index.ts';
import { admitToEncryption } from '../encryption/admission.ts';
import { requireCluster } from './cluster-view.ts';
import { evictHost, removeMember } from './evict-host.ts';
import { chooseAdvertisedAddress } from './advertised-address.ts';
import { confirmMembership, joinCluster, leaving, openStoreOf } from './join.ts';
import { collectRemains, requireLost, withRecoveryHint } from './recovery.ts';
import type { Sources } from './sources.ts';

/** Delay before the agent restarts, so that the client gets the response. */
export const RESTART_MS = 100;
/** Time limit for leaving a cluster that may not answer. */
const LEAVE_MS = 5_000;
const LEAVE = 'leave it first with `weir cluster leave`';
const RESTORE = `restore its policy with \`weir policy import --replace-all BACKUP\`, or ${LEAVE}`;

export class ClusterCommands {
  readonly #parts: Sources;

  constructor(parts: Sources) {
    this.#parts = parts;
  }

  /** Creates a cluster with this host, and with the entries of a backup. Returns a token for others, also if the cluster exists. */
  init({
    address,
    backup,
    force,
  }: {
    address?: string;
    backup?: api.ClusterBackup;
    force?: boolean;
  }): Promise<api.JoinToken> {
    return this.#serially(async () => {
      if (backup === undefined && this.#isInitialized(address))
        return {
          ...(await this.token({ rotate: false })),
          address: this.#membership().address,
          isUnchanged: true,
        };
      this.#requireNoCluster(backup === undefined ? LEAVE : RESTORE);
      if (backup !== undefined && force !== true)
        for (const guard of this.#parts.membershipHooks.guards) guard.checkRestore?.(backup);
      const cluster = backup?.cluster ?? this.#parts.config.clusterName;
      return this.#create(
        { cluster, entries: backup?.entries ?? [] },
        chooseAdvertisedAddress(this.#parts, { address }),
      );
    });
  }

  /** Whether this host runs in a cluster as `init` would create it. */
  #isInitialized(address: string | undefined): boolean {
    const { managed, config, cluster } = this.#parts;
    const { membership } = managed;
    if (membership === undefined || cluster === undefined) return false;
    return (
      membership.cluster === config.clusterName && (address ?? membership.address) === membership.address
    );
  }

  /**
   * Continues a cluster whose etcd is lost with this host, and with new certificates. Returns a token for the others.
   * Rejects with UserError CLUSTER_WORKS if that is not needed.
   */
  recover({ address }: { address?: string }): Promise<api.JoinToken> {
    return this.#serially(async () => {
      const { managed } = this.#parts;
      const { cluster } = this.#membership();
      const advertised = chooseAdvertisedAddress(this.#parts, { address });
      await requireLost(this.#parts);
      const copy = await this.#readBackupEntries().catch(() => []);
      const { entries, formerHosts } = await collectRemains(this.#parts, copy);
      return {
        ...(await managed.replace(() =>
          this.#create({ cluster, entries }, advertised, { isRecovery: true }),
        )),
        formerHosts,
      };
    });
  }

  /**
   * Starts etcd with a new CA, fills it with `entries` and this host's data, and returns a join token. Undoes that on
   * failure.
   */
  async #create(
    { cluster, entries }: Omit<api.ClusterBackup, 'version'>,
    advertised: AdvertisedAddress,
    { isRecovery = false } = {},
  ): Promise<api.JoinToken> {
    const { managed, config, policy, store: local } = this.#parts;
    const authority = await managed.init(cluster, advertised, config.nodeName);
    const membership = managed.membership!;
    const store = await openStoreOf({ membership, files: managed.ownPair() }, this.#parts.log);
    try {
      await prepare(this.#parts, { local, shared: store });
      await keepAuthority(store, authority);
      for (const { key, value } of entries) await store.put(key, value);
      // A recovered cluster is not a new one, and keeps its setting.
      if (!isRecovery) await admitToEncryption(store, { config, address: membership.address });
      await policy.initialize(store);
      for (const data of this.#parts.membershipHooks.data) await data.share(local, store);
      const token = await createToken(store, membership, [membership.address]);
      this.#restart();
      return { token, address: membership.address };
    } catch (error) {
      await managed.leave();
      throw error;
    } finally {
      await store.close();
    }
  }

  /** Joins the cluster of a token. Changes nothing if this host belongs to it already. `isReturn` is for returning.ts. */
  join(request: api.JoinRequest, { isReturn = false } = {}): Promise<api.JoinedCluster> {
    return this.#serially(async () => {
      const token = decodeToken(request.token);
      if (this.#parts.managed.isLeaving) throw leaving();
      if (this.#parts.managed.belongsTo(token)) return confirmMembership(this.#parts, request, token);
      this.#requireNoCluster();
      const joined = await joinCluster(this.#parts, { ...request, isReturn }, token);
      this.#restart();
      return joined;
    });
  }

  /** Returns a new token for other hosts. With `rotate`, all earlier ones become invalid. */
  async token({ rotate }: { rotate: boolean }): Promise<api.JoinToken> {
    const { cluster } = this.#parts;
    const membership = this.#membership();
    if (rotate) await revokeTokens(cluster!.store);
    const hosts = [...new Set([membership.address, ...this.#lastingAddresses()])];
    return { token: await createToken(cluster!.store, membership, hosts) };
  }

  /** Returns the lasting token with this name, and creates it if need be. */
  async lastingToken(wanted: Omit<api.LastingToken, 'createdAt'>): Promise<api.JoinToken> {
    const membership = this.#membership();
    const { store } = requireCluster(this.#parts);
    return { token: await createLastingToken(store, membership, this.#lastingAddresses(), wanted) };
  }

  /** Returns the addresses of the hosts that are likely to stay: first the members of etcd, and none that is temporary. */
  #lastingAddresses(): string[] {
    const { urls, nodes } = requireCluster(this.#parts);
    const others = nodes
      .list()
      .flatMap(({ address, isTemporary }) => (isTemporary || address === '' ? [] : address));
    return [...new Set([...urls.map(addressIn), ...others])];
  }

  /**
   * Leaves the cluster. With `force`, it does so even if the cluster does not answer or would lose its data, or if an
   * SSH connection would be cut.
   */
  leave({ force }: { force: boolean }): Promise<api.JoinedCluster> {
    return this.#serially(async () => {
      const { managed, containers, hosts } = this.#parts;
      const { cluster: name } = this.#membership();
      if (!force) for (const guard of this.#parts.membershipHooks.guards) guard.checkLeave?.();
      managed.isLeaving = true;
      try {
        if (force)
          await Promise.race([
            this.#removeHost(force),
            sleep(distantTimeout(LEAVE_MS, this.#parts.cluster?.store.roundTripMs), undefined, {
              ref: false,
            }),
          ]);
        else await this.#removeHost(force);
      } catch (error) {
        managed.isLeaving = false;
        containers!.resume();
        hosts!.resume();
        this.#parts.cluster!.claims.resume();
        this.#parts.cluster!.nodes.resume();
        throw error;
      }
      await managed.leave();
      this.#restart();
      return { name };
    });
  }

  /**
   * Evicts another host that cannot leave itself. If it starts again, it leaves the cluster. Can be repeated after a
   * failure.
   * @error NODE_IS_LOCAL `weir cluster evict` has got the name of the host on which it runs. It removes only other
   * hosts. To remove this one, use `weir cluster leave`.
   * @error NODE_NOT_FOUND `weir cluster evict` has got a name that no host of the cluster has. A host's name is its
   * setting `node-name`, and `weir node list` shows the names.
   */
  async evict(name: string): Promise<api.Eviction> {
    const { config, managed, log } = this.#parts;
    const cluster = requireCluster(this.#parts);
    if (config.nodeName === name)
      throw new UserError('NODE_IS_LOCAL', `${name} is this host`, { hint: 'use `weir cluster leave`' });
    try {
      return await evictHost({ cluster, managed, log }, name);
    } catch (error) {
      throw withRecoveryHint(this.#parts, error);
    }
  }

  /** Returns the entries from which a new cluster can be created. Works with a single member of etcd. */
  async backUp(): Promise<api.ClusterBackup> {
    const { name } = requireCluster(this.#parts);
    try {
      // The record of an unconfirmed policy change is left out, because a restored policy must not be rolled back.
      const entries = (await this.#readBackupEntries()).filter(({ key }) => key !== PENDING_KEY);
      return { version: FORMAT_VERSION, cluster: name, entries };
    } catch (error) {
      throw withRecoveryHint(this.#parts, error);
    }
  }

  /** Reads the entries that belong in a backup from a member of etcd. That needs no quorum. */
  async #readBackupEntries(): Promise<api.ClusterBackup['entries']> {
    const { access } = requireCluster(this.#parts);
    const etcd = await openEtcdMembership(access);
    try {
      const prefix = keyPrefix(access);
      const entries = (await Promise.all(BACKED_UP.map((each) => etcd.copy(prefix + each)))).flat();
      return entries.map(({ key, value }) => ({ key: key.slice(prefix.length), value }));
    } finally {
      etcd.close();
    }
  }

  /**
   * Removes this host from etcd, and releases its "claims": the slices of subnets and blocks of identity numbers that
   * are reserved for it. It keeps the slices in which its containers and services still have addresses.
   */
  async #removeHost(force: boolean): Promise<void> {
    const { cluster, containers, hosts, services, config, log } = this.#parts;
    const inUse = [
      ...containers!.own.addresses().map(({ address }) => address),
      ...services.list().flatMap(({ addresses }) => addresses),
    ];
    // Only slices of subnets have a slash. Other claims, such as blocks of identity numbers, are always released.
    const isUnused = (part: string): boolean =>
      !part.includes('/') || !inUse.some((address) => cidrContains(parseCidr(part), address));
    const steps = [
      // A cloned machine would otherwise remove the records and claims of its original.
      () => cluster!.nodes.requireUnique(addressOfNode(this.#parts)),
      () => this.#leaveEtcd(),
      // The steps are retried, because etcd may have to elect a leader first.
      () => withRetries(() => containers!.withdraw()),
      () => withRetries(() => hosts!.withdraw()),
      () => withRetries(() => cluster!.claims.releaseAll(isUnused)),
      () => withRetries(() => cluster!.nodes.withdraw()),
      () => withRetries(async () => void (await cluster!.store.delete(TEMPORARY + config.nodeName))),
      () => withRetries(async () => void (await revokeCertificates(cluster!.store, config.nodeName))),
    ];
    for (const step of steps)
      try {
        await step();
      } catch (error) {
        if (!force || (error instanceof UserError && error.code === 'NODE_IS_COPY')) throw error;
        log.warn('left a cluster that may still list this host', { reason: describeError(error) });
      }
  }

  /** Removes this host from the members of etcd, unless it is the last host of the cluster. */
  async #leaveEtcd(): Promise<void> {
    const { managed, cluster } = this.#parts;
    const membership = this.#membership();
    if (membership.etcd === undefined || !(await cluster!.blocks.hasOtherHosts())) return;
    const etcd = await openEtcdMembership(cluster!.access);
    try {
      const own = (await etcd.list()).find(({ peerUrl }) => peerUrl === managed.peerUrl(membership));
      if (own !== undefined) await removeMember(etcd, own);
    } finally {
      etcd.close();
    }
  }

  /** Runs one membership command at a time. A second command waits, and then sees the result of the first one. */
  #serially<T>(command: () => Promise<T>): Promise<T> {
    return this.#parts.managed.commands.run('', command);
  }

  #restart(): void {
    setTimeout(() => this.#parts.restart?.(), RESTART_MS);
  }

  #requireNoCluster(hint = LEAVE): void {
    const { cluster } = this.#parts;
    if (cluster !== undefined)
      throw new UserError('CLUSTER_EXISTS', `this host belongs to cluster ${cluster.name} already`, { hint });
  }

  /**
   * @error CLUSTER_NOT_MANAGED `weir cluster token`, `leave` and `recover` work only in a cluster whose etcd weir runs,
   * which `weir cluster init` creates. This host belongs to no cluster, or uses
   * [your own etcd](etcd.md#with-your-own-etcd).
   */
  #membership(): Membership {
    const { membership } = this.#parts.managed;
    if (membership !== undefined) return membership;
    throw new UserError('CLUSTER_NOT_MANAGED', 'this host belongs to no cluster that weir manages', {
      hint: 'create one with `weir cluster init`',
    });
  }
}
