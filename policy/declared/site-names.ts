/**
 * Keeps other sites on the addresses of the DNS names in `weir.egress` closed. These names are the only server names for
 * TLS on port 443, and the only hosts for HTTP on port 80.
 */
import { HTTP, HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import { hostPattern, PUBLIC_NAMES, selectorName } from '../resolve/dns-name.ts';
import type { EgressItem, IcmpRule, NameSelector, PortRule, PortSpec } from '../rule.ts';

const EVERY_PORT = (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol }));
const PING: IcmpRule = {
  fields: [
    { family: 'IPv4', type: 8 },
    { family: 'IPv6', type: 128 },
  ],
};

/**
 * Takes both ports out of the items with names, and 443 also for UDP, on which QUIC would go around the check. One item
 * then allows a port for all its names, so that it needs one slot of the proxy.
 */
export function withSiteNames(items: readonly EgressItem[]): EgressItem[] {
  const itemFor = (port: PortSpec, checksOf: (names: string[]) => Partial<PortRule>): EgressItem[] => {
    const selectors = items.flatMap((item) => (isChecked(item, [port]) ? (item.toFQDNs ?? []) : []));
    const all = new Map<string, NameSelector>(selectors.map((name) => [selectorName(name), name]));
    // in one item with others, `*` would also count at their private addresses
    const groups = [true, false].map((isPublic) =>
      [...all].filter(([name]) => (name === PUBLIC_NAMES) === isPublic),
    );
    return groups
      .filter((names) => names.length > 0)
      .map((names) => ({
        toFQDNs: names.map(([, selector]) => selector),
        toPorts: [{ ports: [port], ...checksOf(names.map(([name]) => name)) }],
      }));
  };
  return [
    ...items.flatMap((item) => (isChecked(item, [HTTP, HTTPS]) ? withOtherPorts(item) : withHost(item))),
    ...itemFor(HTTPS, (serverNames) => ({ serverNames, otherProtocols: true })),
    ...itemFor(HTTP, (names) => ({ rules: { http: names.map((name) => ({ host: hostPattern(name) })) } })),
  ];
}

function isChecked(item: EgressItem, ports: readonly PortSpec[]): boolean {
  const isPlain = (item.toPorts ?? []).every(({ rules }) => rules === undefined);
  return item.toFQDNs !== undefined && isPlain && sharesTcpPort(itemPorts(item), ports);
}

function itemPorts({ toPorts }: EgressItem): PortSpec[] {
  return toPorts?.flatMap(({ ports }) => ports) ?? EVERY_PORT;
}

function withOtherPorts(item: EgressItem): EgressItem[] {
  const ports = itemPorts(item)
    .flatMap((spec) => (spec.protocol === 'SCTP' ? spec : withoutPort(spec, HTTPS)))
    .flatMap((spec) => (spec.protocol === 'TCP' ? withoutPort(spec, HTTP) : spec));
  return [
    ...(ports.length > 0 ? [{ ...item, toPorts: [{ ports }] }] : []),
    ...(item.toPorts === undefined ? [{ ...item, icmps: [PING] }] : []),
  ];
}

/** Adds the name to the HTTP rules of its item. Inside TLS, the proxy compares the host with the server name anyway. */
function withHost(item: EgressItem): EgressItem {
  const [[name] = [], [rule] = []] = [item.toFQDNs, item.toPorts];
  if (name === undefined || rule?.rules?.http === undefined) return item;
  if (rule.ports.every((spec) => withoutPort(spec, HTTPS).length === 0)) return item;
  const http = rule.rules.http.map((each) => ({ ...each, host: hostPattern(selectorName(name)) }));
  return { ...item, toPorts: [{ ...rule, rules: { http } }] };
}
