/**
 * Applies `weir.inspect` to the rules of an endpoint, wherever they come from: the proxy intercepts the HTTPS of each DNS
 * name that they allow, and no other way leads to the web server of such a name.
 */
import { HTTP, HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import { isHttp } from '../requests/port-rule.ts';
import type { EgressItem, NameSelector, PortRule, PortSpec } from '../rule.ts';
import { type CompiledRule, withEgress } from './compile.ts';
import { commonSelectors, hostPattern, includesSelector, selectorName } from './dns-name.ts';
import { portSetsOfRule } from './item-ports.ts';

const HTTPS_PORTS: readonly PortSpec[] = [HTTPS, { port: '8443', protocol: 'TCP' }];
const EVERY_PORT: PortRule = {
  ports: (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol })),
};
/** A rule for this many ports has named none. The rule of a label has lost 80 and 443 to other items by now. */
const NEARLY_ALL = 65_000;

const results = new WeakMap<CompiledRule, WeakMap<CompiledRule, CompiledRule>>();

/** Returns the rules of one endpoint as they take effect. They keep their numbers. */
export function withInspection(rules: CompiledRule[]): CompiledRule[] {
  const inspection = rules.find(({ rule }) => rule.inspect !== undefined);
  if (inspection === undefined) return rules;
  const { except = [] } = inspection.rule.inspect ?? {};
  const known = results.get(inspection) ?? new WeakMap<CompiledRule, CompiledRule>();
  results.set(inspection, known);
  return rules.map((rule) => {
    const { egress = [] } = rule.rule;
    if (egress.every(({ toFQDNs }) => toFQDNs === undefined)) return rule;
    const items = (): EgressItem[] => egress.flatMap((item) => inspectedItems(item, except));
    const result = known.get(rule) ?? withEgress(rule, items());
    known.set(rule, result);
    return result;
  });
}

function inspectedItems(item: EgressItem, except: readonly string[]): EgressItem[] {
  if (item.toFQDNs === undefined || item.icmps !== undefined) return [item];
  const names = item.toFQDNs.map(selectorName);
  const intercepted = names.filter((name) => !except.some((each) => includesSelector(each, name)));
  const exempt = commonSelectors(names, except);
  const itemFor = (selectors: string[], toPorts: PortRule[]): EgressItem[] => {
    const used = toPorts.filter(({ ports }) => ports.length > 0);
    return selectors.length > 0 && used.length > 0
      ? [{ ...item, toFQDNs: selectors.map(nameSelector), toPorts: used }]
      : [];
  };
  return (item.toPorts?.length ? item.toPorts : [EVERY_PORT]).flatMap((rule) => {
    if (rule.rules?.dns ?? rule.rules?.kafka?.length) return itemFor(names, [rule]);
    if (isHttp(rule)) return itemFor(names, withRequests(rule, except));
    return [
      ...itemFor(intercepted, interceptedRules(rule, intercepted, except)),
      ...itemFor(exempt, exemptRules(rule, exempt)),
    ];
  });
}

/** Returns the port rules in place of one with HTTP rules. Those with a certificate of their own stay. */
function withRequests(rule: PortRule, except: readonly string[]): PortRule[] {
  if ((rule.terminatingTLS ?? rule.originatingTLS) !== undefined) return [rule];
  const https = HTTPS_PORTS.filter((port) => sharesTcpPort(rule.ports, [port]));
  return [
    { ...rule, ports: https, inspect: { except } },
    { ...rule, ports: without(rule.ports, https) },
  ];
}

/** A rule for every port keeps only 80 and 443: on others, the server of a name could serve other sites unseen. */
function interceptedRules(rule: PortRule, names: readonly string[], except: readonly string[]): PortRule[] {
  const { serverNames } = rule;
  const isWide = countClauses(rule) > NEARLY_ALL;
  const https = (isWide ? [HTTPS] : HTTPS_PORTS).filter((port) => sharesTcpPort(rule.ports, [port]));
  const http = serverNames === undefined && sharesTcpPort(rule.ports, [HTTP]) ? [HTTP] : [];
  const isNarrower = serverNames !== undefined && !names.every((name) => serverNames.includes(name));
  return [
    { ports: https, ...(isNarrower && { serverNames }), rules: { http: [{}] }, inspect: { except } },
    { ports: http, rules: { http: names.map((name) => ({ host: hostPattern(name) })) } },
    { ...rule, ports: isWide ? [] : without(rule.ports, [...HTTPS_PORTS, ...http]) },
  ];
}

/** These names may share an address with intercepted ones, so their HTTPS ports take only TLS with their own SNI. */
function exemptRules(rule: PortRule, names: string[]): PortRule[] {
  const https = HTTPS_PORTS.filter((port) => sharesTcpPort(rule.ports, [port]));
  return [
    { ports: https, serverNames: commonSelectors(names, rule.serverNames ?? ['*']) },
    { ...rule, ports: without(rule.ports, HTTPS_PORTS) },
  ].filter(({ serverNames }) => serverNames?.length !== 0);
}

/** Removes ports from TCP, and from UDP, on which QUIC would go around the proxy. */
function without(ports: PortSpec[], removed: readonly PortSpec[]): PortSpec[] {
  return removed.reduce((rest, port) => rest.flatMap((spec) => withoutPort(spec, port)), ports);
}

/** Returns the number of ports of the protocol that has most. */
function countClauses(rule: PortRule): number {
  const counts = new Map<number, number>();
  for (const { protocol, portBits } of portSetsOfRule(rule))
    counts.set(protocol, (counts.get(protocol) ?? 0) + 2 ** (16 - portBits));
  return Math.max(0, ...counts.values());
}

function nameSelector(name: string): NameSelector {
  return name.includes('*') ? { matchPattern: name } : { matchName: name };
}
