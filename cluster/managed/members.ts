/**
 * In a cluster that `weir cluster init` has created, weir itself runs etcd, and keeps it available without an operator:
 * etcd runs on one host at first, and on three as soon as the cluster has three. This file adds, replaces, upgrades and
 * moves these etcd servers. No host coordinates that. Each agent calls `update` regularly, which takes the next step
 * for its own host.
 *
 * All hosts compute the same next member: the first host in alphabetical order that is no member, has etcd installed
 * and publishes no "obstacle", which is a reason why it cannot run etcd. That host also replaces a member that is lost,
 * or that has left because its data was damaged. A new member starts as a learner, which does not vote until it has the
 * data. Members join, restart for an upgrade, or move to another address one at a time, under a lock (`Turn`). So the
 * majority stays, and a new member finds the others where they were when it added itself.
 *
 * For example, a has created the cluster, and b and c join. b adds itself as a learner, starts etcd and is promoted.
 * Then c does the same. If a is lost later, a fourth host d removes a's member and becomes one itself.
 */
import { networkInterfaces } from 'node:os';
import { describeError, type Log, monotonicClock } from '../../base/core/index.ts';
import type { EtcdMember, EtcdMembership, Store } from '../../base/kvstore/index.ts';
import type { Nodes } from '../nodes/nodes.ts';
import type { Peer } from '../nodes/peer-channel.ts';
import { PEER_PORT } from './etcd-process.ts';
import { installedVersion, versionProblem } from './etcd-version.ts';
import type { ManagedCluster } from './managed-cluster.ts';
import type { Membership } from './membership.ts';

/** The key of the lock `Turn`. Its value is the name of the host that holds the lock. */
const KEY = 'etcd/turn';

export interface ClusterMembersOptions {
  managed: ManagedCluster;
  nodes: Nodes;
  /** Returns the other hosts by name, also those that are switched off. */
  peers: () => ReadonlyMap<string, Peer>;
  /** The client for etcd's API that lists, adds and removes members. */
  etcd: EtcdMembership;
  turn: Pick<Turn, 'take' | 'release'>;
  /** Returns why this host cannot become a member, or undefined if it can. */
  obstacleOf: (members: readonly EtcdMember[]) => Promise<string | undefined>;
  /** Opens another client like `etcd`, which connects to these URLs. */
  openAt: (urls: string[]) => Promise<EtcdMembership>;
  /** The client URLs of etcd that this agent uses. Its clients follow a change of this array. */
  urls: string[];
  /** Returns the address of this host, or undefined if it has none. */
  address: () => string | undefined;
  /** Whether the user has configured the address that `address` returns. */
  isConfigured: boolean;
  /** Stores the new address of this host. */
  move: (address: string) => Promise<void>;
  restart: () => void;
  log: Log;
}

/** The number of members of etcd in a cluster with at least that many hosts. With three, one can fail. */
const WANTED_MEMBERS = 3;
/**
 * The time for which a host must have lost its address before it uses another one. At boot, the address can be missing
 * for a while.
 */
const MOVE_MS = 30_000;
/**
 * The delay before this host moves to an address that the user has configured. The other hosts learn the new address in
 * that time, so that they can look for etcd there after the move.
 */
const ANNOUNCE_MS = 4_000;
/** A new member gives up after this many failed starts, or after this time without getting the data. */
const [MAX_STARTS, LEARN_MS] = [3, 60_000];
/** Time until a host that has given up tries again. */
const PAUSE_MS = 300_000;
/** The maximum number of `check` calls in a row that skip the request to etcd. */
const MAX_SKIPPED = 4;

/** Whether a member has answered, and takes part in etcd's consensus as its leader or as a follower. */
function works(state: { role: string } | undefined): boolean {
  return state?.role === 'leader' || state?.role === 'follower';
}

/** Returns members as etcd's --initial-cluster lists them. */
function peersOf(members: readonly EtcdMember[]): string {
  return members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
}

