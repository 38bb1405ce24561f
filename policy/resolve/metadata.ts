/**
 * The clouds' metadata services, such as 169.254.169.254, give the host's credentials to
 * any client, so built-in rules deny them to containers. A deny normally overrides every allow. This file makes the
 * exception: it removes or narrows the built-in rule for a container whose own rules name the address.
 */
import { TCP } from '../../base/core/index.ts';
import { isOfNamespace } from '../origin.ts';
import type { EgressItem, Rewrite, Rule } from '../rule.ts';
import { enforces } from './compile.ts';
import { DNS_PORT, entryCovers } from './entry.ts';
import { EVERY_PORT, itemPortSets } from './item-ports.ts';

/** The TCP ports for credentials. All these services use port 80, which must stay first, and some also use the others. */
const CREDENTIALS = [80, 443, 8080];

/**
 * Removes or narrows the built-in rules that deny the metadata services, if another rule explicitly allows one of their
 * addresses. If that rule does not allow port 80, for example because it is for the time server, the ports for
 * credentials that it does not allow stay denied.
 *
 * Labels that only restrict cannot make this exception, nor can objects in a Kubernetes namespace. If networks of the
 * endpoint have egress rules, each of these networks must allow the address explicitly.
 */
export function metadataStep(rules: readonly Rule[]): Rewrite | undefined {
  const ofNetworks = rules.filter(
    (rule) => rule.layer?.startsWith('network ') === true && enforces(rule, 'egress'),
  );
  const sources =
    ofNetworks.length > 0
      ? ofNetworks.map((rule) => [rule])
      : [rules.filter((rule) => rule.layer === undefined && !isOfNamespace(rule))];
  const allowing = sources.map((source) =>
    source.flatMap(({ egress = [] }) => egress.filter((item) => itemRanges(item).length > 0)),
  );
  if (allowing.some((items) => items.length === 0)) return undefined;
  return (rule) => (rule.isDefault === true ? remainingRule(rule, allowing) : rule);
}

/** Returns what remains of one built-in denial. `allowing` has the items of each source that must allow its address. */
function remainingRule(rule: Rule, allowing: readonly EgressItem[][]): Rule | undefined {
  const toCIDR = (rule.egressDeny ?? []).flatMap(itemRanges);
  const denied = new Set(allowing.flatMap((items) => deniedPorts(toCIDR, items)));
  if (denied.has('all')) return rule;
  const ports = Array.from(denied, (port) => ({ port: String(port), protocol: 'TCP' as const }));
  return ports.length === 0 ? undefined : { ...rule, egressDeny: [{ toCIDR, toPorts: [{ ports }] }] };
}

/**
 * Returns the ports of a metadata service that stay denied: all if no item names its address for more than DNS, none if
 * port 80 is allowed, and otherwise the ports for credentials that are not allowed.
 */
function deniedPorts(addresses: readonly string[], items: readonly EgressItem[]): (number | 'all')[] {
  const named = items
    .filter((item) => itemRanges(item).some((cidr) => addresses.includes(cidr)))
    .map(itemPortSets)
    .flatMap((sets) => (sets.length === 0 ? EVERY_PORT : sets));
  if (named.every(({ port }) => port === DNS_PORT)) return ['all'];
  const ports = CREDENTIALS.filter(
    (port) => !named.some((set) => entryCovers(set, { protocol: TCP, port, portBits: 16 })),
  );
  return ports[0] === CREDENTIALS[0] ? ports : [];
}

function itemRanges({ toCIDRSet, toCIDR = [] }: EgressItem): string[] {
  return toCIDRSet?.map(({ cidr }) => cidr) ?? toCIDR;
}
