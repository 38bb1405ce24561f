/**
 * Parses `toPorts` in a policy file. Each element, a "port rule", lists ports and can restrict what is sent to them: by
 * HTTP, Kafka or DNS rules, or by TLS server names. Combinations that the proxy cannot enforce are refused, such as
 * HTTP and Kafka rules on one port.
 */
import { portRequestKind } from '../requests/kinds.ts';
import { splitPortRule } from '../requests/port-rule.ts';
import { DNS_POD_PORT } from '../resolve/cluster-dns.ts';
import type { Direction } from '../resolve/entry.ts';
import type { PortRule, PortSpec } from '../rule.ts';
import type { Field } from './field.ts';
import { parseHttpRule } from './http-rule.ts';
import { parseKafkaRule } from './kafka-rule.ts';
import { parseNameSelector, parseServerName } from './names.ts';
import { isPortName, parsePort, sharesTcpPort } from './ports.ts';
import { parseTlsContext } from './secret.ts';
import { members } from './shape.ts';

/** Cilium's fields that weir refuses, each with the start of its error message, which ends with "not supported yet". */
const UNSUPPORTED = { listener: 'listeners are' };
const UNSUPPORTED_RULES = { l7: 'rules on other protocols are', l7proto: 'rules on other protocols are' };
const DNS_PORTS = ['53', 'domain'];
/**
 * @limit L7 | elements of one list `http`, `kafka` or `serverNames` in a policy file | The file is not imported
 * (POLICY_INVALID).
 */
const MAX_CLAUSES = 2000;

/** What a port rule needs to know about its "item": the element of `ingress` or `egress` that contains it. */
export interface PortRuleContext {
  direction: Direction;
  /** All peers are the DNS server of a Kubernetes cluster. */
  isToDns?: boolean | undefined;
  /** The DNS names among the item's peers. */
  names?: string[] | undefined;
  /**
   * Replaces the default parser of a port. It is set only for objects from the API server of Kubernetes, where a port
   * can have a name that a pod defines.
   */
  port?: ((field: Field) => string) | undefined;
}

export function parsePortRules(field: Field, context: PortRuleContext): PortRule[] {
  const rules = field.list().map((each) => parsePortRule(each, context));
  const parts = rules.flatMap((rule) => splitPortRule(rule, context.names ?? []));
  const portsOf = (kind: string): PortSpec[] =>
    parts
      .filter((part) => (part.intercepted ? 'tls' : portRequestKind(part)) === kind)
      .flatMap(({ ports }) => ports);
  const [http, kafka, tls] = [portsOf('http'), portsOf('kafka'), portsOf('tls')];
  if (sharesTcpPort(http, [...kafka, ...tls]) || sharesTcpPort(kafka, tls))
    field.fail('has different kinds of rules for one port', 'keep one of plain HTTP, Kafka and TLS');
  return rules;
}

function parsePortRule(field: Field, context: PortRuleContext): PortRule {
  const parts = members(field, {
    known: ['ports', 'rules', 'serverNames', 'otherProtocols', 'terminatingTLS', 'originatingTLS'],
    unsupported: UNSUPPORTED,
  });
  const ports = parsePorts(parts.ports, field, context);
  const tls = parts.terminatingTLS ?? parts.originatingTLS;
  // The proxy handles only HTTP inside TLS, so a TLS context without rules allows all HTTP requests.
  const rules = (parts.rules && parseRules(parts.rules, ports, context)) ?? (tls && { http: [{}] });
  const rule: PortRule = { ports, ...parseTls(parts), ...(rules && { rules }) };
  checkTls(tls ?? parts.serverNames ?? field, rule, context);
  if (portRequestKind(rule) === undefined) return rule;
  return { ...rule, ports: ports.map((port, at) => asTcp(port, () => parts.ports?.list()[at] ?? field)) };
}

function parsePorts(field: Field | undefined, portRule: Field, { port }: PortRuleContext): PortSpec[] {
  const ports = field?.list().map((each) => parsePort(each, port)) ?? [];
  if (ports.length > 0) return ports;
  return (field ?? portRule).fail('has no ports', 'list ports as {port, protocol}, or remove toPorts');
}

