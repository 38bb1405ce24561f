/**
 * Runs `weir policy trace`, which simulates a connection, for containers that may be on different hosts of a cluster. A
 * "party" is the source or destination as the user gave it, and an "end" is one container that the party matches.
 *
 * No single host can give the verdict, because each host has only the state of its own containers, such as their audit
 * mode. So a trace works as packets do: the source's host decides on egress, and the destination's host on ingress.
 * Labels can match many containers. Each distinct pair of them is then traced, and the strictest verdict is the result.
 *
 * For example, take `-s role=web -d role=db`, with `web` on host1 and `db` on host2. host1 gets a query with the side
 * `egress`, its own endpoint, and the labels of `db`. host2 gets the reverse, with the side `ingress`. `mergeTraces`
 * combines both results.
 */
import { type api, describeError, UserError } from '../../../base/core/index.ts';
import { addressOfNode } from '../../../network/index.ts';
import { SERVICE_LABELS } from '../../../policy/index.ts';
import { labelsOfParty } from '../host/party.ts';
import { type HostQuery, traceHere } from '../host/trace-here.ts';
import type { Trace } from '../result.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { cannotAsk, type End, EndFinder } from './ends.ts';
import { type HostTrace, isRefused, mergeTraces, strictness } from './merge.ts';
import { withBackend } from './service.ts';

/** The name under which a host answers the trace queries of other hosts. */
export const TRACE_QUESTION = 'trace';
/** Labels of an identity that contain rules. */
const RULE_LABEL = /^(container:weir\.|weir:image-|weir:guest-)(in|e)gress=/;
const MAX_PAIRS = 1_000;

type TraceAnswer = { result: Trace } | { invalid: api.Error };

/** Runs a trace for another host, and returns its result or its UserError in the form that `askHost` reads. */
export async function tryAnswer(run: () => Trace | Promise<Trace>): Promise<TraceAnswer> {
  try {
    return { result: await run() };
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    const { code, message, hint } = error;
    return { invalid: { code, message, ...(hint !== undefined && { hint }) } };
  }
}

/**
 * Traces the pairs of containers that the source and destination match, and returns the strictest result. Throws
 * UserError for invalid input, and HostError CLUSTER_UNREACHABLE if the host of one of the containers does not answer.
 */
export async function traceContainers(sources: TraceSources, asked: ParsedTrace): Promise<Trace> {
  const { backends, ...request } = withBackend(sources, asked);
  const parties = backends ?? [request.destination];
  const finder = new EndFinder(sources);
  const from = await finder.find(request.source);
  const to: End[] = [];
  for (const party of parties) to.push(...(await finder.find(party)));
  const labelled = [
    ...(request.source.labels === undefined ? [] : from),
    ...(request.destination.labels === undefined ? [] : to),
  ];
  // On a single host, labels are traced as given, unless they name a Compose service, whose networks matter, or their
  // containers declare rules, which the given labels lack.
  const needsContainers = labelled.some(hasRules) || [request.source, request.destination].some(namesService);
  const isAlone = sources.questions.others.length === 0;
  if (isAlone && parties.length <= 1 && !needsContainers) return traceHere(sources, request);
  const pairs = pairEnds(from, to);
  const tracer = new PairTracer(sources, request, finder.unavailable);
  const results: Trace[] = [];
  for (const pair of pairs) {
    const result = { ...(await tracer.trace(pair)), ...pairNames(pair, isAlone) };
    results.push(result);
    if (result.verdict === 'denied') break;
  }
  const [strictest] = results.toSorted((a, b) => strictness(b) - strictness(a));
  return { ...strictest!, ...(pairs.length > 1 && { pairs: pairs.length }) };
}

/** Runs a trace on another host. Rejects with the same errors as `traceContainers`. */
export async function askHost(
  sources: TraceSources,
  node: string,
  question: string,
  query: HostQuery,
): Promise<Trace> {
  const answer = (await sources.questions.ask(node, question, query).catch((error: unknown) => {
    throw cannotAsk([{ node, reason: describeError(error) }]);
  })) as TraceAnswer;
  if ('result' in answer) return answer.result;
  const { code, message, hint } = answer.invalid;
  throw new UserError(code, `${message}, says host ${node}`, hint === undefined ? {} : { hint });
}

