/**
 * The API routes behind `weir endpoint`, `weir identity` and `weir ip`. They list the endpoints, the identities, and
 * the addresses with their identities. They also switch an endpoint's audit mode, in which denials are logged but not
 * enforced.
 *
 * A "view" is an object in the format of the API. Responses go through `withoutLabelCredentials`, because a label's
 * value may contain a password.
 */
import {
  addressBits,
  type api,
  badRequest,
  type Call,
  ipFamily,
  type Routes,
  UserError,
  withoutLabelCredentials,
} from '../../base/core/index.ts';
import { type IdentityAllocator, labelledCluster as otherClusterOf } from '../../base/identity/index.ts';
import type { Datapath } from '../datapath/index.ts';
import { type Endpoints, selectEndpoint, selectEndpoints } from '../endpoint/index.ts';
import type { Extensions } from '../extensions.ts';
import { bpfViews } from './bpf.ts';
import { clusterEndpoints, type EndpointSources, endpointViews } from './endpoint-views.ts';

interface Sources extends EndpointSources {
  extensions: Extensions;
  datapath: Datapath;
  endpoints: Endpoints;
  identities: IdentityAllocator;
}

/**
 * @error IDENTITY_NOT_FOUND A command such as `weir identity get` names an identity number that this host does not
 * know. `weir identity list` shows the identities that it knows.
 */
export function endpointRoutes(parts: Sources): Routes {
  const { endpoints } = parts;
  const keysOf = (id: string): string[] =>
    selectEndpoints(endpointViews(parts), id).map(({ endpointId }) => endpointId);
  const identities = (): api.Identity[] => withHostsOfIdentities(parts, identityViews(parts));
  return {
    listEndpoints: async ({ query }) => withoutLabelCredentials(await listEndpoints(parts, query)),
    getEndpoint: ({ id }) => withoutLabelCredentials(selectEndpoint(endpointViews(parts), id)),
    getEndpointConfig: ({ id }) => endpointOptions(endpoints, keysOf(id)),
    setEndpointConfig: async (call) => {
      const keys = keysOf(call.id);
      const before = new Map(endpoints.list().map(({ key, audit }) => [key, audit]));
      await setAudit(endpoints, keys, call.body().policyAuditMode === 'enable');
      const options = endpointOptions(endpoints, keys);
      const changed = endpoints.list().filter(({ key, audit }) => audit !== (before.get(key) ?? audit));
      const containers = [...new Set(changed.map(({ containerName }) => containerName))];
      if (containers.length > 0) call.audit({ event: 'audit-mode.change', ...options, containers });
      return options;
    },
    listIdentities: ({ query: { labels = [] } }) =>
      withoutLabelCredentials(withLabels(identities(), (identity) => identity.labels, labels)),
    getIdentity: ({ id }) => {
      const found = identities().find((identity) => identity.id === id);
      if (found === undefined) throw new UserError('IDENTITY_NOT_FOUND', `no identity ${id} on this host`);
      return withoutLabelCredentials(found);
    },
    listAddresses: () => withoutLabelCredentials(withHostOfAddresses(parts, addressViews(parts))),
  };
}

async function listEndpoints(
  parts: Sources,
  { id, scope, labels = [] }: Call<'listEndpoints'>['query'],
): Promise<api.Endpoint[] | api.ClusterEndpoints> {
  const labelled = (all: api.Endpoint[]): api.Endpoint[] =>
    withLabels(all, ({ identity }) => identity.labels, labels);
  if (scope === 'host') {
    const all = endpointViews(parts);
    return labelled(id === undefined ? all : selectEndpoints(all, id));
  }
  if (id !== undefined) throw badRequest('parameter "id" is only for the endpoints of this host');
  const found = await clusterEndpoints(parts);
  return { ...found, endpoints: labelled(found.endpoints) };
}

const withoutValue = (label: string): string => label.split('=', 1)[0]!;

/** Returns all forms in which a user can write a label, for example "container:id=app1", "id=app1" and "id". */
function labelForms(label: string): string[] {
  const bare = label.slice(label.indexOf(':') + 1);
  return [label, bare, withoutValue(label), withoutValue(bare)];
}

/** Returns the items that have all given labels. A given label can omit its source or its value. */
function withLabels<T>(items: T[], labelsOf: (item: T) => string[], wanted: readonly string[]): T[] {
  return items.filter((item) => {
    const known = new Set(labelsOf(item).flatMap(labelForms));
    return wanted.every((label) => known.has(label));
  });
}

