/**
 * Decides which Kubernetes node recovers weir's cluster after its etcd has lost the quorum. The nodes must not end up
 * in two clusters, or continue with an outdated policy. These are pure functions; membership.ts acts on their results.
 *
 * Without etcd, the pods of the DaemonSet can still share one Kubernetes Secret, the "roster" (roster.ts). It names the
 * current cluster, and only a compare-and-swap changes that. A pod is ready, and hands out join tokens, only while its
 * agent is in that cluster. One node, the "keeper", writes a heartbeat to the Secret while the cluster works.
 *
 * Each node has a local copy of the policy. A node that finds the cluster lost writes the revision of its copy to the
 * Secret, and all others then do so too. When every node that still exists has reported, the one with the highest
 * revision is the successor: it creates a new cluster from its copy. The others are "stale" until they have joined
 * that. Each heartbeat deletes the reports, because the policy can change again.
 *
 * Example: the nodes a, b and c run etcd, and b and c are deleted. The heartbeat ends. Node a reports revision 7, and
 * node d, which was cut off, reports 6. So a recovers the cluster and writes the new ID to the Secret. Now d is stale:
 * it leaves the former cluster as soon as the new one answers it, and joins that.
 *
 * A "node" is a name in Kubernetes, and a "host" a name in weir's cluster. A "Docker host" is in weir's cluster but is
 * no node, so it has no pod that could report. "Voters" are the hosts that run etcd.
 */
import type { api } from '../../../base/core/index.ts';
import type { Copy, RosterChange, RosterState } from './roster.ts';

/** After this long without a heartbeat, no node has a working cluster: such a node would have become the keeper by then. */
const SILENT_MS = 90_000;
/** The number of IDs of former clusters that the Secret keeps. */
const MAX_RETIRED = 10;
/**
 * Among copies with the same revision of the policy, an earlier source in this list wins, because more of the cluster's
 * other data survives with it.
 */
const SOURCES: readonly Copy['source'][] = ['quorum', 'etcd', 'agent', 'no cluster'];

/** What one node knows when it decides. */
export interface Facts {
  /** The name of this node. */
  node: string;
  /** The cluster of this node's agent, and whether it has a quorum. */
  own: api.KubernetesNodeCluster | undefined;
  hasQuorum: boolean;
  /** The revision of this node's copy of the policy. */
  revision: number;
  /** The content of the Secret. */
  roster: RosterState;
  /** The nodes that have been missing from Kubernetes for some time. */
  deleted: ReadonlySet<string>;
  /** For how long the heartbeat in the Secret has not changed. */
  silentMs: number;
}

/** Whether an agent is in the cluster of the nodes, or in one that can become that because the Secret names none. */
export function isCurrent({ id }: { id: string }, { cluster, retired }: RosterState): boolean {
  return cluster === undefined ? !retired.includes(id) : cluster === id;
}

/** Returns the nodes that exist and have a copy of the cluster's data. */
export function holders({ roster: { members, stale }, deleted }: Facts): string[] {
  return [...new Set([...members.keys(), ...stale.keys()])].filter((node) => !deleted.has(node));
}

/** Whether another node that exists is in the current cluster. */
export function hasOtherMember({ node, roster, deleted }: Facts): boolean {
  return [...roster.members.keys()].some((other) => other !== node && !deleted.has(other));
}

/** Returns those of `hosts` that are not known as nodes. */
export function withoutNodes(hosts: readonly string[], { members, stale, formers }: RosterState): string[] {
  const known = new Set([...members.values(), ...stale.values(), ...formers.values()]);
  return hosts.filter((host) => !known.has(host));
}

/**
 * Whether too few of etcd's members can come back to form a majority. Deleted nodes cannot. Docker hosts can always
 * return.
 */
function isQuorumGone({ own, roster, deleted }: Facts): boolean {
  // a machine may have come back as a node with another name
  const hosts = [...roster.members].flatMap(([node, host]) => (deleted.has(node) ? [] : host));
  const lacksMajority = (voters: readonly string[], maybeDockerHosts: readonly string[]): boolean => {
    const mayReturn = new Set([...hosts, ...withoutNodes(maybeDockerHosts, roster)]);
    const available = voters.filter((host) => mayReturn.has(host));
    return voters.length > 0 && available.length <= voters.length / 2;
  };
  // either this node or the keeper may have missed the last change of the members
  const { voters = [] } = own ?? {};
  return lacksMajority(voters, voters) || lacksMajority(roster.voters, roster.dockerHosts);
}

/** Returns whether this node has evidence, other than the heartbeat, that the current cluster will not work again. */
function seemsLost(facts: Facts): boolean {
  const { own, roster } = facts;
  return own !== undefined && isCurrent(own, roster) ? isQuorumGone(facts) : !hasOtherMember(facts);
}

