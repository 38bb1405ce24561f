/**
 * Converts the ports in a policy rule to the form that the datapath's policy map can match: a protocol number and a
 * prefix of the port's bits (`PortSet`). For example, TCP 8080-8082 becomes the prefixes 8080/15 and 8082/16.
 */
import { ICMP, ICMP6, SCTP, TCP, UDP } from '../../base/core/index.ts';
import { type PortSet, portSet } from './entry.ts';
import { portPrefixes } from './port-prefix.ts';
import type { EgressItem, IcmpFamily, IcmpType, IngressItem, PortRule, PortSpec, Protocol } from '../rule.ts';
import { hasRequestRules } from '../requests/port-rule.ts';
import { servicePort } from '../service-name.ts';

const PROTOCOLS: Record<Exclude<Protocol, 'ANY'>, number> = { TCP, UDP, SCTP };
/** ICMP protocol numbers. Entries for ICMP have the message type in place of the port. */
const ICMP_PROTOCOL: Record<IcmpFamily, number> = { IPv4: ICMP, IPv6: ICMP6 };

/** Matches all protocols and ports. */
export const EVERY_PORT: PortSet = portSet(0, { port: 0, bits: 0 });

/** Returns the ports and ICMP types of an item; empty if it has neither. */
export function itemPortSets({ toPorts = [], icmps = [] }: IngressItem | EgressItem): PortSet[] {
  const ports = toPorts.flatMap(portSetsOfRule);
  return [...ports, ...icmps.flatMap((rule) => rule.fields).map(icmpSet)];
}

/** Returns the ports of a rule. Only TCP passes through a proxy, so in a rule with L7 rules the protocol ANY means TCP. */
export function portSetsOfRule(rule: PortRule): PortSet[] {
  if (!hasRequestRules(rule)) return rule.ports.flatMap(portSets);
  return rule.ports.flatMap((spec) =>
    portSets(spec.protocol === 'ANY' ? { ...spec, protocol: 'TCP' } : spec),
  );
}

/** Protocol ANY with a port means TCP, UDP and SCTP. With port 0 it means all protocols, also those without ports. */
function portSets({ port, endPort, protocol }: PortSpec): PortSet[] {
  const first = servicePort(port) ?? Number(port);
  const prefixes = first === 0 ? [{ port: 0, bits: 0 }] : portPrefixes(first, endPort ?? first);
  if (protocol !== 'ANY') return prefixes.map((prefix) => portSet(PROTOCOLS[protocol], prefix));
  if (first === 0) return [EVERY_PORT];
  return Object.values(PROTOCOLS).flatMap((number) => prefixes.map((prefix) => portSet(number, prefix)));
}

function icmpSet({ family, type }: IcmpType): PortSet {
  return portSet(ICMP_PROTOCOL[family], { port: type, bits: 16 });
}
