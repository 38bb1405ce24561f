/**
 * Reads and writes the "roster", one Kubernetes Secret. With the Helm chart, a pod on each node must bring its agent
 * into one common cluster of weir. The pods coordinate through this Secret, with compare-and-swap, because it is
 * available before that cluster exists and after its etcd has failed. membership.ts has the logic; this file has only
 * the format.
 *
 * "Cluster" here means weir's. A "node" is a machine's name in Kubernetes, and a "host" its name in weir's cluster. The
 * "keeper" is the one node that creates join tokens and evicts deleted nodes.
 */
import { hasStatus, type ApiClient } from '../client/api.ts';

/** The prefixes of the Secret's keys for single nodes. For example, `member.worker-1` has the host name of that node. */
const [MEMBER, FORMER, STALE, COPY] = ['member.', 'former.', 'stale.', 'copy.'];

/** A node's report on its copy of a lost cluster's data. */
export interface Copy {
  /** The revision of its copy of the policy. */
  revision: number;
  /**
   * Where the copy is: in a cluster with a quorum, in a member of etcd, only in the agent, or on a host without a
   * cluster.
   */
  source: 'quorum' | 'etcd' | 'agent' | 'no cluster';
  /** Whether the node itself considers the cluster lost. Otherwise it only reports because another node does. */
  isLost: boolean;
}

export interface RosterState {
  /**
   * `keeper` is the node that creates tokens and evicts hosts. It regularly writes a new random text to `heartbeat`, to
   * show that it runs and has a quorum.
   */
  keeper: string | undefined;
  heartbeat: string | undefined;
  /** `cluster` is the ID of the nodes' current cluster. `retired` has the IDs of the clusters that it has replaced. */
  cluster: string | undefined;
  retired: string[];
  /** The node that recovers the cluster now. */
  recoverer: string | undefined;
  /**
   * `voters` are the hosts that run etcd, and `dockerHosts` those that are not Kubernetes nodes, as the keeper has last
   * seen them.
   */
  voters: string[];
  dockerHosts: string[];
  /** The token for `weir cluster join`. */
  token: string | undefined;
  /** The name of each node's host in weir's cluster. */
  members: Map<string, string>;
  /** The host names of nodes that have lost their state. Such a name is free again only after an eviction. */
  formers: Map<string, string>;
  /** The host names of nodes that have not yet joined again after a recovery. */
  stale: Map<string, string>;
  /** The reports on copies of a lost cluster's data, by node. */
  copies: Map<string, Copy>;
  /** The Secret's resourceVersion, for the compare-and-swap of `change`. */
  version: string;
}

/** A value of null deletes the entry. */
export type RosterChange = Partial<
  Record<
    'keeper' | 'heartbeat' | 'token' | 'cluster' | 'retired' | 'recoverer' | 'voters' | 'dockerHosts',
    string | null
  >
> &
  Partial<Record<'members' | 'formers' | 'stale', Record<string, string | null>>> & {
    copies?: Record<string, Copy | null>;
  };

interface Secret {
  metadata: { resourceVersion: string };
  data?: Record<string, string>;
}

/** Reads and changes the Secret. Its methods reject as those of ApiClient do. */
export class Roster {
  readonly #client: Pick<ApiClient, 'request'>;
  readonly #path: string;

  constructor(client: Pick<ApiClient, 'request'>, namespace: string, name: string) {
    this.#client = client;
    this.#path = `/api/v1/namespaces/${namespace}/secrets/${name}`;
  }

  async read(): Promise<RosterState> {
    const { metadata, data = {} } = (await this.#client.request('GET', this.#path)) as Secret;
    const all = new Map(Object.entries(data).map(([key, value]) => [key, atob(value)]));
    const withPrefix = (prefix: string): Map<string, string> =>
      new Map(
        [...all].flatMap(([key, host]) => (key.startsWith(prefix) ? [[key.slice(prefix.length), host]] : [])),
      );
    return {
      keeper: all.get('keeper'),
      heartbeat: all.get('heartbeat'),
      cluster: all.get('cluster'),
      retired: all.get('retired')?.split(',') ?? [],
      recoverer: all.get('recoverer'),
      voters: all.get('voters')?.split(',') ?? [],
      dockerHosts: all.get('dockerHosts')?.split(',') ?? [],
      token: all.get('token'),
      members: withPrefix(MEMBER),
      formers: withPrefix(FORMER),
      stale: withPrefix(STALE),
      copies: new Map([...withPrefix(COPY)].map(([node, text]) => [node, JSON.parse(text) as Copy])),
      version: metadata.resourceVersion,
    };
  }

  /** Applies a change. With `version`, resolves to false and changes nothing if another node has written since. */
  async change(
    { members = {}, formers = {}, stale = {}, copies = {}, ...others }: RosterChange,
    version?: string,
  ): Promise<boolean> {
    const entries = [
      ...Object.entries(others),
      ...Object.entries(members).map(([node, host]) => [MEMBER + node, host] as const),
      ...Object.entries(formers).map(([node, host]) => [FORMER + node, host] as const),
      ...Object.entries(stale).map(([node, host]) => [STALE + node, host] as const),
      ...Object.entries(copies).map(([node, copy]) => [COPY + node, copy && JSON.stringify(copy)] as const),
    ];
    const data = Object.fromEntries(entries.map(([key, value]) => [key, value && btoa(value)]));
    try {
      await this.#client.request('PATCH', this.#path, { metadata: { resourceVersion: version }, data });
      return true;
    } catch (error) {
      if (hasStatus(error, 409)) return false;
      throw error;
    }
  }
}
