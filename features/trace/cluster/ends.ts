/**
 * Finds the containers that the source or destination of `weir policy trace` refers to, on this host and on the other
 * hosts of the cluster. A "party" is that source or destination as the user gave it: labels, an endpoint, an identity
 * or an address. An "end" is one container that it matches. For example, the party `role=web` has three ends if three
 * containers have that label.
 */
import { type api, describeUnavailable, HostError, parseCidr, UserError } from '../../../base/core/index.ts';
import { labelledCluster, isEndpointIdentity } from '../../../base/identity/index.ts';
import { selectEndpoints } from '../../../network/endpoint/index.ts';
import { ENDPOINTS_QUESTION, hostEndpoints, type HostEndpoints } from '../../../network/index.ts';
import type { TraceSources } from '../sources.ts';

/** A container at one end of a trace, with those of its endpoints that the request selects. */
export interface End {
  host: HostEndpoints;
  endpoints: [api.Endpoint, ...api.Endpoint[]];
}

/** Returns the error for a trace that has no verdict because these hosts do not answer. */
export function cannotAsk(hosts: readonly api.UnavailableHost[]): HostError {
  return new HostError('CLUSTER_UNREACHABLE', `trace: no verdict, cannot ask ${describeUnavailable(hosts)}`, {
    hint: 'check `weir status` there',
  });
}

/** Finds the containers of one trace. It requests the endpoints of the other hosts at most once. */
export class EndFinder {
  /** Hosts that were asked and did not answer. */
  unavailable: api.UnavailableHost[] = [];
  readonly #sources: TraceSources;
  readonly #own: HostEndpoints;
  #others: HostEndpoints[] | undefined;

  constructor(sources: TraceSources) {
    this.#sources = sources;
    this.#own = hostEndpoints(sources);
  }

  /**
   * Returns the containers that a party selects. Returns none for the host, the world, other clusters, and labels that no
   * container has. Names and addresses of this host take precedence. Throws UserError ENDPOINT_NOT_FOUND or
   * ENDPOINT_AMBIGUOUS, and HostError CLUSTER_UNREACHABLE.
   */
  async find({ endpoint, address, identity, labels = [] }: api.TraceParty): Promise<End[]> {
    if (endpoint !== undefined) return this.#findByName(endpoint);
    if (address !== undefined) return this.#findByAddress(address);
    if (identity !== undefined)
      return isEndpointIdentity(identity) ? this.#findWhere((each) => each.identity.id === identity) : [];
    if (labels.some((label) => /^(reserved|cidr|fqdn):/.test(label)) || labelledCluster(labels) !== undefined)
      return [];
    return this.#findWhere((each) => labels.every((label) => hasLabel(each.identity.labels, label)));
  }

  async #findWhere(matches: (endpoint: api.Endpoint) => boolean): Promise<End[]> {
    const hosts = [this.#own, ...(await this.#askOthers())];
    return hosts.flatMap((host) => hostEnds(host, host.endpoints.filter(matches)));
  }

  async #findByAddress(text: string): Promise<End[]> {
    const { address, length, family } = parseCidr(text);
    if (length !== (family === 4 ? 32 : 128)) return [];
    const matches = ({ ipv4, ipv6 }: api.Endpoint): boolean => ipv4 === address || ipv6 === address;
    const own = hostEnds(this.#own, this.#own.endpoints.filter(matches));
    return own.length > 0 ? own : this.#findWhere(matches);
  }

  async #findByName(id: string): Promise<End[]> {
    const own = namedOn(this.#own, id);
    // Each host numbers its endpoints itself, so a number is not looked up on other hosts.
    const found =
      own.length > 0 || /^\d{1,5}$/.test(id)
        ? own
        : (await this.#askOthers()).flatMap((host) => namedOn(host, id));
    if (found.length > 1) {
      const each = found.map(({ host, endpoints: [{ ipv4, ipv6 }] }) => `${ipv4 || ipv6} (on ${host.node})`);
      throw new UserError('ENDPOINT_AMBIGUOUS', `"${id}" matches containers of ${found.length} hosts`, {
        hint: `use one of these addresses: ${each.join(', ')}`,
      });
    }
    if (found.length > 0) return found;
    if (this.unavailable.length > 0) throw cannotAsk(this.unavailable);
    return hostEnds(this.#own, selectEndpoints([], id)); // throws the usual error
  }

  async #askOthers(): Promise<HostEndpoints[]> {
    if (this.#others !== undefined) return this.#others;
    const { answers, unavailable } = await this.#sources.questions.askAll<HostEndpoints>(
      ENDPOINTS_QUESTION,
      {},
    );
    this.unavailable = unavailable;
    this.#others = [...answers.values(), ...unavailable.map(({ node }) => lastKnown(this.#sources, node))];
    return this.#others;
  }
}

/**
 * Returns the containers of a host that does not answer, from the records that it has last published to the cluster.
 * They lack most details, but show whether the trace concerns a container of that host.
 */
function lastKnown({ containers }: TraceSources, node: string): HostEndpoints {
  const published = [...(containers?.others ?? [])].filter(([key]) => key.startsWith(`${node}/`));
  const endpoints = published.map(([key, { name, network, identity, labels }]): api.Endpoint => {
    const address = key.slice(node.length + 1);
    return {
      id: 0,
      network,
      containerId: `${node}/${name}`,
      containerName: name,
      endpointId: key,
      ipv4: address,
      ipv6: address,
      mac: '',
      interface: '',
      identity: { id: identity, labels: [...labels] },
      state: 'ready',
      policy: { ingress: false, egress: false, revision: 0, audit: false },
    };
  });
  return { node, endpoints, spanned: endpoints.map(({ network }) => network) };
}

/** Whether an identity has a label that the user has written, perhaps without the source `container:`. */
export function hasLabel(labels: readonly string[], label: string): boolean {
  return labels.includes(label) || labels.includes(`container:${label.replace(/^any:/, '')}`);
}

function namedOn(host: HostEndpoints, id: string): End[] {
  try {
    return hostEnds(host, selectEndpoints(host.endpoints, id));
  } catch (error) {
    if (error instanceof UserError && error.code === 'ENDPOINT_NOT_FOUND') return [];
    throw error;
  }
}

/** Groups endpoints by their container, which has one for each of its networks. */
function hostEnds(host: HostEndpoints, endpoints: readonly api.Endpoint[]): End[] {
  const ends = new Map<string, End>();
  for (const endpoint of endpoints) {
    const key = endpoint.containerId || endpoint.endpointId;
    const end = ends.get(key);
    if (end === undefined) ends.set(key, { host, endpoints: [endpoint] });
    else end.endpoints.push(endpoint);
  }
  return [...ends.values()];
}
