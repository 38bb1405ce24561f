/** Makes the DNS names of `weir.egress` the only server names that TLS handshakes on port 443 may ask for. */
import { HTTPS, sharesTcpPort } from '../parse/ports.ts';
import { selectorName } from '../resolve/dns-name.ts';
import type { EgressItem, IcmpRule, PortSpec } from '../rule.ts';

const PORT = Number(HTTPS.port);
const LAST_PORT = 65_535;
const EVERY_PORT = (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol }));
const PING: IcmpRule = {
  fields: [
    { family: 'IPv4', type: 8 },
    { family: 'IPv6', type: 128 },
  ],
};

/**
 * Takes port 443 out of the items with names, also for UDP, on which QUIC would go around the check. One item then
 * allows it for all these names, so that a label needs one slot of the proxy.
 */
export function withServerNames(items: readonly EgressItem[]): EgressItem[] {
  const checked = new Set(items.filter((item) => item.toFQDNs && sharesTcpPort(portsOf(item), [HTTPS])));
  if (checked.size === 0) return [...items];
  const names = new Map(
    [...checked].flatMap(({ toFQDNs = [] }) => toFQDNs).map((name) => [selectorName(name), name]),
  );
  return [
    ...items.flatMap((item) => (checked.has(item) ? withoutHttps(item) : item)),
    { toFQDNs: [...names.values()], toPorts: [{ ports: [HTTPS], serverNames: [...names.keys()] }] },
  ];
}

function portsOf({ toPorts }: EgressItem): PortSpec[] {
  return toPorts?.flatMap(({ ports }) => ports) ?? EVERY_PORT;
}

function withoutHttps(item: EgressItem): EgressItem[] {
  const ports = portsOf(item).flatMap((spec) => (spec.protocol === 'SCTP' ? spec : around(spec)));
  return [
    ...(ports.length > 0 ? [{ ...item, toPorts: [{ ports }] }] : []),
    ...(item.toPorts === undefined ? [{ ...item, icmps: [PING] }] : []),
  ];
}

/** Returns the parts of a range below and above port 443. */
function around({ port, endPort, protocol }: PortSpec): PortSpec[] {
  const [first, last] = port === '0' ? [1, LAST_PORT] : [Number(port), endPort ?? Number(port)];
  const range = (from: number, to: number): PortSpec[] =>
    from > to ? [] : [{ port: String(from), ...(from < to && { endPort: to }), protocol }];
  return [...range(first, PORT - 1), ...range(PORT + 1, last)];
}
