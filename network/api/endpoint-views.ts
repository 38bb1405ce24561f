/**
 * Converts endpoints to the format of the API, for `weir endpoint` and `weir policy trace`. Each agent has the details
 * of only its own endpoints, so for `weir endpoint list --all-hosts` it asks the agents of the other hosts for theirs.
 */
import type { api } from '../../base/core/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { Datapath } from '../datapath/index.ts';
import { DOCKER_RUNTIME, type Endpoints, type Networks } from '../endpoint/index.ts';

/** The name of the request with which an agent gets the endpoints of another host of the cluster. */
export const ENDPOINTS_QUESTION = 'endpoints';

/** A host's response to ENDPOINTS_QUESTION. */
export interface HostEndpoints {
  node: string;
  endpoints: api.Endpoint[];
  /** The names of that host's cluster-wide networks (`weir.span=cluster` or `mesh`). */
  spanned: string[];
}

export interface EndpointSources {
  config: { nodeName: string };
  endpoints: Pick<Endpoints, 'list'>;
  networks: Pick<Networks, 'list'>;
  datapath: Pick<Datapath, 'enforcement' | 'audit'>;
  policy: { readonly revision: number };
  labelsOf: (identity: number) => string[];
  questions: Pick<Questions, 'others' | 'ask' | 'askAll'>;
}

export function endpointViews({ endpoints, datapath, policy, labelsOf }: EndpointSources): api.Endpoint[] {
  return endpoints.list().map((view) => {
    const enforced = datapath.enforcement.enforced(view.identity);
    return {
      id: view.endpointId ?? 0,
      network: view.network,
      runtime: view.runtime ?? DOCKER_RUNTIME,
      containerId: view.containerId,
      containerName: view.containerName,
      endpointId: view.key,
      ipv4: view.ipv4,
      ipv6: view.ipv6,
      mac: view.mac,
      identity: { id: view.identity, labels: labelsOf(view.identity) },
      state: view.state,
      policy: {
        ingress: enforced.ingress,
        egress: enforced.egress,
        revision: policy.revision,
        audit: view.audit || datapath.audit,
      },
      interface: view.hostInterface ?? '',
    };
  });
}

export function hostEndpoints(sources: EndpointSources): HostEndpoints {
  return {
    node: sources.config.nodeName,
    endpoints: endpointViews(sources),
    spanned: sources.networks.list().flatMap(({ name, isSpanned }) => (isSpanned === true && name) || []),
  };
}

/** Returns the endpoints of this host, then those of the others. */
export async function clusterEndpoints(sources: EndpointSources): Promise<api.ClusterEndpoints> {
  const { answers, unavailable } = await sources.questions.askAll<HostEndpoints>(ENDPOINTS_QUESTION, {});
  const endpoints = [hostEndpoints(sources), ...answers.values()].flatMap(({ node, endpoints: own }) =>
    own.map((endpoint) => ({ runtime: DOCKER_RUNTIME, ...endpoint, node })),
  );
  return { endpoints, unavailable };
}
