/**
 * Runs etcd on three hosts of a cluster that weir manages, as soon as it has three. The next member is the first host
 * in alphabetical order that has etcd installed, so hosts need no further coordination. That host also replaces a
 * member that is lost.
 */
import { networkInterfaces } from 'node:os';
import { describeError, monotonicClock } from '../../base/index.ts';
import type { Log } from '../../base/index.ts';
import type { EtcdMember, EtcdMembership } from '../../kvstore/index.ts';
import type { Nodes } from '../nodes/nodes.ts';
import type { ManagedCluster } from './managed-cluster.ts';
import type { Membership } from './membership.ts';

export interface ClusterMembersOptions {
  managed: ManagedCluster;
  nodes: Nodes;
  etcd: EtcdMembership;
  /** Opens the members of etcd at other URLs. */
  openAt: (urls: string[]) => Promise<EtcdMembership>;
  /** URLs that this agent uses. */
  urls: readonly string[];
  /** Returns the address of this host, or undefined if it has none. */
  address: () => string | undefined;
  /** Stores the new address of this host. */
  move: (address: string) => Promise<void>;
  restart: () => void;
  log: Log;
}

const WANTED = 3;
/** Time without its address after which a host uses another one. At boot, the address can be missing for some time. */
const MOVE_MS = 30_000;

export class ClusterMembers {
  readonly #options: ClusterMembersOptions;
  /** Whether none of the etcd members that this agent uses has answered. */
  #isCut = false;
  /** When this host was first without its address in the cluster. */
  #lostSince: number | undefined;

  constructor(options: ClusterMembersOptions) {
    this.#options = options;
  }

  /** Makes the next change, if one is needed. Rejects if etcd does not answer. */
  async update(): Promise<void> {
    const { managed } = this.#options;
    const { membership } = managed;
    if (membership === undefined || managed.isLeaving) return;
    await managed.start(); // if etcd has ended
    const members = await this.#list();
    if (managed.isLeaving) return;
    const own = members.find(({ peerUrl }) => peerUrl === managed.peerUrl(membership));
    const address = this.#newAddress(membership);
    const hasOther = members.some((member) => member !== own && !member.isLearner);
    if (address !== undefined && hasOther) await this.#move(address, own);
    else if (!(await this.#removeLost(membership, members))) await this.#change(membership, members, own);
  }

  /** Removes a member whose agent and etcd are gone, if this host can replace it. Returns whether it did. */
  async #removeLost(membership: Membership, members: readonly EtcdMember[]): Promise<boolean> {
    const { etcd, managed, nodes, log } = this.#options;
    if (membership.etcd !== undefined || this.#candidate(members) !== membership.node) return false;
    // a member that has never started has no name
    const present = new Set(nodes.list().map(({ address }) => managed.peerUrl({ ...membership, address })));
    for (const { id, name, peerUrl, clientUrl } of members) {
      if (present.has(peerUrl) || !nodes.isLost(name)) continue;
      if (clientUrl !== '' && (await etcd.stateOf(clientUrl).catch(() => undefined)) !== undefined) continue;
      await etcd.remove(id);
      log.warn('this host replaces a lost member of etcd', { host: name });
      return true;
    }
    return false;
  }

  async #change(
    membership: Membership,
    members: readonly EtcdMember[],
    own: EtcdMember | undefined,
  ): Promise<void> {
    const { managed, etcd, log } = this.#options;
    if (membership.etcd !== undefined && own === undefined) await managed.retire();
    else if (membership.etcd === undefined && own !== undefined) await etcd.remove(own.id);
    else if (membership.etcd === undefined && this.#isNext(membership, members)) {
      await etcd.add(managed.peerUrl(membership));
      const peers = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
      await managed.becomeMember(peers);
      log.info('this host is a member of etcd now');
    } else if (own?.isLearner === true)
      await etcd
        .promote(own.id)
        .catch((error: unknown) =>
          log.debug('cannot promote the new member of etcd yet', { reason: describeError(error) }),
        );
    else await this.#updateUrls(membership, members);
  }

  /** Lists the members of etcd. If none of the known ones answers, tries all hosts of the cluster. */
  async #list(): Promise<EtcdMember[]> {
    const { etcd, nodes, managed, openAt } = this.#options;
    this.#isCut = false;
    try {
      return await etcd.list();
    } catch (error) {
      this.#isCut = true;
      const addresses = nodes.list().flatMap(({ address }) => address || []);
      if (addresses.length === 0) throw error;
      const others = await openAt(addresses.map((address) => managed.clientUrl(address)));
      try {
        return await others.list();
      } finally {
        others.close();
      }
    }
  }

  /** Returns another address of this host if it has lost the one in the cluster for good. */
  #newAddress({ address: before }: Membership): string | undefined {
    const present = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
    const address = this.#options.address();
    const isLost = address !== before && present.every((other) => other.address !== before);
    this.#lostSince = isLost ? (this.#lostSince ?? monotonicClock.now()) : undefined;
    const lostMs = monotonicClock.now() - (this.#lostSince ?? Infinity);
    return lostMs >= MOVE_MS ? address : undefined;
  }

  /** Removes this host from the members of etcd. With the new address, it can become one again. */
  async #move(address: string, own: EtcdMember | undefined): Promise<void> {
    const { managed, etcd, nodes, move, restart } = this.#options;
    await nodes.requireUnique(address); // on a copy of a host, `own` is the member of the original
    if (own !== undefined) await etcd.remove(own.id);
    if (managed.membership?.etcd !== undefined) await managed.retire();
    await move(address);
    restart();
  }

  #isNext({ node }: Membership, members: readonly EtcdMember[]): boolean {
    const nodes = this.#options.nodes.list();
    if (nodes.length < WANTED || members.length >= WANTED || members.some(({ isLearner }) => isLearner))
      return false;
    return this.#candidate(members) === node;
  }

  /** Returns the name of the host that becomes the next member. */
  #candidate(members: readonly EtcdMember[]): string | undefined {
    const names = new Set(members.map(({ name }) => name));
    return this.#options.nodes.list().find(({ name, canStore }) => canStore && !names.has(name))?.name;
  }

  /**
   * Stores the URLs of the members. The agent restarts when it can use three, or when the ones that it uses do not
   * exist any more.
   */
  async #updateUrls(membership: Membership, members: readonly EtcdMember[]): Promise<void> {
    const { managed, urls: used, restart } = this.#options;
    const voting = members.filter(({ isLearner, clientUrl }) => !isLearner && clientUrl !== '');
    const urls = voting.map(({ clientUrl }) => clientUrl).toSorted();
    if (urls.join() !== membership.urls.toSorted().join()) await managed.setUrls(urls);
    const isNew = urls.join() !== used.toSorted().join();
    const isUseless = this.#isCut || !used.some((url) => urls.includes(url));
    if (isNew && (urls.length >= WANTED || isUseless)) restart();
  }
}
