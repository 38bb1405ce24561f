/**
 * Makes a node's agent a member of weir's cluster, with the commands that an operator would type. One node, the keeper,
 * creates the cluster and its tokens, and evicts deleted nodes. Hosts that were never nodes are left alone.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, CommandError } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import type { KubernetesNode } from '../install/nodes.ts';
import type { Roster, RosterState } from './roster.ts';

const HEARTBEAT_MS = 20_000;
/** Another node takes over after this time without a heartbeat. Creating a cluster must take less. */
const TAKEOVER_MS = { member: 60_000, founder: 180_000 };
/** A node that registers again within this time keeps its addresses. */
const DELETED_MS = 20_000;
/** A worker leaves the first etcd member to the control plane for this time, because workers come and go. */
const WORKER_WAIT_MS = 30_000;
const RESTART = { tries: 300, everyMs: 200 };

export interface MembershipOptions {
  node: string;
  /** The node's address for the cluster. */
  address: string;
  agent: Pick<Client, 'call'>;
  roster: Roster;
  listNodes: () => Promise<(KubernetesNode & { isControlPlane: boolean })[]>;
  /** Whether a host is in a cluster of weir. */
  admitsHosts: (address: string) => Promise<boolean>;
  /** A monotonic time in milliseconds. The clocks of other nodes do not matter. */
  now: () => number;
  log: (line: string) => void;
}

const hasCode = (error: unknown, code: string): boolean =>
  error instanceof CommandError && error.code === code;

export class Membership {
  readonly #options: MembershipOptions;
  readonly #started: number;
  /** The keeper's last heartbeat, and when this node first saw it. */
  #heartbeat: { text: string | undefined; at: number } | undefined;
  /** Since when members have been missing in Kubernetes. */
  #missing = new Map<string, number>();

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#started = options.now();
  }

  /** Creates or joins the cluster if that is due. Resolves to what the node waits for, or to undefined for a member. */
  async enter(): Promise<string | undefined> {
    if ((await this.#cluster()) !== undefined) return undefined;
    const { node, listNodes } = this.#options;
    const [state, nodes] = [await this.#read(), await listNodes()];
    if (!nodes.some(({ name }) => name === node)) return `Kubernetes has no node ${node}`;
    if (!nodes.some(({ name }) => name !== node && state.members.has(name))) return this.#found(state, nodes);
    if (state.members.has(node)) await this.resign();
    if (state.members.has(node) || state.formers.has(node))
      return "another node to evict this node's former host";
    return state.token === undefined ? 'a token from another node' : this.#join(state.token);
  }

  /** Does a member's part. Call it after the pods' network exists, which joining nodes copy. Resolves to whether it is the keeper. */
  async serve(): Promise<boolean> {
    const { node, roster } = this.#options;
    const state = await this.#read();
    if (!state.members.has(node)) await this.#register();
    if (!(await this.#keep(state, TAKEOVER_MS.member))) return false;
    const hasEvicted = await this.#evictLost(state);
    // with your own etcd, hosts need no token
    if ((hasEvicted || state.token === undefined) && (await this.#cluster())?.managed === true)
      await roster.change({ token: (await this.#options.agent.call('createToken')).token });
    return true;
  }

  /** Call it when this node has lost its state, so that no other one waits for it. */
  async resign(): Promise<void> {
    const { node, roster } = this.#options;
    const { members, keeper } = await roster.read();
    const host = members.get(node);
    if (host !== undefined) await roster.change({ members: { [node]: null }, formers: { [node]: host } });
    if (keeper === node) await roster.change({ keeper: null });
  }

  async #read(): Promise<RosterState> {
    const state = await this.#options.roster.read();
    if (this.#heartbeat === undefined || this.#heartbeat.text !== state.heartbeat)
      this.#heartbeat = { text: state.heartbeat, at: this.#options.now() };
    return state;
  }

  /** Resolves to whether this node is the keeper now. */
  async #keep({ keeper, version }: RosterState, takeoverMs: number): Promise<boolean> {
    const { node, roster, now } = this.#options;
    const silentMs = now() - (this.#heartbeat?.at ?? 0);
    if (keeper === node && silentMs < HEARTBEAT_MS) return true;
    if (keeper !== undefined && keeper !== node && silentMs < takeoverMs) return false;
    return roster.change({ keeper: node, heartbeat: randomUUID() }, version);
  }

  async #found(
    state: RosterState,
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
    const isKeeperGone = !nodes.some(({ name }) => name === state.keeper);
    if (!(await this.#keep(state, isKeeperGone ? 0 : TAKEOVER_MS.founder)))
      return 'another node to create the cluster';
    await roster.change({ token: null });
    await agent.call('createCluster', { query: { address } });
    log('created the cluster');
    return this.#entered();
  }

  async #join(token: string): Promise<undefined> {
    const { agent, address, roster, log } = this.#options;
    try {
      await agent.call('joinCluster', { body: { token, address }, timeoutMs: 0 });
    } catch (error) {
      // it may have expired, or name only hosts that are gone; the keeper writes another one
      await roster.change({ token: null });
      throw error;
    }
    log('joined the cluster');
    return this.#entered();
  }

  /** Waits for the agent's restart, until which it answers as a host without a cluster. */
  async #entered(): Promise<undefined> {
    for (let tries = 0; tries < RESTART.tries; tries++) {
      await sleep(RESTART.everyMs);
      if (await this.#cluster().catch(() => undefined)) break;
    }
    await this.#register();
    return undefined;
  }

  async #register(): Promise<void> {
    const { agent, roster, node } = this.#options;
    const host = (await agent.call('listNodes')).find(({ local }) => local)?.name;
    if (host !== undefined) await roster.change({ members: { [node]: host }, formers: { [node]: null } });
  }

  /** Resolves to whether it has evicted a host, which makes all tokens invalid. */
  async #evictLost({ members, formers }: RosterState): Promise<boolean> {
    const { listNodes, roster, now } = this.#options;
    const present = new Set((await listNodes()).map(({ name }) => name));
    const missing = [...members.keys()].filter((node) => !present.has(node));
    this.#missing = new Map(missing.map((node) => [node, this.#missing.get(node) ?? now()]));
    const deleted = [...members].filter(
      ([node]) => now() - (this.#missing.get(node) ?? Infinity) >= DELETED_MS,
    );
    // a machine may have come back as a node with another name
    const inUse = new Set([...members].flatMap(([node, host]) => (present.has(node) ? host : [])));
    for (const [node, host] of [...deleted, ...formers]) {
      if (!inUse.has(host)) await this.#evict(host);
      await roster.change({ [formers.has(node) ? 'formers' : 'members']: { [node]: null }, token: null });
    }
    return deleted.length + formers.size > 0;
  }

  async #evict(host: string): Promise<void> {
    try {
      await this.#options.agent.call('evictMember', { id: host });
      this.#options.log(`evicted host ${host}`);
    } catch (error) {
      if (!hasCode(error, 'NODE_NOT_FOUND') && !hasCode(error, 'NODE_IS_LOCAL')) throw error;
    }
  }

  async #cluster(): Promise<api.ClusterStatus | undefined> {
    try {
      return await this.#options.agent.call('getCluster');
    } catch (error) {
      if (hasCode(error, 'CLUSTER_NOT_FOUND')) return undefined;
      throw error;
    }
  }
}
