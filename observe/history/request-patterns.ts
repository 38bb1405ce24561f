/** Finds the edges of the requests that are kept for suggestions. */
import type { SeenConnection } from '../seen-connection.ts';
import { endOfNamed, endText, outside } from './edge-key.ts';
import type { Patterns } from './host-history.ts';
import { linkKey } from './merge-edges.ts';

function peerEnd({ other, peer, serverName }: SeenConnection, node: string): string {
  if (other !== undefined) return endOfNamed(other);
  if (peer === 'host') return endText({ kind: 'host', name: node });
  return outside(serverName || peer.replace(/^\[|\]$/g, ''));
}

/** `node` is the name of this host. */
export function requestPatterns(seen: readonly SeenConnection[], node: string): Patterns[] {
  return seen.flatMap((each): Patterns[] => {
    const { direction, other, port, requests: { http = [], kafka = [] } = {} } = each;
    // requests between containers are kept for both ends
    if (direction === 'ingress' && other !== undefined) return [];
    const [own, peer] = [endOfNamed(each), peerEnd(each, node)];
    const [client, server] = direction === 'egress' ? [own, peer] : [peer, own];
    const texts = [
      ...http.map(({ method = '', path = '' }) => `${method} ${path}`.trim()),
      ...kafka.map(({ role, apiKey = '', topic = '' }) => `${role ?? apiKey} ${topic}`.trim()),
    ];
    return [[linkKey({ client, server, protocol: 'TCP', port: String(port) }), texts]];
  });
}
