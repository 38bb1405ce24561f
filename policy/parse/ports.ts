/**
 * Parses the ports of a policy file, such as `{port: "8000", endPort: 8100, protocol: TCP}`, and compares ranges of
 * ports. A port is a text: a number, or a service name such as `https`. Port "0" means all ports.
 */
import { type Field, quote } from './field.ts';
import { nearestName, suggest } from '../nearest-name.ts';
import type { PortSpec, Protocol } from '../rule.ts';
import { SERVICE_NAMES, servicePort } from '../service-name.ts';
import { members } from './shape.ts';

const PROTOCOLS: readonly Protocol[] = ['TCP', 'UDP', 'SCTP', 'ANY'];
const UNSUPPORTED_PROTOCOLS = ['VRRP', 'IGMP'];
const PORT_NUMBER = /^(0|[1-9]\d{0,4})$/;
const POD_PORT_NAME = /^(?=.*[a-z])[a-z\d-]{1,15}$/;
/** Names of the ports of a Kubernetes cluster's DNS server. */
const DNS_PORT_NAMES = ['dns', 'dns-tcp'];

export const HTTP: PortSpec = { port: '80', protocol: 'TCP' };
export const HTTPS: PortSpec = { port: '443', protocol: 'TCP' };

/** Whether both lists include the same port of TCP. */
export function sharesTcpPort(some: readonly PortSpec[], others: readonly PortSpec[]): boolean {
  const ranges = portRanges(others, 'TCP');
  return portRanges(some, 'TCP').some(([first, last]) =>
    ranges.some(([from, to]) => first <= to && from <= last),
  );
}

/** Returns the first TCP ports of `some` that `others` have too. */
export function sharedTcpPorts(some: readonly PortSpec[], others: readonly PortSpec[]): PortSpec | undefined {
  const spec = some.find((each) => sharesTcpPort([each], others));
  if (spec?.endPort === undefined) return spec;
  const [first, last] = [Number(spec.port), spec.endPort];
  const [from, to] = portRanges(others, 'TCP').find((range) => first <= range[1] && range[0] <= last)!;
  const [port, endPort] = [Math.max(first, from), Math.min(last, to)];
  return { protocol: spec.protocol, port: String(port), ...(endPort > port && { endPort }) };
}

export function includesUdpHttps(specs: readonly PortSpec[]): boolean {
  return portRanges(specs, 'UDP').some(([first, last]) => first <= 443 && 443 <= last);
}

/**
 * Returns the parts of a range below and above a port. `left` is the port to leave out. For example, 80-90 without 85 is
 * 80-84 and 86-90.
 */
export function withoutPort({ port, endPort, protocol }: PortSpec, left: PortSpec): PortSpec[] {
  const number = servicePort(port) ?? Number(port);
  const [first, last] = number === 0 ? [1, 65_535] : [number, endPort ?? number];
  const range = (from: number, to: number): PortSpec[] =>
    from > to ? [] : [{ port: String(from), ...(from < to && { endPort: to }), protocol }];
  const gap = Number(left.port);
  return [...range(first, Math.min(last, gap - 1)), ...range(Math.max(first, gap + 1), last)];
}

function portRanges(specs: readonly PortSpec[], wanted: Protocol): [first: number, last: number][] {
  return specs
    .filter(({ protocol }) => protocol === wanted || protocol === 'ANY')
    .map(({ port, endPort }) => {
      const first = servicePort(port) ?? Number(port);
      return [first, first === 0 ? 65_535 : (endPort ?? first)];
    });
}

export function parsePort(field: Field, readPort = parsePortText): PortSpec {
  const parts = members(field, { known: ['port', 'endPort', 'protocol'] });
  if (parts.port === undefined)
    return field.fail('has no port', 'write {port, protocol}; port "0" means all ports');
  const port = readPort(parts.port);
  const protocol = parts.protocol === undefined ? 'ANY' : parseProtocol(parts.protocol);
  const endPort = parts.endPort === undefined ? 0 : parseEndPort(parts.endPort, port);
  return { port, ...(endPort !== 0 && { endPort }), protocol };
}

export function parsePortText(field: Field): string {
  const text = field.numberOrText();
  if (PORT_NUMBER.test(text)) {
    return Number(text) <= 65_535
      ? text
      : field.fail(`${text} is not a valid port`, 'write 1 to 65535, or 0 for all ports');
  }
  const name = text.toLowerCase();
  if (servicePort(name) !== undefined) return name;
  if (DNS_PORT_NAMES.includes(name)) return '53';
  if (!/[a-z]/.test(name) || name.startsWith('0x')) {
    return field.fail(
      `${quote(text)} is not a valid port`,
      'write a decimal number from 0 to 65535, or a service name',
    );
  }
  const near = nearestName(name, SERVICE_NAMES);
  const hint =
    near === undefined ? 'write the number' : `did you mean ${quote(near)}? Otherwise write the number`;
  return field.fail(`${quote(text)} is not a known service name`, hint);
}

/** Returns a number, or the name that a pod gives to one of its ports. */
export function parsePodPort(field: Field): string {
  const text = field.numberOrText().toLowerCase();
  return POD_PORT_NAME.test(text) ? text : parsePortText(field);
}

export function isPortName(port: string): boolean {
  return !PORT_NUMBER.test(port);
}

export function parseProtocol(field: Field): Protocol {
  const text = field.text();
  const upper = text.toUpperCase();
  if (upper === '') return 'ANY';
  if (upper.startsWith('ICMP'))
    return field.fail(`${quote(text)} has no ports`, 'toPorts takes TCP, UDP, SCTP or ANY');
  if (UNSUPPORTED_PROTOCOLS.includes(upper)) {
    return field.fail(`protocol ${upper} is not supported yet`, 'remove the rule');
  }
  const protocol = PROTOCOLS.find((name) => name === upper);
  return protocol ?? field.fail(`${quote(text)} is not a protocol`, suggest(upper, PROTOCOLS));
}

/** Returns the last port of the range, or 0 if there is no range (as in Cilium). */
export function parseEndPort(field: Field, port: string): number {
  const text = field.numberOrText();
  if (!PORT_NUMBER.test(text) || Number(text) > 65_535) {
    return field.fail(`${quote(text)} is not a valid port`, 'write a number from 1 to 65535');
  }
  if (text === '0') return 0;
  if (!PORT_NUMBER.test(port))
    return field.fail('cannot be combined with a service name', 'write port as a number');
  if (port === '0')
    return field.fail('cannot be combined with port 0 (all ports)', 'write port 1, or remove endPort');
  if (Number(text) >= Number(port)) return Number(text);
  return field.fail(`${text} is below port ${port}`, 'write the higher port as endPort');
}
