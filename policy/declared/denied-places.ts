/**
 * Extends a denied DNS name of `weir.egress-deny` to the places where the datapath cannot recognise the name by a DNS
 * answer.
 *
 * A container can define a name for itself with `--add-host`. Its own identity then gets a label with the place to which
 * the name leads, and the entry. For example, `weir:egress-deny-at=192.0.2.7 git.example:22` denies port 22 of that address.
 * A place is an external address, `host` with the ports that it publishes, or `service` for the ports of all services.
 */
import { ipFamily, tryAddress, WEB_PORTS } from '../../base/core/index.ts';
import { HTTP, sharesTcpPort } from '../parse/ports.ts';
import type { EgressItem, Rule } from '../rule.ts';
import { denyRules, mayLeadInside } from './egress-deny.ts';

export const PLACE_LABEL = 'weir:egress-deny-at';

export type Place = { address: string } | 'host' | 'service';

export function placeLabel(place: Place, entry: string): string {
  return `${PLACE_LABEL}=${typeof place === 'string' ? place : place.address} ${entry}`;
}

/** Returns the rule for the value of such a label. A stored identity may have an unknown place, which denies nothing. */
export function placeRules(value: string): Rule[] {
  const [, place = '', entry = ''] = /^(\S+) (.*)$/s.exec(value) ?? [];
  const [rule] = denyRules(entry, undefined);
  const { toPorts } = rule?.egressDeny?.find(({ toFQDNs }) => toFQDNs) ?? {};
  if (rule === undefined || toPorts === undefined) return [];
  // The rule keeps its `denies`, so that the proxy treats the place as the name's server.
  const egressDeny = peersAt(place).map((peers) => ({ ...peers, toPorts }));
  return [{ ...rule, egressDeny, endpointSelector: { matchLabels: { [PLACE_LABEL]: value } } }];
}

function peersAt(place: string): EgressItem[] {
  if (place === 'host') return [{ toEntities: [place] }, { toFrontends: [place] }];
  if (place === 'service') return [{ toFrontends: [place] }];
  return tryAddress(place) === undefined
    ? []
    : [{ toCIDR: [`${place}/${ipFamily(place) === 4 ? 32 : 128}`] }];
}

/**
 * Returns the rules of `weir.egress-deny`, followed by those that deny QUIC to hosts, containers and the ports that lead to
 * them. A name that still resolves may lead there. The proxy then reads the name in TCP, but QUIC would bypass it.
 */
export function withQuicDenials(rules: readonly Rule[]): Rule[] {
  return [...rules, ...rules.flatMap(quicDenial)];
}

function quicDenial(original: Rule): Rule[] {
  const { denies, ...rule } = original;
  if (denies === undefined || denies.isWhole || !mayLeadInside(original)) return [];
  const ports = WEB_PORTS.map(String)
    .filter((port) => port !== HTTP.port && sharesTcpPort(denies.ports, [{ port, protocol: 'TCP' }]))
    .map((port) => ({ port, protocol: 'UDP' as const }));
  const peers: EgressItem[] = [{ toEntities: ['cluster'] }, { toFrontends: ['host', 'service'] }];
  return ports.length === 0
    ? []
    : [{ ...rule, egressDeny: peers.map((each) => ({ ...each, toPorts: [{ ports }] })) }];
}
