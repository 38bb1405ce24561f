/**
 * Forms weir's cluster automatically when weir is installed with the Helm chart. The chart's pod on each node makes
 * that node's agent a member, with the same API calls that an operator's `weir cluster init` and `join` would make. In
 * this file, "cluster" always means weir's, which has its own etcd. A "node" is a machine's name in Kubernetes, and a
 * "host" its name in weir's cluster. A "Docker host" is in that cluster, but is no node.
 *
 * The pods of a DaemonSet start at the same time, but exactly one may create the cluster, and all others need its join
 * token. They coordinate through one Secret (roster.ts), with compare-and-swap. One node, the "keeper", creates the
 * cluster and its tokens, and evicts deleted nodes. It writes a heartbeat, and another node takes over if that stops.
 * Hosts that were never nodes are left alone. If etcd loses its quorum, the nodes report their copies of the policy,
 * and succession.ts chooses the node that recovers the cluster. The other nodes are "stale" until they have joined the
 * new cluster.
 *
 * Example: the pods on a and b find an empty Secret, and both try to become the keeper. a wins and creates the cluster,
 * while `enter` on b resolves to "another node to create the cluster". When `serve` on a has written a token, the next
 * `enter` on b joins with it.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type Client, CommandError } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import type { KubernetesNode } from '../install/nodes.ts';
import type { Roster, RosterChange, RosterState } from './roster.ts';
import {
  dockerObstacle,
  type Facts,
  hasOtherMember,
  holders,
  isCurrent,
  isSuccessor,
  ownCopy,
  registration,
  replaceCluster,
  successionObstacle,
  withoutCopies,
  withoutNodes,
} from './succession.ts';

const HEARTBEAT_MS = 20_000;
/**
 * Another node becomes the keeper after this time without a heartbeat. `founder` applies while the keeper creates the
 * cluster, which must take less than that.
 */
const TAKEOVER_MS = { member: 60_000, founder: 180_000 };
/**
 * A node counts as deleted when Kubernetes has not listed it for this long. If it registers again sooner, its host is
 * not evicted, and keeps its addresses.
 */
const DELETED_MS = 20_000;
/** A worker waits this long for a control plane node to create the cluster and run etcd, because workers come and go. */
const WORKER_WAIT_MS = 30_000;
/**
 * If a node could not read the Secret for this long, it measures the age of the heartbeat from zero again. The keeper
 * may have been cut off from the API server too, and so unable to write one.
 */
const BLIND_MS = 60_000;
/** The age at which a token is renewed: half of its lifetime. */
const TOKEN_MS = 43_200_000;
const RESTART = { tries: 300, everyMs: 200 };
/** What a node waits for if it has to read the Secret again, because that has changed. */
const AGREEMENT = 'the other nodes to agree on a cluster';
const LEAVE = 'run `weir cluster leave --force`';

export interface MembershipOptions {
  node: string;
  /** The node's address for the cluster. */
  address: string;
  agent: Pick<Client, 'call'>;
  roster: Roster;
  listNodes: () => Promise<(KubernetesNode & { isControlPlane: boolean })[]>;
  /**
   * Whether the machine at this address accepts hosts that want to join, which shows that it is in a cluster of weir.
   */
  admitsHosts: (address: string) => Promise<boolean>;
  /** Whether the cluster of a token answers this node, and has a quorum. */
  clusterAnswers: (token: string) => Promise<boolean>;
  /** A monotonic time in milliseconds. The clocks of other nodes do not matter. */
  now: () => number;
  log: (line: string) => void;
}

const hasCode = (error: unknown, code: string): boolean =>
  error instanceof CommandError && error.code === code;

/** Waits until the agent has restarted with a change, or for a minute. */
async function restarted(hasChanged: () => Promise<boolean>): Promise<void> {
  for (let tries = 0; tries < RESTART.tries; tries++) {
    if (await hasChanged().catch(() => false)) return;
    await sleep(RESTART.everyMs);
  }
}