/** Returns what this node should report in the Secret, or undefined while no node finds the cluster lost. */
export function ownCopy(facts: Facts): Copy | undefined {
  const { node, own, hasQuorum, revision, roster, silentMs } = facts;
  const isLost = silentMs >= SILENT_MS && seemsLost(facts);
  // A node also reports if another one considers the cluster lost, because the choice needs the reports of all.
  const isAsked = holders(facts).some((other) => other !== node && roster.copies.get(other)?.isLost === true);
  if (!isLost && !isAsked) return undefined;
  if (own === undefined) return { revision, isLost, source: 'no cluster' };
  const source = own.voters.includes(own.host) ? 'etcd' : 'agent';
  return { revision, isLost, source: hasQuorum ? 'quorum' : source };
}

/** Returns what a node without a working cluster has to wait for, or undefined if it should recover the cluster itself. */
export function successionObstacle(facts: Facts): string | undefined {
  const { node, own, roster } = facts;
  const isMember = own !== undefined && isCurrent(own, roster);
  const copy = ownCopy(facts);
  if (copy === undefined) {
    if (seemsLost(facts)) return 'a sign that the cluster works on another node';
    return isMember
      ? 'the hosts with etcd: start them, or delete the nodes that are lost for good'
      : 'the cluster of the other nodes to answer: start them, and let this node reach their TCP port 2481';
  }
  const docker = withoutNodes(roster.dockerHosts, roster);
  if (!isMember && !hasOtherMember(facts) && docker.length > 0) return dockerObstacle(facts);
  const voter = docker.find((host) => roster.voters.includes(host));
  if (voter !== undefined)
    return `an operator, because the Docker host ${voter} may have the newest policy in its etcd: start it, and run \`weir cluster recover\` on a node`;
  const copies = new Map(roster.copies).set(node, copy);
  const nodes = holders(facts).toSorted();
  const missing = nodes.filter((other) => !copies.has(other));
  if (missing.length > 0)
    return `node ${missing.join(', ')}, which may have the newest policy: start it, or delete the node if it is lost for good`;
  const [newest] = nodes.toSorted((a, b) => compareCopies(copies.get(a)!, copies.get(b)!));
  // Another node that has already begun to recover the cluster takes precedence.
  const next = nodes.find((other) => other !== node && other === roster.recoverer) ?? newest;
  return next === node ? undefined : `node ${next} to recover the cluster: see the log of its pod`;
}

function compareCopies(a: Copy, b: Copy): number {
  return b.revision - a.revision || SOURCES.indexOf(a.source) - SOURCES.indexOf(b.source);
}

/** Returns what an operator can do if only Docker hosts are left in the cluster. No node can evict or make a token then. */
export function dockerObstacle({ node, roster }: Facts): string {
  const former = roster.formers.get(node);
  const evict = former === undefined ? '' : `\`weir cluster evict ${former}\` and `;
  return `an operator, because only the Docker hosts ${withoutNodes(roster.dockerHosts, roster).join(', ')} are left in the cluster: run ${evict}\`weir cluster token\` on one of them (\`weir cluster recover\` if it has no quorum), and join this node; if they are lost for good, run \`weir cluster init\` here`;
}

/** Returns whether this node's cluster `id`, which is not the current one, was created here to replace the current one. */
export function isSuccessor(facts: Facts, id: string): boolean {
  const { node, roster, silentMs } = facts;
  if (roster.retired.includes(id)) return false;
  if (roster.recoverer === node) return true;
  // otherwise an operator has created it
  if (silentMs < SILENT_MS) return false;
  if (roster.members.has(node)) return true;
  const isOnlyHolder = holders(facts).every((other) => other === node);
  return isOnlyHolder || (!hasOtherMember(facts) && withoutNodes(roster.dockerHosts, roster).length > 0);
}

/** Returns the change of the Secret that ends the search for a successor: it deletes all reports. */
export function withoutCopies({ copies }: RosterState): RosterChange {
  return { recoverer: null, copies: Object.fromEntries([...copies.keys()].map((node) => [node, null])) };
}

/** Returns the change that ends the current cluster and makes its members stale. `own` becomes the next one. */
export function replaceCluster({ node, own, roster }: Facts): RosterChange {
  const { cluster, retired, members } = roster;
  const all = [...retired, ...(cluster === undefined ? [] : [cluster])].filter((each) => each !== own?.id);
  const others = [...members.keys()].map((name) => [name, null] as const);
  return {
    ...withoutCopies(roster),
    cluster: own?.id ?? null,
    retired: all.slice(-MAX_RETIRED).join() || null,
    token: null,
    voters: own?.voters.join() ?? null,
    dockerHosts: null,
    members: { ...Object.fromEntries(others), [node]: own?.host ?? null },
    stale: { ...Object.fromEntries(members), [node]: null },
  };
}

/**
 * Returns the change that makes a node a member. If its host had another name before a recovery, the old name goes into
 * `formers`, so that the keeper evicts it.
 */
export function registration({ stale }: RosterState, node: string, host: string): RosterChange {
  const before = stale.get(node) ?? host;
  return {
    members: { [node]: host },
    formers: { [node]: before === host ? null : before },
    stale: { [node]: null },
  };
}
