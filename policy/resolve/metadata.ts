/**
 * Lists the addresses of the clouds' metadata services, such as 169.254.169.254. They give the host's credentials to
 * any client, so built-in rules deny them to containers. A deny normally overrides every allow. This file makes the
 * exception: it removes or narrows the built-in rule for a container whose own rules name the address.
 */
import { TCP } from '../../base/core/index.ts';
import { isOfNamespace } from '../origin.ts';
import type { CompiledItem, CompiledRule } from './compile.ts';
import { DNS_PORT, entryCovers, portSet } from './entry.ts';

/** On Google Cloud and Oracle Cloud, the metadata service is also the DNS server. */
export const METADATA_DNS = ['169.254.169.254/32', 'fd20:ce::254/128', 'fd00:c1::a9fe:a9fe/128'];

/**
 * Addresses of the metadata services, which give credentials of the host to every client. The first is that of AWS, Azure
 * and most others. The last ones are those of AWS for IPv6, ECS and EKS, and that of Alibaba.
 */
export const METADATA = [
  ...METADATA_DNS,
  'fd00:ec2::254/128',
  '169.254.170.2/32',
  '169.254.170.23/32',
  'fd00:ec2::23/128',
  '100.100.100.200/32',
];

/** The TCP ports for credentials. All these services use port 80, which must stay first, and some also use the others. */
const CREDENTIALS = [80, 443, 8080].map((port) => portSet(TCP, { port, bits: 16 }));

/**
 * Removes or narrows the built-in rules that deny the metadata services, if another rule explicitly allows one of their
 * addresses. If that rule does not allow port 80, for example because it is for the time server, the ports for
 * credentials that it does not allow stay denied.
 *
 * Labels that only restrict cannot make this exception, nor can objects in a Kubernetes namespace. If networks of the
 * endpoint have egress rules, each of these networks must allow the address explicitly.
 */
export function withoutOverridden(rules: CompiledRule[]): CompiledRule[] {
  if (rules.every(({ rule }) => rule.isDefault !== true)) return rules;
  const ofNetworks = rules.filter(
    ({ rule: { layer }, enforces }) => layer?.startsWith('network ') === true && enforces.egress,
  );
  const sources =
    ofNetworks.length > 0
      ? ofNetworks.map((rule) => [rule])
      : [rules.filter(({ rule }) => rule.layer === undefined && !isOfNamespace(rule))];
  const allowing = sources.map(allowedRanges);
  return rules.flatMap((rule) =>
    rule.rule.isDefault === true
      ? [...new Set(allowing.flatMap((items) => remainingRules(rule, items)))]
      : rule,
  );
}

function allowedRanges(rules: readonly CompiledRule[]): CompiledItem[] {
  return rules
    .flatMap(({ items }) => items.egress)
    .filter(({ verdict, peers }) => verdict === 'allow' && peers.ranges.length > 0);
}

/**
 * Returns what remains of one built-in denial: all of it if no item names its address for more than DNS, nothing if port 80
 * is allowed, and otherwise the denial of the ports for credentials that are not allowed.
 */
function remainingRules(rule: CompiledRule, allowing: readonly CompiledItem[]): CompiledRule[] {
  const denied = itemRanges(rule.items.egress);
  const named = allowing
    .filter((item) => itemRanges([item]).some((cidr) => denied.includes(cidr)))
    .flatMap(({ ports }) => ports);
  if (named.every(({ port }) => port === DNS_PORT)) return [rule];
  const ports = CREDENTIALS.filter((port) => !named.some((set) => entryCovers(set, port)));
  if (ports[0] !== CREDENTIALS[0]) return [];
  return [
    { ...rule, items: { ...rule.items, egress: rule.items.egress.map((item) => ({ ...item, ports })) } },
  ];
}

function itemRanges(items: readonly CompiledItem[]): string[] {
  return items.flatMap(({ peers }) => peers.ranges.map(({ cidr }) => cidr));
}
