/**
 * `weir policy trace` simulates a connection. Its source or destination can be a container of another cluster of the
 * mesh, as in `-d api@us`. This file finds such containers, and returns their labels, on which the rules decide. A
 * "party" is the source or destination as the user gave it, and an "end" is a container that it matches. Other clusters
 * are not queried: their containers are known from the records that they send to this one.
 */
import { type api, cidrContains, parseCidr, UserError } from '../../../base/core/index.ts';
import { clusterNames, meshRanges } from '../../../cluster/index.ts';
import { CLUSTER_LABEL, labelledCluster, isMeshIdentity } from '../../../base/identity/index.ts';
import { SERVICE_LABELS } from '../../../policy/index.ts';
import { labelsOfParty } from '../host/party.ts';
import type { MeshContainer, MeshTraceSources } from '../sources.ts';
import { hasLabel } from './ends.ts';

/** The two ways to name a container of another cluster: `api@us` and `api.us.weir`. */
const NAMES = [/^(?:container-name:)?([-\w.]+)@([-\w.*]+)$/, /^fqdn:([-\w.]+)\.([-\w]+)\.weir\.?$/i];

/** An end of a trace in another cluster. `named` is absent if no known container has the labels. */
export interface MeshEnd {
  labels: readonly string[];
  named?: api.TraceEnd;
}

/**
 * Returns the containers of other clusters that a party selects, one for each set of labels. Returns none if the party is
 * not in another cluster. Throws UserError ENDPOINT_NOT_FOUND, IDENTITY_NOT_FOUND or TRACE_INVALID.
 */
export function findMeshEnds(sources: MeshTraceSources, party: api.TraceParty): MeshEnd[] {
  const { address, identity, labels = [] } = party;
  if (address !== undefined) return endsAt(sources, address);
  if (identity !== undefined)
    return isMeshIdentity(identity) ? [{ labels: labelsOfParty(sources, party, []) }] : [];
  const named = nameInCluster(sources, party);
  if (named !== undefined) return endsNamed(sources, named);
  if (labelledCluster(labels) === undefined) return [];
  const found = endsWhere(sources, (each) => labels.every((label) => hasLabel(each.labels, label)));
  return found.length > 0 ? found : [{ labels }];
}

interface NameInCluster {
  name: string;
  cluster: string;
}

/** Returns the parts of `api@us` or `api.us.weir`. Throws UserError TRACE_INVALID for an unknown cluster after `@`. */
export function nameInCluster(
  { meshSettings }: MeshTraceSources,
  { endpoint, labels = [] }: api.TraceParty,
): NameInCluster | undefined {
  const text = endpoint ?? labels.join();
  const [, name, word] = NAMES.map((pattern) => pattern.exec(text)).find(Boolean) ?? [];
  if (name === undefined || word === undefined) return undefined;
  const [cluster, known] = [word.toLowerCase(), clusterNames(meshSettings)];
  if (known.includes(cluster)) return { name, cluster };
  if (!text.includes('@')) return undefined;
  throw new UserError('TRACE_INVALID', `trace: "${word}" is neither this cluster nor a connected one`, {
    hint: `write ${known.map((each) => `${name}@${each}`).join(' or ')}`,
  });
}

function endsNamed(sources: MeshTraceSources, { name, cluster }: NameInCluster): MeshEnd[] {
  const services = sources.services.list().filter((service) => service.name === name);
  const backends = new Set(services.flatMap(({ peers = [] }) => peers.map(({ address }) => address)));
  const hasName = ({ name: own, aliases = [], labels }: MeshContainer, address: string): boolean =>
    backends.has(address) ||
    [own, ...aliases].includes(name) ||
    SERVICE_LABELS.some((key) => labels.includes(`${key}=${name}`));
  const found = endsWhere(sources, (each, address) => each.cluster === cluster && hasName(each, address));
  if (found.length > 0) return found;
  throw new UserError('ENDPOINT_NOT_FOUND', `cluster ${cluster} has no container ${name} on a mesh network`, {
    hint: `check \`weir mesh status\`, or give labels, with ${CLUSTER_LABEL}=${cluster}`,
  });
}

function endsAt({ mesh, meshSettings }: MeshTraceSources, text: string): MeshEnd[] {
  const cidr = parseCidr(text);
  const peer = [...(meshSettings?.peers.values() ?? [])].find((each) =>
    meshRanges(each).some((range) => cidrContains(parseCidr(range), cidr)),
  );
  if (peer === undefined) return [];
  const container = mesh.current?.view.containers.get(cidr.address);
  if (container !== undefined) return [toMeshEnd(container)];
  throw new UserError(
    'TRACE_INVALID',
    `trace: no container of cluster ${peer.name} has the address ${text}`,
    {
      hint: '`weir mesh status` shows whether its records arrive',
    },
  );
}

function endsWhere(
  { mesh }: MeshTraceSources,
  matches: (container: MeshContainer, address: string) => boolean,
): MeshEnd[] {
  const found = [...(mesh.current?.view.containers ?? [])].filter(([address, each]) =>
    matches(each, address),
  );
  return [...new Map(found.map(([, each]) => [JSON.stringify(each.labels), toMeshEnd(each)])).values()];
}

function toMeshEnd({ name, node, cluster, labels }: MeshContainer): MeshEnd {
  return { labels, named: { containerName: name, node, cluster } };
}
