/**
 * Finds out whether a connection between two hosts is encrypted. A rule can require authentication, and traffic from
 * another host satisfies such a rule only on an encrypted path. So traces and previews of imports need this fact.
 */
import { parseCidr } from '../../../base/core/index.ts';
import {
  type Connection,
  type Datapath,
  isAuthenticated,
  isEncryptedPath,
} from '../../../network/datapath/index.ts';
import type { TraceQuery } from '../../../policy/index.ts';
import type { TraceSources } from '../sources.ts';

/** Returns the addresses of the other hosts to which the path is not encrypted. */
export function listClearHosts(datapath: Pick<Datapath, 'ipcache' | 'object'>): string[] {
  const hosts = new Set(datapath.ipcache.sources.nodes.map(({ host }) => host));
  return [...hosts].filter((host) => !isEncryptedPath(datapath.object.maps, host));
}

/** Whether both ends of an open connection satisfy rules that require authentication. */
export function areAuthenticated(
  { object: { maps } }: Pick<Datapath, 'object'>,
  { source, destination, published }: Connection,
): boolean {
  // The client may be a process of another host instead of a container. It counts as authenticated if the path to that
  // host is encrypted, and the connection does not use a published port.
  const isClientKnown = isAuthenticated(maps, source) || (!published && isEncryptedPath(maps, source));
  return isClientKnown && isAuthenticated(maps, destination);
}

/**
 * Returns whether the path between the hosts of a connection is encrypted, or no `path` if no other host takes part. If
 * the other host is not known, the path counts as encrypted only if the paths to all hosts are.
 */
export function findPath(
  sources: TraceSources,
  { side, peerAddress }: { side?: string; peerAddress?: string },
  { source, destination }: Pick<TraceQuery, 'source' | 'destination'>,
): Pick<TraceQuery, 'path'> {
  const { ipcache, object } = sources.datapath;
  const isFromHost = source[0] === 'reserved:remote-node';
  if (side === undefined && !isFromHost) return {};
  // Another host sends through the encrypted path only to containers on cluster-wide ("spanned") networks.
  if (isFromHost && !isSpanned(sources, destination)) return { path: 'clear' };
  const address = isFromHost ? addressIn(source) : peerAddress;
  const isEncrypted =
    address === undefined
      ? ipcache.sources.nodes.length > 0 && listClearHosts(sources.datapath).length === 0
      : isEncryptedPath(object.maps, address);
  return { path: isEncrypted ? 'encrypted' : 'clear' };
}

function addressIn([, label = '']: readonly string[]): string | undefined {
  return label.startsWith('cidr:') ? parseCidr(label.slice('cidr:'.length)).address : undefined;
}

function isSpanned({ datapath }: TraceSources, labels: readonly string[]): boolean {
  const networks = labels.flatMap((label) => /^weir:network=(.*)/.exec(label)?.[1] ?? []);
  return networks.some((network) => datapath.enforcement.context.isSpanned?.(network));
}