/** Returns the identities of this host, and those of containers on other hosts. */
function identityViews({ identities, datapath }: Sources): api.Identity[] {
  const remote = new Map<number, { labels: string[]; endpoints: Set<string> }>();
  for (const { identity, labels, name, network, host } of datapath.overlay.list().values()) {
    const found = remote.get(identity) ?? { labels: [...labels], endpoints: new Set() };
    found.endpoints.add(`${host} ${name} ${network}`);
    remote.set(identity, found);
  }
  const all = new Map<number, api.Identity>(identities.list().map((identity) => [identity.id, identity]));
  for (const [id, { labels, endpoints }] of remote) {
    const [count, cluster] = [endpoints.size + (all.get(id)?.endpoints ?? 0), otherClusterOf(labels)];
    all.set(id, { id, labels, endpoints: count, ...(cluster !== undefined && { cluster }) });
  }
  return [...all.values()].toSorted((a, b) => a.id - b.id);
}

/**
 * Returns the addresses of this host's endpoints, and then the prefixes of the ipcache, the BPF map from addresses to
 * identities. The prefixes belong to no local endpoint, so their field `endpoint` is 0.
 */
function addressViews({ datapath, labelsOf }: Sources): api.Address[] {
  const local = datapath.endpoints.list().flatMap(({ addresses, owner, endpointId }) =>
    addresses.map((address) => ({
      cidr: `${address}/${addressBits(ipFamily(address))}`,
      identity: owner?.identity ?? 0,
      labels: owner === undefined ? [] : labelsOf(owner.identity),
      containerName: owner?.containerName ?? '',
      endpoint: endpointId,
    })),
  );
  const others = bpfViews(datapath, labelsOf)
    .ipcache()
    .map(({ cidr, identity, cluster }) => ({
      cidr,
      identity,
      labels: labelsOf(identity),
      containerName: datapath.overlay.list().get(cidr.replace(/\/.*/, ''))?.name ?? '',
      endpoint: 0,
      ...(cluster !== undefined && { cluster }),
    }));
  return [...local, ...others];
}

function remoteContainers({ extensions }: Sources): { node: string; address: string; identity: number }[] {
  return extensions.remoteContainers.value?.() ?? [];
}

/** Adds the name of its host to each address of a container. Changes nothing outside a cluster. */
function withHostOfAddresses(parts: Sources, addresses: api.Address[]): api.Address[] {
  if (parts.extensions.remoteContainers.value === undefined) return addresses;
  const nodes = new Map(remoteContainers(parts).map(({ address, node }) => [address, node]));
  return addresses.map((item) => {
    const remote = item.containerName === '' ? undefined : nodes.get(item.cidr.replace(/\/.*/, ''));
    const node = item.endpoint === 0 ? remote : parts.config.nodeName;
    return node === undefined ? item : { ...item, node };
  });
}

/** Adds to each identity the names of the hosts whose containers have it. Changes nothing outside a cluster. */
function withHostsOfIdentities(parts: Sources, identities: api.Identity[]): api.Identity[] {
  if (parts.extensions.remoteContainers.value === undefined) return identities;
  const own = parts.endpoints.list().map(({ identity }) => ({ identity, node: parts.config.nodeName }));
  const nodes = new Map<number, Set<string>>();
  for (const { identity, node } of [...own, ...remoteContainers(parts)])
    nodes.set(identity, (nodes.get(identity) ?? new Set<string>()).add(node));
  return identities.map((item) => ({ ...item, nodes: [...(nodes.get(item.id) ?? [])].toSorted() }));
}

// Reads and changes options of endpoints. A container has one endpoint per network; all of them are changed together.

type Audited = Pick<Endpoints, 'list' | 'setAudit'>;

/** Returns the options of the endpoints with these keys; "mixed" if they differ. */
export function endpointOptions(
  endpoints: Pick<Audited, 'list'>,
  keys: readonly string[],
): api.EndpointOptions {
  const modes = new Set(auditModes(endpoints, keys).values());
  if (modes.size > 1) return { policyAuditMode: 'mixed' };
  return { policyAuditMode: modes.has(true) ? 'enable' : 'disable' };
}

/** Sets audit mode on all endpoints; if one fails, restores the others and rejects with the reason. */
export async function setAudit(endpoints: Audited, keys: readonly string[], audit: boolean): Promise<void> {
  const before = auditModes(endpoints, keys);
  const changed: string[] = [];
  try {
    for (const key of keys) {
      await endpoints.setAudit(key, audit);
      changed.push(key);
    }
  } catch (error) {
    for (const key of changed) await endpoints.setAudit(key, before.get(key) === true);
    throw error;
  }
}

function auditModes(endpoints: Pick<Audited, 'list'>, keys: readonly string[]): Map<string, boolean> {
  const views = endpoints.list().filter((view) => keys.includes(view.key));
  return new Map(views.map((view) => [view.key, view.audit]));
}
