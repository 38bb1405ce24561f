/** Adds the hosts of containers to the lists of a cluster. Asks no other host. */
import type { api } from '../../base/core/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import type { ClusterContainers } from '../../features/span/index.ts';
import type { AgentConfig } from '../config/config.ts';

interface Sources {
  config: AgentConfig;
  endpoints: Endpoints;
  containers: ClusterContainers | undefined;
}

function remoteContainers({ containers }: Sources): { node: string; address: string; identity: number }[] {
  return [...(containers?.others ?? [])].map(([key, { identity }]) => {
    const [node = '', address = ''] = key.split('/');
    return { node, address, identity };
  });
}

export function withNode(parts: Sources, addresses: api.Address[]): api.Address[] {
  if (parts.containers === undefined) return addresses;
  const nodes = new Map(remoteContainers(parts).map(({ address, node }) => [address, node]));
  return addresses.map((item) => {
    const remote = item.containerName === '' ? undefined : nodes.get(item.cidr.replace(/\/.*/, ''));
    const node = item.endpoint === 0 ? remote : parts.config.nodeName;
    return node === undefined ? item : { ...item, node };
  });
}

export function withNodes(parts: Sources, identities: api.Identity[]): api.Identity[] {
  if (parts.containers === undefined) return identities;
  const own = parts.endpoints.list().map(({ identity }) => ({ identity, node: parts.config.nodeName }));
  const nodes = new Map<number, Set<string>>();
  for (const { identity, node } of [...own, ...remoteContainers(parts)])
    nodes.set(identity, (nodes.get(identity) ?? new Set<string>()).add(node));
  return identities.map((item) => ({ ...item, nodes: [...(nodes.get(item.id) ?? [])].toSorted() }));
}
