/** The state of the other clusters, as all hosts of this one see it. */
import type { api } from '../../base/core/index.ts';
import type { MeshMember, Questions } from '../../cluster/index.ts';
import type { PeerState } from './peer-view.ts';

const ANSWER_MS = 2_000;

export interface ReportSources {
  node: string;
  peers: readonly MeshMember[];
  /** The states on this host. */
  states: () => readonly PeerState[];
  questions: Pick<Questions, 'others' | 'askIfKnown'>;
  /** The question whose answer is `states` of another host. */
  statesQuestion: string;
}

/** Describes a peer as the host `node` sees it. `seen` is undefined until that host has tried to reach it. */
export function describeMember(
  { name, cidr }: MeshMember,
  seen: PeerState | undefined,
  node: string,
): api.MeshCluster {
  const { state = 'unreachable', hosts = [], containers = 0 } = seen ?? {};
  const faults = seen?.faults ?? [{ message: `no connection with cluster ${name} yet` }];
  return {
    name,
    cidr,
    state,
    hosts: hosts.length,
    containers,
    hostDetails: hosts,
    faults: faults.map(({ host, port, message }) => ({
      from: node,
      message,
      ...(host !== undefined && { host }),
      ...(port !== undefined && { port: port.number, protocol: port.protocol }),
    })),
  };
}

/** A cluster is `connected` or `unreachable` only if it is so for all hosts that answer. */
function merged(own: api.MeshCluster, others: readonly api.MeshCluster[]): api.MeshCluster {
  return {
    ...own,
    state: others.every(({ state }) => state === own.state) ? own.state : 'partial',
    faults: [own, ...others].flatMap(({ faults }) => faults),
  };
}

export async function meshReport(sources: ReportSources): Promise<Omit<api.MeshStatus, 'self'>> {
  const { node, peers, questions, statesQuestion } = sources;
  const others = peers.length === 0 ? [] : questions.others;
  const answers = await Promise.allSettled(
    others.map((name) => questions.askIfKnown(name, statesQuestion, {}, ANSWER_MS)),
  );
  const unchecked = others.filter((_, at) => answers[at]?.status === 'rejected');
  const clusters = peers.map((peer) => {
    const among = (states: readonly PeerState[]): PeerState | undefined =>
      states.find(({ name }) => name === peer.name);
    const seen = others.flatMap((host, at) => {
      const answer = answers[at];
      if (answer?.status !== 'fulfilled') return [];
      return describeMember(
        peer,
        answer.value === undefined ? outdated(peer) : among(answer.value as PeerState[]),
        host,
      );
    });
    return merged(describeMember(peer, among(sources.states()), node), seen);
  });
  const healthy = clusters.every(({ state, faults }) => state === 'connected' && faults.length === 0);
  return { healthy, clusters: clusters.toSorted((a, b) => (a.name < b.name ? -1 : 1)), unchecked };
}

function outdated({ name, cidr }: MeshMember): PeerState {
  const message = `cluster ${name} is not reachable with a version of weir without meshes: upgrade it`;
  return { name, cidr, state: 'unreachable', hosts: [], containers: 0, faults: [{ message }] };
}