function parseTls(parts: Partial<Record<keyof PortRule, Field>>): Omit<PortRule, 'ports'> {
  const serverNames = readLimitedList(parts.serverNames).map(parseServerName);
  if (serverNames.length === 0 || (parts.rules ?? parts.terminatingTLS ?? parts.originatingTLS))
    parts.otherProtocols?.fail('needs serverNames, without rules or a TLS context', 'remove it');
  return {
    ...(serverNames.length > 0 && { serverNames }),
    ...(parts.otherProtocols?.boolean() === true && { otherProtocols: true }),
    ...(parts.terminatingTLS && { terminatingTLS: parseTlsContext(parts.terminatingTLS) }),
    ...(parts.originatingTLS && { originatingTLS: parseTlsContext(parts.originatingTLS) }),
  };
}

/**
 * Refuses a TLS field beside rules other than HTTP, and `serverNames` with HTTP rules where the proxy cannot intercept TLS.
 */
function checkTls(field: Field, rule: PortRule, { names = [] }: PortRuleContext): void {
  const { rules, serverNames, terminatingTLS, originatingTLS } = rule;
  if (rules === undefined || !(serverNames ?? terminatingTLS ?? originatingTLS)) return;
  if (rules.http === undefined)
    field.fail(
      `cannot be combined with ${rules.dns ? 'DNS' : 'Kafka'} rules`,
      'only HTTP rules apply inside TLS; remove one of them',
    );
  if (serverNames && !splitPortRule(rule, names).every(({ intercepted }) => intercepted))
    field.fail(
      'needs a certificate to see the requests to these server names',
      'weir makes one for port 443 of toFQDNs; for other peers and ports, add terminatingTLS',
    );
}

/** Parses `rules`. An empty list of requests restricts nothing, as in Cilium. */
function parseRules(
  field: Field,
  ports: readonly PortSpec[],
  { direction, isToDns, port: readPort }: PortRuleContext,
): PortRule['rules'] {
  const parts = members(field, { known: ['dns', 'http', 'kafka'], unsupported: UNSUPPORTED_RULES });
  const [first, second] = Object.keys(parts);
  if (first === undefined)
    field.fail('has no dns, http or kafka', 'write {http: [{method: GET}]}, or remove it');
  if (second !== undefined) field.fail(`has both ${first} and ${second}`, 'a port has one kind of rules');
  const [http, kafka] = [readLimitedList(parts.http), readLimitedList(parts.kafka)];
  if (http.length > 0) return { http: http.map(parseHttpRule) };
  if (kafka.length > 0) return { kafka: kafka.map(parseKafkaRule) };
  if (parts.dns === undefined) return undefined;
  const allowed = isToDns ? [...DNS_PORTS, String(DNS_POD_PORT)] : DNS_PORTS;
  const acceptsPodPortNames = readPort !== undefined;
  const isAllowed = (port: string): boolean =>
    allowed.includes(port) || (acceptsPodPortNames && isPortName(port));
  if (ports.some(({ port, endPort }) => endPort !== undefined || !isAllowed(port)))
    parts.dns.fail('DNS rules need port 53', 'write other ports in an entry of their own');
  if (direction === 'ingress') field.fail('DNS rules apply to egress only', 'move them to egress');
  return { dns: parts.dns.list().map(parseNameSelector) };
}

function readLimitedList(field: Field | undefined): Field[] {
  const elements = field?.list() ?? [];
  if (elements.length > MAX_CLAUSES)
    field?.fail(`has more than ${MAX_CLAUSES} entries`, 'combine some of them');
  return elements;
}

/** Checks the port of an L7 rule, and turns ANY into TCP, because QUIC would bypass the rules over UDP. */
function asTcp(spec: PortSpec, fieldOf: () => Field): PortSpec {
  if (spec.port === '0') fieldOf().fail('rules on requests need a port, not 0', "write the server's port");
  if (spec.protocol !== 'TCP' && spec.protocol !== 'ANY')
    fieldOf().fail(
      `rules on requests need TCP, not ${spec.protocol}`,
      'write this port in an entry of its own',
    );
  return { ...spec, protocol: 'TCP' };
}