export class ClusterMembers {
  readonly #options: ClusterMembersOptions;
  /** Whether the last `#list` got no answer from the etcd members in `urls`, so that it had to try the other hosts. */
  #isCutOff = false;
  /** The time since which this host's address differs from the one that it has in the cluster. */
  #movedSince: number | undefined;
  /** Set while this host's member is a learner: when that began, and why each start of its etcd has failed. */
  #learning: { since: number; failures: string[] } | undefined;
  /** The reason why the last attempt to become a member has failed, and the time of the next one. */
  #failed: { reason: string; until: number } | undefined;
  /** The version of etcd that this host's member ran at the last check. */
  #runningVersion: string | undefined;
  /** Whether the installed etcd has another version than the running member. */
  #isOutdated = false;
  /** The inputs of the last update if it left nothing to do, and the number of calls that were skipped since. */
  #settled: { inputs: string; skipped: number } | undefined;
  /** The members at the last update that etcd has answered. */
  known: readonly EtcdMember[] = [];
  /** Why this host cannot become a member, while the cluster needs one. */
  obstacle: string | undefined;
  /**
   * Why this host's member cannot move to the host's new address, or cannot restart with the installed version of etcd.
   */
  problem: string | undefined;

  constructor(options: ClusterMembersOptions) {
    this.#options = options;
  }

  /** Calls `update`. While the members are complete and no host changes, it does so only on every fifth call. */
  async check(): Promise<void> {
    const { managed, nodes, address } = this.#options;
    const inputs = JSON.stringify([
      nodes.onChange.count,
      address(),
      managed.membership,
      managed.failure,
      managed.isTakingOver,
    ]);
    const settled = this.#settled;
    if (settled?.inputs === inputs && settled.skipped++ < MAX_SKIPPED && !managed.isLeaving)
      return this.#keepRunning();
    this.#settled = undefined;
    await this.update();
    if (this.#isSettled()) this.#settled = { inputs, skipped: 0 };
  }

  /** Whether three members are possible. Two would be worse than one, because both would have to run. */
  get #hasEnoughHosts(): boolean {
    return this.#options.nodes.list().filter(({ isTemporary }) => !isTemporary).length >= WANTED_MEMBERS;
  }

  /** Whether etcd has the wanted number of voting members, all of their hosts run, and this host has nothing to change. */
  #isSettled(): boolean {
    const { managed, nodes } = this.#options;
    const wanted = this.#hasEnoughHosts ? WANTED_MEMBERS : 1;
    return (
      this.known.length === wanted &&
      this.known.every(({ name, isLearner }) => !isLearner && nodes.isPresent(name)) &&
      (managed.failure ?? this.#movedSince) === undefined &&
      !this.#isOutdated
    );
  }

