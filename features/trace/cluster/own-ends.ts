/**
 * Lets the user of `weir policy trace` name a container of this cluster as rules and DNS clients do: `db`, or `db@eu`
 * and `db.eu.weir` if this cluster has the name `eu` in a mesh. The trace itself understands only labels, endpoints,
 * identities and addresses. So this file rewrites such a name to the label of a Compose service, to
 * `container-name:db`, or to the backends of a service. A "party" is the source or destination of the trace.
 */
import { type api, UserError } from '../../../base/core/index.ts';
import { CLUSTER_LABEL, labelledCluster } from '../../../base/identity/index.ts';
import { clusterNames } from '../../../cluster/index.ts';
import { PROJECT_LABEL, SERVICE_LABELS, usedLabelKeys } from '../../../policy/index.ts';
import type { MeshTraceSources, ParsedTrace, TraceSources } from '../sources.ts';
import { EndFinder } from './ends.ts';
import { nameInCluster } from './mesh-ends.ts';

/**
 * Removes the name of this cluster from a request: in the cluster `eu`, `db@eu` becomes the local `db`. Throws the same
 * errors as `nameInCluster`.
 */
export function withoutOwnCluster(sources: MeshTraceSources, request: ParsedTrace): ParsedTrace {
  const own = sources.meshSettings?.self?.name;
  if (own === undefined) return request;
  const withoutClusterName = (party: api.TraceParty): api.TraceParty => {
    const named = nameInCluster(sources, party);
    if (named?.cluster === own)
      return composeService(sources, named.name) ?? { endpoint: `container-name:${named.name}` };
    return party.labels
      ? { labels: party.labels.filter((label) => label !== `${CLUSTER_LABEL}=${own}`) }
      : party;
  };
  const named = nameInCluster(sources, request.destination);
  const backends = named?.cluster === own ? serviceBackends(sources, named.name) : [];
  const [first] = backends;
  return {
    ...request,
    source: withoutClusterName(request.source),
    ...(first === undefined
      ? { destination: withoutClusterName(request.destination) }
      : { destination: first, backends }),
  };
}

/** Returns the word of a party that is a single label without a value, if no container and no rule has that label. */
export function findUnknownLabel(
  { datapath }: TraceSources,
  { labels = [] }: api.TraceParty,
): string | undefined {
  const word = labels.join();
  if (!/^[-\w/]+$/.test(word)) return undefined;
  const { identities, compiled } = datapath.enforcement;
  const hasWordAsKey = (label: string): boolean => /^\w+:([^=]+)/.exec(label)?.[1] === word;
  if ([...identities.all].some((each) => each.labels.some(hasWordAsKey))) return undefined;
  return usedLabelKeys(compiled.rules.map(({ rule }) => rule)).includes(word) ? undefined : word;
}

/** The two ways to name a Compose service with its project: `db@shop` as in rules, and `shop/db` as in `weir top`. */
const IN_PROJECT = [/^(?<service>[-\w.]+)@(?<project>[-\w.]+)$/, /^(?<project>[-\w]+)\/(?<service>[-\w.]+)$/];

/**
 * Returns the labels of a Compose service that is named with its project, or undefined if the party is no such name.
 * After `@`, the name of a cluster takes precedence. Rejects with UserError ENDPOINT_NOT_FOUND if no container has
 * `SERVICE@PROJECT`, which cannot be a label.
 */
async function serviceOfProject(
  sources: MeshTraceSources,
  party: api.TraceParty,
): Promise<api.TraceParty | undefined> {
  const text = party.labels?.join() ?? '';
  const { service, project = '' } =
    IN_PROJECT.map((pattern) => pattern.exec(text)).find(Boolean)?.groups ?? {};
  const [hasAt, clusters] = [text.includes('@'), clusterNames(sources.meshSettings)];
  if (service === undefined || (hasAt && clusters.includes(project.toLowerCase()))) return undefined;
  const labels = [`${SERVICE_LABELS[0]}=${service}`, `${PROJECT_LABEL}=${project}`];
  if ((await new EndFinder(sources).find({ labels })).length > 0) return { labels };
  // In a mesh, `nameInCluster` refuses the name, and lists the clusters that exist.
  if (!hasAt || clusters.length > 0) return undefined;
  throw new UserError(
    'ENDPOINT_NOT_FOUND',
    `no container of the service ${service} in the project ${project} runs`,
    {
      hint: '`weir endpoint list` shows the running containers',
    },
  );
}

/**
 * Treats an unknown label as the name of a Compose service or a container, if there is one with that name. Rejects with
 * the errors of `EndFinder.find` and `serviceOfProject`.
 */
export async function withName(sources: MeshTraceSources, party: api.TraceParty): Promise<api.TraceParty> {
  const ofProject = await serviceOfProject(sources, party);
  if (ofProject !== undefined) return ofProject;
  const name = findUnknownLabel(sources, party);
  if (name === undefined) return party;
  const service = composeService(sources, name);
  if (service !== undefined) return service;
  const container = { endpoint: `container-name:${name}` };
  try {
    await new EndFinder(sources).find(container);
    return container;
  } catch (error) {
    if (error instanceof UserError && error.code === 'ENDPOINT_NOT_FOUND') return party;
    throw error;
  }
}

function composeService({ datapath }: TraceSources, name: string): api.TraceParty | undefined {
  const own = [...datapath.enforcement.identities.all].filter(
    ({ labels }) => labelledCluster(labels) === undefined,
  );
  const label = SERVICE_LABELS.map((key) => `${key}=${name}`).find((each) =>
    own.some(({ labels }) => labels.includes(each)),
  );
  return label === undefined ? undefined : { labels: [label] };
}

/**
 * Returns the backends of a service. SERVICE.CLUSTER.weir resolves to their addresses and not to the virtual IP, so the
 * ports of the trace are not translated.
 */
function serviceBackends({ services }: TraceSources, name: string): api.TraceParty[] {
  const backends = services.list().flatMap((service) => (service.name === name ? service.backends : []));
  const addresses = backends.flatMap(({ member }) => member?.addresses.slice(0, 1) ?? []);
  return [...new Set(addresses)].map((address) => ({ address }));
}
