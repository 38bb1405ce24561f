/** Parses an item of `toPorts`: ports, and what may be sent to them. */
import { requestKindOf } from '../requests/kinds.ts';
import { DNS_POD_PORT } from '../resolve/cluster-dns.ts';
import type { Direction } from '../resolve/entry.ts';
import type { PortRule, PortSpec } from '../rule.ts';
import type { Field } from './field.ts';
import { parseHttpRule } from './http-rule.ts';
import { parseKafkaRule } from './kafka-rule.ts';
import { parseNameSelector, parseServerName } from './names.ts';
import { parsePort, sharesTcpPort } from './ports.ts';
import { members } from './shape.ts';

const UNSUPPORTED = {
  terminatingtls: 'TLS termination is',
  originatingtls: 'TLS origination is',
  listener: 'listeners are',
};
const UNSUPPORTED_RULES = { l7: 'rules on other protocols are', l7proto: 'rules on other protocols are' };
const DNS_PORTS = ['53', 'domain'];
const MAX_CLAUSES = 2000;

/** `isToDns` says that all peers of the item are the DNS server of a Kubernetes cluster. */
export function parsePortRules(field: Field, direction: Direction, isToDns: boolean): PortRule[] {
  const rules = field.list().map((each) => parsePortRule(each, direction, isToDns));
  const portsOf = (kind: string): PortSpec[] =>
    rules.filter((rule) => requestKindOf(rule) === kind).flatMap(({ ports }) => ports);
  const [http, kafka, tls] = [portsOf('http'), portsOf('kafka'), portsOf('tls')];
  if (sharesTcpPort(http, [...kafka, ...tls]) || sharesTcpPort(kafka, tls))
    field.fail('has different kinds of rules for one port', 'keep one of http, kafka and serverNames');
  return rules;
}

function parsePortRule(field: Field, direction: Direction, isToDns: boolean): PortRule {
  const parts = members(field, { known: ['ports', 'rules', 'serverNames'], unsupported: UNSUPPORTED });
  const ports = parts.ports?.list().map(parsePort) ?? [];
  if (ports.length === 0)
    (parts.ports ?? field).fail('has no ports', 'list ports as {port, protocol}, or remove toPorts');
  const rules = parts.rules && parseRules(parts.rules, ports, direction, isToDns);
  const rule = { ports, ...parseServerNames(parts.serverNames, rules), ...(rules && { rules }) };
  if (requestKindOf(rule) === undefined) return rule;
  return { ...rule, ports: ports.map((port, at) => asTcp(port, () => parts.ports?.list()[at] ?? field)) };
}

/** An empty list of requests restricts nothing, as in Cilium. */
function parseRules(
  field: Field,
  ports: readonly PortSpec[],
  direction: Direction,
  isToDns: boolean,
): PortRule['rules'] {
  const parts = members(field, { known: ['dns', 'http', 'kafka'], unsupported: UNSUPPORTED_RULES });
  const [first, second] = Object.keys(parts);
  if (first === undefined)
    field.fail('has no dns, http or kafka', 'write {http: [{method: GET}]}, or remove it');
  if (second !== undefined) field.fail(`has both ${first} and ${second}`, 'a port has one kind of rules');
  const [http, kafka] = [clausesOf(parts.http), clausesOf(parts.kafka)];
  if (http.length > 0) return { http: http.map(parseHttpRule) };
  if (kafka.length > 0) return { kafka: kafka.map(parseKafkaRule) };
  if (parts.dns === undefined) return undefined;
  const allowed = isToDns ? [...DNS_PORTS, String(DNS_POD_PORT)] : DNS_PORTS;
  if (ports.some(({ port, endPort }) => endPort !== undefined || !allowed.includes(port)))
    parts.dns.fail('DNS rules need port 53', 'write other ports in an item of their own');
  if (direction === 'ingress') field.fail('DNS rules apply to egress only', 'move them to egress');
  return { dns: parts.dns.list().map(parseNameSelector) };
}

function parseServerNames(field: Field | undefined, rules: PortRule['rules']): { serverNames?: string[] } {
  const serverNames = clausesOf(field).map(parseServerName);
  if (serverNames.length === 0) return {};
  if (rules) field?.fail('cannot be combined with rules: weir does not open TLS', 'remove one of them');
  return { serverNames };
}

function clausesOf(field: Field | undefined): Field[] {
  const clauses = field?.list() ?? [];
  if (clauses.length > MAX_CLAUSES) field?.fail(`has more than ${MAX_CLAUSES} items`, 'combine some of them');
  return clauses;
}

/** ANY becomes TCP: over UDP, QUIC would go around the rules. */
function asTcp(spec: PortSpec, fieldOf: () => Field): PortSpec {
  if (spec.port === '0') fieldOf().fail('rules on requests need a port, not 0', "write the server's port");
  if (spec.protocol !== 'TCP' && spec.protocol !== 'ANY')
    fieldOf().fail(
      `rules on requests need TCP, not ${spec.protocol}`,
      'write this port in an item of its own',
    );
  return { ...spec, protocol: 'TCP' };
}
