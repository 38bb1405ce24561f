/**
 * Keeps a container from reaching other servers that share an address with a DNS name in its `weir.egress`. The listed
 * names become the only server names (SNI) allowed on port 443, and the only HTTP hosts allowed on port 80.
 *
 * The datapath sees only addresses, and many sites share one, for example behind a CDN. So with
 * `weir.egress=example.com`, the proxy also refuses a TLS handshake that names another site at an address of
 * example.com.
 */
import { HTTP, HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import { hostPattern, PUBLIC_NAMES, selectorName } from '../resolve/dns-name.ts';
import type { EgressItem, IcmpRule, NameSelector, PortRule, PortSpec } from '../rule.ts';

const EVERY_PORT = (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol }));
export const PING: IcmpRule = {
  fields: [
    { family: 'IPv4', type: 8 },
    { family: 'IPv6', type: 128 },
  ],
};

/**
 * Adds the checks of names to egress items. It removes TCP ports 80 and 443 from the items with names, and also UDP
 * port 443, where QUIC would bypass the check. One new item then allows each TCP port for all names together, so that
 * they share one set of L7 rules (a filter). The proxy can hold only a limited number of different filters.
 */
export function withListedNames(items: readonly EgressItem[]): EgressItem[] {
  const itemFor = (port: PortSpec, checksOf: (names: string[]) => Partial<PortRule>): EgressItem[] => {
    const selectors = items.flatMap((item) => (isChecked(item, [port]) ? (item.toFQDNs ?? []) : []));
    const all = new Map<string, NameSelector>(selectors.map((name) => [selectorName(name), name]));
    // `*` gets its own item. In an item with other names, it would also apply at their private addresses.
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

/** Whether an item needs a check of names: it allows DNS names on one of these ports, and has no L7 rules of its own. */
function isChecked(item: EgressItem, ports: readonly PortSpec[]): boolean {
  const isPlain = item.icmps === undefined && (item.toPorts ?? []).every(({ rules }) => rules === undefined);
  return item.toFQDNs !== undefined && isPlain && sharesTcpPort(itemPorts(item), ports);
}

function itemPorts({ toPorts }: EgressItem): PortSpec[] {
  return toPorts?.flatMap(({ ports }) => ports) ?? EVERY_PORT;
}

/** Returns what an item still allows without the checked ports. An item for all ports also keeps ping. */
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