export class Membership {
  readonly #options: MembershipOptions;
  readonly #started: number;
  /** The last state of the Secret, when this node has read it, and when it first saw its heartbeat. */
  #seen: { state: RosterState; at: number; heartbeatAt: number } | undefined;
  /** The time since which each member has been missing from Kubernetes' list of nodes. */
  #missing = new Map<string, number>();
  /** The hosts that this node's last token names, and when it was made. */
  #token: { hosts: string; at: number } | undefined;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#started = options.now();
  }

  /**
   * Creates, joins or recovers the cluster if that is due. Resolves to what the node waits for, as a text that follows
   * "waiting for" in the log, or to undefined for a member with a quorum.
   */
  async enter(): Promise<string | undefined> {
    const status = await this.#clusterStatus();
    if (status !== undefined) return this.#enterAsMember(status);
    const { node, listNodes } = this.#options;
    const nodes = await listNodes();
    if (!nodes.some(({ name }) => name === node)) return `Kubernetes has no node ${node}`;
    let state = await this.#read();
    // The Secret lists this node, but its agent is in no cluster, so the node has lost its state.
    if (state.members.has(node)) {
      await this.#markFormer(state);
      state = await this.#read();
    }
    const facts = await this.#facts(state, await this.#options.agent.call('getKubernetesNode'), false);
    const { stale, formers, token, dockerHosts } = state;
    // This node is in `stale` if it belonged to a cluster that has been replaced. It is in `formers` if it has lost its
    // state, and the cluster still lists the host that it was before.
    if (stale.has(node))
      return (await this.#clusterAnswers(state)) ? this.#join(token!) : this.#recoverIfChosen(facts);
    if (hasOtherMember(facts)) {
      if (formers.has(node)) return "another node to evict this node's former host";
      return token === undefined ? 'a token from another node' : this.#join(token);
    }
    if (withoutNodes(dockerHosts, state).length > 0) return this.#joinDockerHosts(facts);
    // A new cluster is created only if no existing node has a copy of an earlier one's data.
    const others = holders(facts);
    if (others.length === 0) return this.#createCluster(facts, nodes);
    return `node ${others.join(', ')} to continue the cluster: start it, or delete the node if it is lost for good`;
  }

  /**
   * Does the work of a node that is in the cluster: it becomes the keeper if that is due, and as the keeper it evicts
   * deleted nodes and renews the token. Call it only after the network for pods exists, because joining nodes copy that
   * network. Resolves to whether the next call is due soon.
   */
  async serve(): Promise<boolean> {
    const [status, { cluster: own }] = [
      await this.#clusterStatus(),
      await this.#options.agent.call('getKubernetesNode'),
    ];
    const state = await this.#read();
    if (status === undefined || status.state === 'failure') return true;
    if (own !== undefined && own.id !== state.cluster) return true;
    // `copies` has entries if other nodes consider the cluster lost, and are choosing one to recover it. But the
    // cluster works here. So this node becomes the keeper at once, and its heartbeat deletes those entries.
    if (!(await this.#actAsKeeper(state, state.copies.size > 0 ? 0 : TAKEOVER_MS.member))) return false;
    if (own !== undefined) await this.#recordRoles(own);
    const failures = await this.#evictLost(state);
    // with an external etcd, hosts need no token
    if (status.managed) await this.#renewToken(state.cluster, own?.hosts.join() ?? '');
    if (failures.length > 0) throw failures[0];
    return true;
  }

  /**
   * Withdraws this node's membership after weir was removed on purpose, so that the next installation does not wait for
   * it.
   */
  async resign(): Promise<void> {
    const { node, roster } = this.#options;
    await this.#markFormer(await roster.read());
    await roster.change({ stale: { [node]: null }, dockerHosts: null });
  }

  /** Records in the Secret that this node has lost its state. */
  async #markFormer({ members, keeper }: RosterState): Promise<void> {
    const { node, roster } = this.#options;
    const [host, none] = [members.get(node), { [node]: null }];
    if (host !== undefined) await roster.change({ members: none, copies: none, formers: { [node]: host } });
    if (keeper === node) await roster.change({ keeper: null });
  }

  /** Reads the Secret, and notes since when its heartbeat has been unchanged. */
  async #read(): Promise<RosterState> {
    const state = await this.#options.roster.read();
    const at = this.#options.now();
    const seen = at - (this.#seen?.at ?? -Infinity) < BLIND_MS ? this.#seen : undefined;
    const heartbeatAt = seen && seen.state.heartbeat === state.heartbeat ? seen.heartbeatAt : at;
    this.#seen = { state, at, heartbeatAt };
    return state;
  }

  async #facts(
    roster: RosterState,
    { cluster: own, policyRevision: revision = 0 }: api.KubernetesNodeState,
    hasQuorum: boolean,
  ): Promise<Facts> {
    const { at = 0, heartbeatAt = 0 } = this.#seen ?? {};
    const { deleted } = await this.#presence(roster);
    return {
      node: this.#options.node,
      own,
      hasQuorum,
      revision,
      roster,
      deleted,
      silentMs: at - heartbeatAt,
    };
  }

  /** Returns the nodes that Kubernetes lists, and the members that it has not listed for DELETED_MS. */
  async #presence({ members, stale }: RosterState): Promise<Record<'present' | 'deleted', Set<string>>> {
    const { listNodes, now } = this.#options;
    const present = new Set((await listNodes()).map(({ name }) => name));
    const missing = [...members.keys(), ...stale.keys()].filter((node) => !present.has(node));
    this.#missing = new Map(missing.map((node) => [node, this.#missing.get(node) ?? now()]));
    const deleted = [...this.#missing].flatMap(([node, since]) => (now() - since >= DELETED_MS ? node : []));
    return { present, deleted: new Set(deleted) };
  }

  async #clusterAnswers({ token }: RosterState): Promise<boolean> {
    return token !== undefined && this.#options.clusterAnswers(token);
  }

  /** Implements `enter` for an agent that is in a cluster already. */
  async #enterAsMember({ managed, state: health }: api.ClusterStatus): Promise<string | undefined> {
    const { node, agent } = this.#options;
    const [described, state] = [await agent.call('getKubernetesNode'), await this.#read()];
    const [own, hasQuorum] = [described.cluster, health !== 'failure'];
    if (own === undefined && managed && !hasQuorum && state.stale.has(node))
      return (await this.#clusterAnswers(state)) ? this.#leave() : 'the recovered cluster to answer';
    if (own === undefined || (isCurrent(own, state) && hasQuorum)) return this.#register(own, state);
    const facts = await this.#facts(state, described, hasQuorum);
    if (!isCurrent(own, state)) return this.#enterFromOtherCluster(facts, own);
    if (state.members.has(node)) return this.#recoverIfChosen(facts);
    return (await this.#register(own, state)) ?? 'a quorum of etcd';
  }

  /** Implements `enter` for an agent whose cluster is not the one that the Secret names. */
  async #enterFromOtherCluster(facts: Facts, own: api.KubernetesNodeCluster): Promise<string | undefined> {
    const [{ node, roster }, state] = [this.#options, facts.roster];
    if (isSuccessor(facts, own.id)) return this.#publish(facts);
    if (state.stale.has(node)) return this.#moveToCurrentCluster(facts);
    if (!state.retired.includes(own.id))
      return `this host to leave its cluster, which is not that of the other nodes: ${LEAVE}`;
    // a deleted node has returned: mark it as stale, so that its copy of the policy counts again
    await roster.change({ members: { [node]: null }, stale: { [node]: own.host } }, state.version);
    return AGREEMENT;
  }

  /** Handles a node that is still in a former cluster. It keeps that cluster's data until it can join the current one. */
  async #moveToCurrentCluster(facts: Facts): Promise<string | undefined> {
    if (!(await this.#clusterAnswers(facts.roster))) return this.#recoverIfChosen(facts);
    if (!facts.hasQuorum) return this.#leave();
    return `an operator, because this host's cluster still has a quorum, but the other nodes use another one: save the output of \`weir policy get\`, then ${LEAVE}`;
  }

  /** Takes part in choosing the node that recovers a lost cluster, and recovers it if this node is chosen. */
  async #recoverIfChosen(facts: Facts): Promise<string | undefined> {
    const { node, address, agent, roster, log } = this.#options;
    const { own, hasQuorum, roster: state } = facts;
    const [copy, awaited] = [ownCopy(facts), successionObstacle(facts)];
    const report = { copies: { [node]: copy ?? null } };
    if (awaited !== undefined) {
      if (state.recoverer === node) await roster.change({ recoverer: null }, state.version);
      else if (!isDeepStrictEqual(copy, state.copies.get(node))) await this.#report(report, state);
      return awaited;
    }
    if (hasQuorum) return this.#publish(facts);
    if (!(await roster.change({ ...report, recoverer: node }, state.version))) return AGREEMENT;
    // a host without a cluster has kept the policy, and brings it into the new one
    if (own === undefined) await agent.call('createCluster', { query: { address } });
    else await agent.call('recoverCluster', { query: {}, timeoutMs: 0 });
    log(`recovered the cluster with revision ${facts.revision} of the policy, the newest of all nodes`);
    await restarted(async () => (await agent.call('getKubernetesNode')).cluster?.id !== own?.id);
    return this.#enterAfterRestart();
  }

  /**
   * Writes this node's report on its copy of the policy, and retries if another node has written at the same time.
   * Gives up if the heartbeat has changed.
   */
  async #report(report: RosterChange, { version, heartbeat }: RosterState): Promise<void> {
    if (await this.#options.roster.change(report, version)) return;
    const next = await this.#read();
    if (next.heartbeat === heartbeat) await this.#report(report, next);
  }

  /**
   * Makes this node's cluster the current one in the Secret, and this node the keeper. The other members become stale.
   */
  async #publish(facts: Facts): Promise<string | undefined> {
    const { node, roster, log } = this.#options;
    const change = { ...replaceCluster(facts), keeper: node, heartbeat: randomUUID() };
    if (!(await roster.change(change, facts.roster.version))) return AGREEMENT;
    log(
      "the nodes use this host's cluster now. On each Docker host, run `weir cluster leave --force` and join again. " +
        'Connections with other clusters have ended: run `weir mesh disconnect` in each of them, and connect again',
    );
    return undefined;
  }

  async #leave(): Promise<string> {
    await this.#options.agent.call('leaveCluster', { query: { force: true }, timeoutMs: 0 });
    this.#options.log('left the cluster that has lost its quorum');
    await restarted(async () => (await this.#clusterStatus()) === undefined);
    return 'this host to join the recovered cluster';
  }

  /** Becomes the keeper if that is due, or renews the heartbeat. Resolves to whether this node is the keeper now. */
  async #actAsKeeper(state: RosterState, takeoverMs: number): Promise<boolean> {
    const { node, roster, now } = this.#options;
    const { keeper, version } = state;
    const silentMs = now() - (this.#seen?.heartbeatAt ?? 0);
    if (keeper === node && silentMs < Math.min(HEARTBEAT_MS, takeoverMs)) return true;
    if (keeper !== undefined && keeper !== node && silentMs < takeoverMs) return false;
    return roster.change({ keeper: node, heartbeat: randomUUID(), ...withoutCopies(state) }, version);
  }

  /** Records which hosts run etcd and which are not Kubernetes nodes, for nodes that cannot reach the cluster. */
  async #recordRoles({ id, voters, hosts }: api.KubernetesNodeCluster): Promise<void> {
    const state = await this.#read();
    const docker = withoutNodes(hosts, state);
    if (state.cluster !== id || isDeepStrictEqual([voters, docker], [state.voters, state.dockerHosts]))
      return;
    const roles = { voters: voters.join() || null, dockerHosts: docker.join() || null };
    await this.#options.roster.change(roles, state.version);
  }

  /** Keeps a valid token in the Secret. It names the present hosts, so that it works without this one. */
  async #renewToken(cluster: string | undefined, hosts: string): Promise<void> {
    const { agent, roster, now } = this.#options;
    const state = await this.#read();
    if (state.token !== undefined && this.#token?.hosts === hosts && now() - this.#token.at < TOKEN_MS)
      return;
    const [{ token }, next] = [await agent.call('createToken'), await this.#read()];
    if (next.cluster === cluster && (await roster.change({ token }, next.version)))
      this.#token = { hosts, at: now() };
  }

  /** Creates the cluster, unless another node should do that or is already in one. */
  async #createCluster(
    facts: Facts,
    nodes: Awaited<ReturnType<MembershipOptions['listNodes']>>,
  ): Promise<string | undefined> {
    const { node, address, agent, roster, admitsHosts, now, log } = this.#options;
    const others = nodes.filter(({ name }) => name !== node);
    const isWorker = !nodes.some(({ name, isControlPlane }) => name === node && isControlPlane);
    if (
      isWorker &&
      others.some(({ isControlPlane }) => isControlPlane) &&
      now() - this.#started < WORKER_WAIT_MS
    )
      return 'a node of the control plane to create the cluster';
    const answers = await Promise.all(
      others.map(async ({ addresses: [first] }) => first !== undefined && admitsHosts(first)),
    );
    const member = others[answers.indexOf(true)];
    if (member !== undefined) return `the pod on node ${member.name}, which is in a cluster of weir already`;
    const isKeeperGone = !nodes.some(({ name }) => name === facts.roster.keeper);
    if (!(await this.#actAsKeeper(facts.roster, isKeeperGone ? 0 : TAKEOVER_MS.founder)))
      return 'another node to create the cluster';
    await roster.change(replaceCluster(facts));
    await agent.call('createCluster', { query: { address } });
    log('created the cluster');
    return this.#enterAfterRestart();
  }

  async #join(token: string): Promise<string | undefined> {
    try {
      await this.#joinWithToken(token);
    } catch (error) {
      // the token may have expired, or name only hosts that are gone; deleting it makes the keeper write another one
      await this.#options.roster.change({ token: null });
      throw error;
    }
    return this.#enterAfterRestart();
  }

  /** Joins a cluster in which only Docker hosts are left. No keeper can replace the token, so it stays after a failure. */
  async #joinDockerHosts(facts: Facts): Promise<string | undefined> {
    if (!(await this.#clusterAnswers(facts.roster))) return dockerObstacle(facts);
    try {
      await this.#joinWithToken(facts.roster.token!);
    } catch (error) {
      if (hasCode(error, 'JOIN_REFUSED')) return dockerObstacle(facts);
      throw error;
    }
    return this.#enterAfterRestart();
  }

  /** Joins the cluster of a token. */
  async #joinWithToken(token: string): Promise<void> {
    const { agent, address, log } = this.#options;
    const { replacedRules = 0 } = await agent.call('joinCluster', { body: { token, address }, timeoutMs: 0 });
    log('joined the cluster');
    if (replacedRules > 0)
      log(`the policy of the cluster has replaced the ${replacedRules} rules of this host`);
  }

  /** Waits for the agent to restart in its new cluster, and then continues as `enter` does for a member. */
  async #enterAfterRestart(): Promise<string | undefined> {
    await restarted(async () => (await this.#clusterStatus()) !== undefined);
    const status = await this.#clusterStatus();
    return status === undefined ? "the agent's restart" : this.#enterAsMember(status);
  }

  /** Records this node in the Secret, and also its cluster if the Secret names none. Resolves as `enter` does. */
  async #register(own: Facts['own'] | undefined, state: RosterState): Promise<string | undefined> {
    const { agent, roster, node } = this.#options;
    if (state.members.has(node) && (own === undefined || state.cluster !== undefined)) return undefined;
    const host = own?.host ?? (await agent.call('listNodes')).find(({ local }) => local)?.name;
    if (host === undefined) return 'the name of this host';
    const change = { ...(own && { cluster: own.id }), ...registration(state, node, host) };
    if (await roster.change(change, state.version)) return undefined;
    const next = await this.#read();
    return own === undefined || isCurrent(own, next) ? this.#register(own, next) : AGREEMENT;
  }

  /** Evicts deleted nodes and former hosts, and resolves to the errors. Each successful eviction invalidates all tokens. */
  async #evictLost(state: RosterState): Promise<unknown[]> {
    const { present, deleted } = await this.#presence(state);
    // a machine may have come back as a node with another name
    const inUse = new Set([...state.members].flatMap(([node, host]) => (present.has(node) ? host : [])));
    const lost = (['members', 'stale', 'formers'] as const).flatMap((list) =>
      [...state[list]].flatMap(([node, host]) =>
        list === 'formers' || deleted.has(node) ? { list, node, host } : [],
      ),
    );
    const failures: unknown[] = [];
    for (const { list, node, host } of lost)
      try {
        if (!inUse.has(host)) await this.#evict(host);
        await this.#options.roster.change({ [list]: { [node]: null }, token: null });
      } catch (error) {
        failures.push(error);
      }
    return failures;
  }

  async #evict(host: string): Promise<void> {
    try {
      await this.#options.agent.call('evictMember', { id: host });
      this.#options.log(`evicted host ${host}`);
    } catch (error) {
      if (!hasCode(error, 'NODE_NOT_FOUND') && !hasCode(error, 'NODE_IS_LOCAL')) throw error;
    }
  }

  async #clusterStatus(): Promise<api.ClusterStatus | undefined> {
    try {
      return await this.#options.agent.call('getCluster');
    } catch (error) {
      if (hasCode(error, 'CLUSTER_NOT_FOUND')) return undefined;
      throw error;
    }
  }
}