  /** Makes the next change, if one is needed. Rejects if etcd does not answer. */
  async update(): Promise<void> {
    const { managed } = this.#options;
    const { membership } = managed;
    if (membership === undefined || managed.isLeaving) return;
    await this.#keepRunning();
    const members = (this.known = await this.#list());
    if (managed.isLeaving) return;
    if (this.#usesOnlyRemoved(members)) return this.#updateUrls(membership, members);
    const ownMember = this.#ownMember(membership, members);
    if (ownMember?.isLearner !== true) this.#learning = undefined;
    const address = this.#newAddress(membership);
    if (address !== undefined && (await this.#move(address, members, ownMember))) return;
    if (await this.#resignIfDamaged(members, ownMember)) return;
    await this.#updateObstacle(membership, members);
    if (!(await this.#removeLost(membership, members)))
      await this.#reconcileOwnMember(membership, members, ownMember);
    if (address === undefined) await this.#upgradeOrRelease(members, ownMember);
  }

  /** Upgrades a voting member, or releases the lock of a host without a member. A new one keeps it until it votes. */
  async #upgradeOrRelease(members: readonly EtcdMember[], ownMember: EtcdMember | undefined): Promise<void> {
    const { managed, turn } = this.#options;
    [this.problem, this.#isOutdated] = [undefined, false];
    if (ownMember?.isLearner === false) await this.#upgrade(members, ownMember);
    else if (managed.membership?.etcd === undefined) await turn.release();
  }

  /**
   * Returns whether all members that this agent connects to were removed from etcd. The agent can then change nothing
   * until it has the URLs of the present members.
   */
  #usesOnlyRemoved(members: readonly EtcdMember[]): boolean {
    return this.#isCutOff && !members.some(({ clientUrl }) => this.#options.urls.includes(clientUrl));
  }

  /** Starts etcd if it has ended, unless it is a new member that has failed too often. */
  async #keepRunning(): Promise<void> {
    const { managed } = this.#options;
    const failures = this.#learning?.failures ?? [];
    if (managed.failure !== undefined && failures.length < MAX_STARTS) failures.push(managed.failure);
    if (failures.length < MAX_STARTS) await managed.start();
  }

  /** Finds the member of this host. After a move, it still has its former URL, so it is found by name. */
  #ownMember(membership: Membership, members: readonly EtcdMember[]): EtcdMember | undefined {
    const url = this.#options.managed.peerUrl(membership);
    return (
      members.find(({ peerUrl }) => peerUrl === url) ??
      members.find(({ name }) => membership.etcd !== undefined && name === membership.node)
    );
  }

  /** Removes the member of this host with its data if it cannot start, and the others have a majority without it. */
  async #resignIfDamaged(
    members: readonly EtcdMember[],
    ownMember: EtcdMember | undefined,
  ): Promise<boolean> {
    const { etcd, managed, log } = this.#options;
    if (ownMember === undefined || ownMember.isLearner || !managed.isDamaged) return false;
    const others = members.filter((member) => member !== ownMember && !member.isLearner);
    const states = await Promise.all(
      others.map(({ clientUrl }) => etcd.stateOf(clientUrl).catch(() => undefined)),
    );
    if (others.length < WANTED_MEMBERS - 1 || !states.every(works)) return false;
    log.warn('the member of etcd on this host is replaced', { reason: managed.etcdProblem ?? '' });
    await this.#resign(ownMember);
    return true;
  }

  /**
   * Updates `obstacle`, the reason why this host cannot become a member. It checks only while the cluster needs a
   * further member, and only if this host is next in line or already has an obstacle.
   */
  async #updateObstacle({ node, etcd }: Membership, members: readonly EtcdMember[]): Promise<void> {
    const { nodes, obstacleOf, log } = this.#options;
    const working = members.filter(
      ({ name, isLearner }) => !isLearner && (name === node || !nodes.isLost(name)),
    );
    // A further member is needed if fewer voting members remain than the cluster should have.
    const needsMember = working.length < (this.#hasEnoughHosts ? WANTED_MEMBERS : members.length);
    const before = this.obstacle;
    if (etcd !== undefined || !needsMember) this.obstacle = undefined;
    else if (monotonicClock.now() < (this.#failed?.until ?? 0)) this.obstacle = this.#failed!.reason;
    else if (before !== undefined || this.#candidate(members) === node)
      this.obstacle = await obstacleOf(members);
    if (this.obstacle !== undefined && this.obstacle !== before)
      log.warn('this host cannot become a member of etcd', { reason: this.obstacle });
  }

  /** Restarts the member of this host if another etcd was installed, while all others work. */
  async #upgrade(members: readonly EtcdMember[], ownMember: EtcdMember): Promise<void> {
    const { etcd, managed, turn, log } = this.#options;
    const installed = await installedVersion();
    if (installed === undefined || installed === this.#runningVersion) return turn.release();
    const states = await Promise.all(
      members.map(({ clientUrl }) => etcd.stateOf(clientUrl).catch(() => undefined)),
    );
    const ownState = states[members.indexOf(ownMember)];
    if (ownState === undefined || !works(ownState)) return;
    const running = ownState.version;
    await managed.keepVersion(running);
    this.#runningVersion = running;
    if (running === installed) return;
    this.#isOutdated = true;
    const versions = states.flatMap((state) => state?.version ?? []);
    const problem =
      versionProblem(installed, versions) ??
      (states.every(works) ? undefined : `it changes to ${installed} as soon as all members work`);
    if (problem !== undefined) {
      this.problem = `this host still runs etcd ${running}: ${problem}`;
      return turn.release(); // The remedy may be that other members restart first.
    }
    if (!(await turn.take())) return;
    log.info('restarting etcd with the installed version', { running, installed });
    this.#runningVersion = undefined;
    await managed.restartEtcd();
  }

  /** Removes a member whose agent and etcd are gone, if this host can replace it. Returns whether it did. */
  async #removeLost(membership: Membership, members: readonly EtcdMember[]): Promise<boolean> {
    const { etcd, managed, nodes, log } = this.#options;
    if (membership.etcd !== undefined || !this.#isCandidate(membership, members)) return false;
    // Members are also matched by URL, because one that has never started has no name.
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

  /**
   * Takes one step to make this host's stored membership and etcd's list agree. `membership.etcd` is set if this host
   * runs etcd, and `ownMember` is its entry in etcd's list. If only one of them exists, that one is removed.
   */
  async #reconcileOwnMember(
    membership: Membership,
    members: readonly EtcdMember[],
    ownMember: EtcdMember | undefined,
  ): Promise<void> {
    const { managed, etcd } = this.#options;
    if (membership.etcd !== undefined && ownMember === undefined) await managed.retire();
    else if (membership.etcd === undefined && ownMember !== undefined) await etcd.remove(ownMember.id);
    else if (membership.etcd === undefined && this.#isNext(membership, members))
      await this.#addLearner(membership, members);
    else if (ownMember?.isLearner === true) await this.#promoteLearner(ownMember);
    else if (ownMember !== undefined && ownMember.peerUrl !== managed.peerUrl(membership))
      await etcd.update(ownMember.id, managed.peerUrl(membership));
    else await this.#updateUrls(membership, members);
  }

  /** Adds this host to the members and starts its etcd, unless another host is changing them. */
  async #addLearner(membership: Membership, members: readonly EtcdMember[]): Promise<void> {
    const { managed, etcd, log } = this.#options;
    if (!(await this.#takeTurn(members))) return this.#updateUrls(membership, members);
    await etcd.add(managed.peerUrl(membership));
    await managed.becomeMember(peersOf(members));
    log.info('this host is a member of etcd now');
  }

  /**
   * Promotes the learner of this host to a voting member. Removes it if it keeps failing, because etcd allows only one
   * learner at a time.
   */
  async #promoteLearner(ownMember: EtcdMember): Promise<void> {
    const { etcd, log } = this.#options;
    const now = monotonicClock.now();
    const { since, failures } = (this.#learning ??= { since: now, failures: [] });
    try {
      await etcd.promote(ownMember.id);
      return;
    } catch (error) {
      log.debug('cannot promote the new member of etcd yet', { reason: describeError(error) });
    }
    if (failures.length < MAX_STARTS && now < since + LEARN_MS) return;
    const reason =
      failures.length < MAX_STARTS
        ? `its etcd gets no data: allow TCP port ${PEER_PORT} to it in the firewall`
        : `its etcd ends after each start: ${failures.at(-1)}`;
    await this.#resign(ownMember);
    this.#failed = { reason, until: now + PAUSE_MS };
    this.#learning = undefined;
  }

  /** Lists the members of etcd. If none of the known ones answers, tries all hosts of the cluster. */
  async #list(): Promise<EtcdMember[]> {
    const { etcd, nodes, peers, managed, openAt } = this.#options;
    this.#isCutOff = false;
    try {
      return await etcd.list();
    } catch (error) {
      this.#isCutOff = true;
      const addresses = [
        ...new Set([...nodes.list(), ...peers().values()].flatMap(({ address }) => address || [])),
      ];
      if (addresses.length === 0) throw error;
      const others = await openAt(addresses.map((address) => managed.clientUrl(address)));
      try {
        return await others.list();
      } finally {
        others.close();
      }
    }
  }

  /**
   * Returns the address to which this host should move, or undefined if it stays. It moves `ANNOUNCE_MS` after the user
   * has configured another address, or `MOVE_MS` after its address in the cluster has disappeared from all interfaces.
   */
  #newAddress({ address: before }: Membership): string | undefined {
    const address = this.#options.address();
    const present = address === before ? [] : Object.values(networkInterfaces()).flat();
    const has = (wanted: string | undefined): boolean => present.some((other) => other?.address === wanted);
    const isChosen = this.#options.isConfigured && has(address);
    const isMoved = address !== before && (isChosen || !has(before));
    this.#movedSince = isMoved ? (this.#movedSince ?? monotonicClock.now()) : undefined;
    const movedMs = monotonicClock.now() - (this.#movedSince ?? Infinity);
    return movedMs >= (isChosen ? ANNOUNCE_MS : MOVE_MS) ? address : undefined;
  }

  /**
   * Moves this host to another address, and returns whether it did. The host leaves the members of etcd, and can become
   * one again. If it is the only member, its etcd moves with it.
   */
  async #move(
    address: string,
    members: readonly EtcdMember[],
    ownMember: EtcdMember | undefined,
  ): Promise<boolean> {
    const { nodes, turn, move, restart } = this.#options;
    await nodes.requireUnique(address); // On a cloned machine, `ownMember` is the member of the original.
    const isOnlyMember = !members.some((member) => member !== ownMember && !member.isLearner);
    this.problem = isOnlyMember ? this.#reasonToKeepAddress(address) : undefined;
    if (this.problem !== undefined || (isOnlyMember && members.length > 1)) {
      await turn.release(); // An attempt that has failed may have left the lock, which new members need.
      return false;
    }
    if (ownMember !== undefined && !(await this.#takeTurn(members))) return false;
    if (!isOnlyMember) await this.#resign(ownMember);
    await move(address);
    restart();
    return true;
  }

  /** Takes the lock. Resolves to false if another host holds it, or if the members have changed in the meantime. */
  async #takeTurn(members: readonly EtcdMember[]): Promise<boolean> {
    const { etcd, turn } = this.#options;
    return (await turn.take()) && peersOf(await etcd.list()) === peersOf(members);
  }

  /** Removes this host from the members, and stops its etcd. */
  async #resign(ownMember: EtcdMember | undefined): Promise<void> {
    const { etcd, managed } = this.#options;
    if (ownMember !== undefined) await etcd.remove(ownMember.id);
    if (managed.membership?.etcd !== undefined) await managed.retire();
  }

  /**
   * Returns why the only member must keep its address, if it must. A host that is switched off would not find it at a
   * new one.
   */
  #reasonToKeepAddress(address: string): string | undefined {
    const { nodes, peers } = this.#options;
    const missing = [...peers().keys()].filter((name) => !nodes.isPresent(name));
    if (missing.length === 0) return undefined;
    return `etcd cannot move to ${address} while ${missing.join(', ')} cannot learn that: start or evict each of these hosts`;
  }

  /** Whether this host is next in line to become a member, and has no obstacle. */
  #isCandidate({ node }: Membership, members: readonly EtcdMember[]): boolean {
    return this.obstacle === undefined && this.#candidate(members) === node;
  }

  /**
   * Whether this host should add itself to the members now. Normally only the host that `#candidate` names does so. But
   * a host that evicts the only member (`isTakingOver`) adds itself, so that the data is not lost.
   */
  #isNext(membership: Membership, members: readonly EtcdMember[]): boolean {
    if (this.#options.managed.isTakingOver)
      return members.length === 1 && monotonicClock.now() >= (this.#failed?.until ?? 0);
    if (
      !this.#hasEnoughHosts ||
      members.length >= WANTED_MEMBERS ||
      members.some(({ isLearner }) => isLearner)
    )
      return false;
    return this.#isCandidate(membership, members);
  }

  /** Returns the name of the host that becomes the next member. */
  #candidate(members: readonly EtcdMember[]): string | undefined {
    const names = new Set(members.map(({ name }) => name));
    return this.#options.nodes.list().find(({ name, canStore }) => canStore && !names.has(name))?.name;
  }

  /** Makes the agent use the present members, now and after its next start. */
  async #updateUrls(membership: Membership, members: readonly EtcdMember[]): Promise<void> {
    const { managed, urls: used } = this.#options;
    const voting = members.filter(({ isLearner, clientUrl }) => !isLearner && clientUrl !== '');
    const urls = voting.map(({ clientUrl }) => clientUrl).toSorted();
    if (urls.length === 0) return;
    used.splice(0, used.length, ...urls);
    if (urls.join() !== membership.urls.toSorted().join()) await managed.setUrls(urls);
  }
}

/** A lock in the shared store, so that hosts do something one after the other: by default, change their member of etcd. */
export class Turn {
  readonly #key: string;
  readonly #store: Store;
  readonly #nodes: Pick<Nodes, 'isLost'>;
  readonly #node: string;
  /** Whether this host may hold the lock. True at first, because an earlier process may have taken it. */
  #mayHoldLock = true;

  constructor(store: Store, nodes: Pick<Nodes, 'isLost'>, node: string, key = KEY) {
    this.#key = key;
    this.#store = store;
    this.#nodes = nodes;
    this.#node = node;
  }

  /**
   * Takes the lock. Resolves to false if another host holds it, unless that host is lost. A host that is only absent
   * keeps it, because a move ends with a restart of its agent.
   */
  async take(): Promise<boolean> {
    const found = await this.#store.get(this.#key);
    const holder = found?.value as string | undefined;
    if (holder !== undefined && holder !== this.#node && !this.#nodes.isLost(holder)) return false;
    this.#mayHoldLock = true;
    return this.#store.compareAndSwap(this.#key, this.#node, found?.revision ?? 0);
  }

  /** Releases the lock. Idempotent. */
  async release(): Promise<void> {
    if (this.#mayHoldLock && (await this.#store.get(this.#key))?.value === this.#node)
      await this.#store.delete(this.#key);
    this.#mayHoldLock = false;
  }
}
