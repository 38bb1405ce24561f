/**
 * Helps `weir allow`, which lets a running container reach more destinations without a restart. Each destination is an
 * item in the syntax of the label `weir.egress`, such as `api.example.com:443`.
 *
 * `exampleOfItem` invents one connection that an item allows, so that a policy trace can check whether other rules
 * still deny it. `mayCover` tells whether an item can concern an address that is known by its DNS names.
 */
import { HTTPS } from '../parse/ports.ts';
import { selectorName, selectsName } from '../resolve/dns-name.ts';
import type { HttpRule } from '../rule.ts';
import { parseItem, type PeerItem } from './peer-text.ts';

/** The key of the identity label for a container to which `weir allow` has added items. Only the agent writes it. */
export const ALLOW_LABEL = 'weir:allow';

/** An example of a connection that an item allows, in the form of a trace query. */
export interface ItemExample {
  destination: { address: string } | { labels: string[] } | { endpoint: string };
  port: { port: number; protocol: 'TCP' | 'UDP' | 'SCTP' | 'ICMP' | 'ICMPv6' };
  request?: { method: string; path: string };
}

/** Returns an example of a connection that an item allows. The item must be valid, and must not be a preset. */
export function exampleOfItem(item: string): ItemExample {
  const parsed = parseItem(item);
  const http = parsed.toPorts?.[0]?.rules?.http?.[0];
  const request = http && exampleOfRequest(http);
  return {
    destination: exampleOfPeer(item, parsed),
    port: exampleOfPort(parsed),
    ...(request && { request }),
  };
}

function exampleOfPort({ cidr = '', toPorts = [], icmps }: PeerItem): ItemExample['port'] {
  if (icmps) return cidr.includes(':') ? { port: 128, protocol: 'ICMPv6' } : { port: 8, protocol: 'ICMP' };
  const { port, protocol = 'TCP' } = toPorts[0]?.ports[0] ?? {};
  return { port: Number(port) || Number(HTTPS.port), protocol: protocol as ItemExample['port']['protocol'] };
}

function exampleOfPeer(item: string, { name, cidr, entity }: PeerItem): ItemExample['destination'] {
  if (name !== undefined) return { labels: [`fqdn:${selectorName(name).replaceAll(/\*+/g, 'x')}`] };
  if (cidr !== undefined) return { address: cidr };
  if (entity === undefined) return { endpoint: `container-name:${item.replace(/^weir:name=|[:/].*/g, '')}` };
  return { labels: [`reserved:${entity === 'host' || entity === 'remote-node' ? entity : 'world'}`] };
}

/** Returns an example request; undefined unless the path is plain text, optionally with `.*` at its end. */
function exampleOfRequest({ method = 'GET', path = '/' }: HttpRule): ItemExample['request'] {
  const start = path.replace(/\.[*+]$/, 'x');
  if (!/^\/([-\w/~%@:=&.]|\\[.+])*$/.test(start)) return undefined;
  return { method: method.split('|')[0]!, path: start.replaceAll('\\', '') };
}

/** Whether an item may allow connections to an address that these names have resolved to. */
export function mayCover(item: string, names: readonly string[]): boolean {
  const { name } = parseItem(item);
  return name === undefined || names.some((each) => selectsName(selectorName(name), each));
}