function hasRules({ endpoints: [{ identity }] }: End): boolean {
  return identity.labels.some((label) => RULE_LABEL.test(label));
}

function namesService({ labels = [] }: api.TraceParty): boolean {
  return labels.some((label) => SERVICE_LABELS.some((key) => label.startsWith(`${key}=`)));
}

function pairNames({ source, destination }: Pair, isAlone: boolean): Pick<api.TraceResult, keyof Pair> {
  const named = ({ host: { node }, endpoints: [{ containerName }] }: End): api.TraceEnd =>
    isAlone ? { containerName } : { containerName, node };
  return {
    ...(source && { source: named(source) }),
    ...(destination && { destination: named(destination) }),
  };
}

/** Returns the party that names a container on its own host: by the ID of its endpoint or container. */
function toParty({ endpoints: [first, ...others] }: End): api.TraceParty {
  return {
    endpoint:
      others.length === 0 ? `docker-endpoint:${first.endpointId}` : `container-id:${first.containerId}`,
  };
}

/** Returns the party that describes a container to other hosts: by the labels of its identity. */
function toLabelParty({ endpoints: [{ identity }] }: End): api.TraceParty {
  return { labels: identity.labels };
}

/** Returns what the other end's host cannot read from the labels of a container. */
function asPeer({
  endpoints: [{ ipv4, ipv6, containerName }],
}: End): Pick<HostQuery, 'peerAddress' | 'peerName'> {
  return { peerAddress: ipv4 || ipv6, peerName: containerName };
}

/** Traces the pairs of one request. It caches the results, so that it sends no query twice. */
class PairTracer {
  readonly #sources: TraceSources;
  readonly #request: ParsedTrace;
  readonly #unavailable: readonly api.UnavailableHost[];
  readonly #answers = new Map<string, Promise<Trace>>();

  constructor(sources: TraceSources, request: ParsedTrace, unavailable: readonly api.UnavailableHost[]) {
    this.#sources = sources;
    this.#request = request;
    this.#unavailable = unavailable;
  }

  async trace({ source, destination }: Pair): Promise<Trace> {
    if (source && destination && source.host !== destination.host)
      return this.#traceAcrossHosts(source, destination);
    const here = this.#sources.config.nodeName;
    const node = (source ?? destination)?.host.node ?? here;
    const other = (party: api.TraceParty) => (node === here ? party : this.#forOtherHost(party));
    const trace = await this.#ask(node, {
      ...this.#request,
      source: source ? toParty(source) : other(this.#request.source),
      destination: destination ? toParty(destination) : other(this.#request.destination),
    });
    return node === here ? trace.result : mergeTraces([trace]);
  }

  /**
   * Rewrites a source or destination that is not a container, so that another host understands it. There,
   * `reserved:host` would mean that other host, so it is replaced by this host's address.
   */
  #forOtherHost(party: api.TraceParty): api.TraceParty {
    const labels = party.identity === undefined ? party.labels : labelsOfParty(this.#sources, party, []);
    if (labels === undefined) return party;
    if (labels.join() !== 'reserved:host') return { labels };
    const address = addressOfNode(this.#sources);
    return address === undefined ? { labels: ['reserved:remote-node'] } : { address };
  }

  /** Traces a pair on two hosts: egress on the source's, and ingress on the destination's. */
  async #traceAcrossHosts(source: End, destination: End): Promise<Trace> {
    const [{ network }, ...others] = destination.endpoints;
    const common = { ...this.#request, ...(others.length === 0 && { destinationNetwork: network }) };
    const egress = {
      source: toParty(source),
      destination: toLabelParty(destination),
      side: 'egress',
    } as const;
    const ingress = {
      source: toLabelParty(source),
      destination: toParty(destination),
      side: 'ingress',
    } as const;
    const on = async (dports: api.TracePort[]): Promise<Trace> =>
      mergeTraces(
        await Promise.all([
          this.#ask(source.host.node, {
            ...common,
            ...egress,
            ...asPeer(destination),
            dports,
          }),
          this.#ask(destination.host.node, {
            ...common,
            ...ingress,
            ...asPeer(source),
            dports,
          }),
        ]),
      );
    if (common.request !== undefined) return on(common.dports);
    const dports: api.TracePort[] = [];
    for (const dport of common.dports) dports.push(await withProtocol(dport, on));
    return on(dports);
  }

  async #ask(node: string, query: HostQuery): Promise<HostTrace> {
    const key = JSON.stringify([node, query]);
    const answer = this.#answers.get(key) ?? this.#askOnce(node, query);
    this.#answers.set(key, answer);
    return { node, result: await answer };
  }

  async #askOnce(node: string, query: HostQuery): Promise<Trace> {
    if (node === this.#sources.config.nodeName) return traceHere(this.#sources, query);
    const silent = this.#unavailable.filter((host) => host.node === node);
    if (silent.length > 0) throw cannotAsk(silent);
    return askHost(this.#sources, node, TRACE_QUESTION, query);
  }
}

