/**
 * Implements the container label `weir.inspect=all`, which `weir run` sets so that the proxy sees every web request of
 * a sandbox. The proxy then decrypts ("intercepts") HTTPS to each DNS name that the container's rules allow, whatever
 * their source, and the container cannot reach the web server of such a name without the proxy. The names in the label
 * `weir.no-inspect` are exempt; they are called `except` here.
 *
 * This is done by rewriting the egress items with `toFQDNs`. For example, an item that allows `example.com` on all ports
 * keeps two: 443 with TLS interception, and 80 with an HTTP rule for the host `example.com`.
 */
import { TLS_PORTS } from '../../base/core/index.ts';
import { HTTP, HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import { isHttp } from '../requests/port-rule.ts';
import type { EgressItem, NameSelector, PortRule, PortSpec, Rewrite, Rule } from '../rule.ts';
import { enforces } from './compile.ts';
import { commonSelectors, hostPattern, includesSelector, PUBLIC_NAMES, selectorName } from './dns-name.ts';
import type { PolicyMode } from './isolation.ts';
import { portSetsOfRule } from './item-ports.ts';

const HTTPS_PORTS: readonly PortSpec[] = TLS_PORTS.map((port) => ({ port: String(port), protocol: 'TCP' }));
const EVERY_PORT: PortRule = {
  ports: (['TCP', 'UDP', 'SCTP'] as const).map((protocol) => ({ port: '0', protocol })),
};
/**
 * A rule with more ports than this counts as a rule for all ports. The test is not exact, because a label's rule for all
 * ports may already have had 80 and 443 moved to other items.
 */
const NEARLY_ALL = 65_000;

/** Caches the rewritten rules, by the rule of `weir.inspect` and then by the original rule. */
const results = new WeakMap<Rule, WeakMap<Rule, Rule>>();

/** Rewrites the items with DNS names, if the endpoint has the label. */
export function inspectionStep(rules: readonly Rule[], mode: PolicyMode): Rewrite | undefined {
  const inspection = rules.find(({ inspect }) => inspect !== undefined);
  if (inspection === undefined) return undefined;
  const { except = [] } = inspection.inspect ?? {};
  const known = results.get(inspection) ?? new WeakMap<Rule, Rule>();
  results.set(inspection, known);
  const hasDefaultDeny =
    mode === 'always' || rules.some((rule) => rule.layer === undefined && enforces(rule, 'egress'));
  return (rule) => {
    const { egress = [] } = rule;
    if (egress.every(({ toFQDNs }) => toFQDNs === undefined)) return rule;
    if (!known.has(rule))
      known.set(rule, { ...rule, egress: egress.flatMap((item) => inspectedItems(item, except)) });
    const inspected = known.get(rule)!;
    const kept = hasDefaultDeny || rule.layer !== undefined ? [] : egress.flatMap(serverNameItems);
    return kept.length === 0 ? inspected : { ...rule, egress: [...inspected.egress!, ...kept] };
  };
}

/**
 * Returns the part of an item for DNS names that restricts the SNI. It must stay if there is no default deny, because a
 * port that inspection removes from it would then be open to all traffic.
 */
function serverNameItems(item: EgressItem): EgressItem[] {
  const toPorts = (item.toPorts ?? []).filter((rule) => rule.serverNames?.length && !isHttp(rule));
  return item.toFQDNs !== undefined && toPorts.length > 0 ? [{ ...item, toPorts }] : [];
}

/**
 * Returns the items that replace one element of a rule's `egress` list: one for inspected names, others for exempt
 * ones.
 */
function inspectedItems(item: EgressItem, except: readonly string[]): EgressItem[] {
  if (item.toFQDNs === undefined || item.icmps !== undefined) return [item];
  const names = item.toFQDNs.map(selectorName);
  const intercepted = names.filter((name) => !except.some((each) => includesSelector(each, name)));
  const exempt = commonSelectors(
    names.filter((name) => name !== PUBLIC_NAMES),
    except,
  );
  // An exemption allows nothing itself, so a name that only `*` allows stays limited to its public addresses.
  const exemptIfPublic = names.includes(PUBLIC_NAMES) ? commonSelectors([PUBLIC_NAMES], except) : [];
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
      ...itemFor(exemptIfPublic, exemptRules(rule, exemptIfPublic)).map((each) => ({
        ...each,
        isOnlyPublic: true as const,
      })),
    ];
  });
}

/**
 * Splits a port rule with HTTP rules into its HTTPS ports, which are inspected, and the rest. A rule with its own TLS
 * context is not changed.
 */
function withRequests(rule: PortRule, except: readonly string[]): PortRule[] {
  if ((rule.terminatingTLS ?? rule.originatingTLS) !== undefined) return [rule];
  const https = HTTPS_PORTS.filter((port) => sharesTcpPort(rule.ports, [port]));
  return [
    { ...rule, ports: https, inspect: { except } },
    { ...rule, ports: withoutPorts(rule.ports, https) },
  ];
}

/**
 * Returns the port rules for intercepted names. A rule for all ports keeps only 80 and 443, because on other ports the
 * same server could serve other names without the proxy seeing it.
 */
function interceptedRules(rule: PortRule, names: readonly string[], except: readonly string[]): PortRule[] {
  const { serverNames } = rule;
  const isForAllPorts = maxPortsPerProtocol(rule) > NEARLY_ALL;
  const https = (isForAllPorts ? [HTTPS] : HTTPS_PORTS).filter((port) => sharesTcpPort(rule.ports, [port]));
  const http = serverNames === undefined && sharesTcpPort(rule.ports, [HTTP]) ? [HTTP] : [];
  const isNarrower = serverNames !== undefined && !names.every((name) => serverNames.includes(name));
  return [
    { ports: https, ...(isNarrower && { serverNames }), rules: { http: [{}] }, inspect: { except } },
    { ports: http, rules: { http: names.map((name) => ({ host: hostPattern(name) })) } },
    { ...rule, ports: isForAllPorts ? [] : withoutPorts(rule.ports, [...HTTPS_PORTS, ...http]) },
  ];
}

/**
 * Returns the port rules for names that are exempt from inspection. They may share an address with intercepted names, so
 * their HTTPS ports accept only TLS with their own SNI.
 */
function exemptRules(rule: PortRule, names: string[]): PortRule[] {
  const https = HTTPS_PORTS.filter((port) => sharesTcpPort(rule.ports, [port]));
  return [
    { ports: https, serverNames: commonSelectors(names, rule.serverNames ?? ['*']) },
    { ...rule, ports: withoutPorts(rule.ports, HTTPS_PORTS) },
  ].filter(({ serverNames }) => serverNames?.length !== 0);
}

/** Removes ports from TCP, and also from UDP, where QUIC would bypass the proxy. */
function withoutPorts(ports: PortSpec[], removed: readonly PortSpec[]): PortSpec[] {
  return removed.reduce((rest, port) => rest.flatMap((spec) => withoutPort(spec, port)), ports);
}

/** Counts the rule's ports for each protocol, and returns the largest count. */
function maxPortsPerProtocol(rule: PortRule): number {
  const counts = new Map<number, number>();
  for (const { protocol, portBits } of portSetsOfRule(rule))
    counts.set(protocol, (counts.get(protocol) ?? 0) + 2 ** (16 - portBits));
  return Math.max(0, ...counts.values());
}

function nameSelector(name: string): NameSelector {
  return name.includes('*') ? { matchPattern: name } : { matchName: name };
}