/**
 * Chooses the protocol for a port that the user gave without one, as in `--dport 53`: the first that both hosts allow,
 * or else TCP. If each host chose for itself, one could allow TCP and the other UDP, and the merged verdict would be
 * "allowed" although neither protocol passes.
 */
async function withProtocol(
  dport: api.TracePort,
  trace: (dports: api.TracePort[]) => Promise<Trace>,
): Promise<api.TracePort> {
  if (dport.protocol !== 'ANY') return dport;
  for (const protocol of ['TCP', 'UDP', 'SCTP'] as const)
    if (!isRefused(await trace([{ ...dport, protocol }]))) return { ...dport, protocol };
  return { ...dport, protocol: 'TCP' };
}

/** The two ends of a trace. An end is undefined if it is not a container. */
export interface Pair {
  source: End | undefined;
  destination: End | undefined;
}

/**
 * Chooses the pairs of containers for a trace whose source and destination fit several. Returns at least one pair. If
 * some share a network, returns only those. Throws UserError TRACE_INVALID if there are too many, or if no network of
 * the cluster connects the hosts of any.
 */
export function pairEnds(sources: readonly End[], destinations: readonly End[]): Pair[] {
  const [from, to] = [distinct(sources), distinct(destinations)];
  if (from.length * to.length > MAX_PAIRS)
    throw new UserError('TRACE_INVALID', `trace: more than ${MAX_PAIRS} different pairs of containers fit`, {
      hint: 'give more labels, or container-name:NAME',
    });
  const pairs = from.flatMap((source) => to.flatMap((destination) => connected({ source, destination })));
  if (pairs.length === 0) {
    const [source, destination] = [sources[0]!, destinations[0]!].map(
      ({ host, endpoints }) => `${endpoints[0].containerName} on host ${host.node}`,
    );
    throw new UserError('TRACE_INVALID', `trace: no packet gets from ${source} to ${destination}`, {
      hint: 'both need a network with the option weir.span=cluster',
    });
  }
  return pairs.some(sharesNetwork) ? pairs.filter(sharesNetwork) : pairs;
}

/**
 * Returns one container of each group that has the same host, identities, networks and audit mode, and so the same
 * verdict. Returns `[undefined]` if there are no containers.
 */
function distinct(ends: readonly End[]): (End | undefined)[] {
  const keyOf = ({ host, endpoints }: End): string =>
    JSON.stringify([host.node, endpoints.map((each) => [each.identity.id, each.network, each.policy.audit])]);
  return ends.length === 0 ? [undefined] : [...new Map(ends.map((end) => [keyOf(end), end])).values()];
}

/**
 * Returns the pair with the endpoints that can connect: between two hosts, only those on networks that span hosts
 * (`weir.span`). Returns none if a side has no such network.
 */
function connected(pair: Pair): Pair[] {
  const { source, destination } = pair;
  if (source === undefined || destination === undefined || source.host === destination.host) return [pair];
  const [from, to] = [source, destination].map(({ host, endpoints }): End | undefined => {
    const [first, ...others] = endpoints.filter(({ network }) => host.spanned.includes(network));
    return first && { host, endpoints: [first, ...others] };
  });
  return from && to ? [{ source: from, destination: to }] : [];
}

function sharesNetwork({ source, destination }: Pair): boolean {
  const networks = new Set(source?.endpoints.map(({ network }) => network));
  return destination?.endpoints.some(({ network }) => networks.has(network)) ?? false;
}
