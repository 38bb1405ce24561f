/** Completes a slot whose client sends no TLS: HTTP or Kafka. */
import { hostPattern, passesOtherProtocols } from '../../../policy/index.ts';
import type { HttpFilter, HttpRule, RequestKind, TlsFilter } from '../../../policy/index.ts';
import type { Slot, SlotSide } from '../engine.ts';
import { limitField } from './limited.ts';
import type { SecretValues } from './secret-values.ts';

/** Rules for another protocol allow nothing. The server names of a label restrict only TLS. */
function ofKind(kind: RequestKind, { filter, isAudited }: SlotSide): SlotSide {
  if (filter.kind === kind) return { filter, isAudited };
  const passes = filter.kind === 'tls' && passesOtherProtocols(filter);
  return { filter: { kind, layers: passes ? [] : [[]] }, isAudited };
}

/** Returns an entry that also demands a host of the pattern; none if it has a host of its own. */
function forHosts(pattern: string, entry: HttpRule): HttpRule[] {
  if (pattern === '' || pattern === '*') return [entry];
  return entry.host === undefined ? [{ ...entry, host: hostPattern(pattern) }] : [];
}

/**
 * Returns the server's rules on TLS as rules on requests, for a client whose `originatingTLS` would open that TLS with
 * the host as server name. If the server's side ends TLS for any name, only such names pass.
 */
function insideTls({ layers }: TlsFilter): { filter: HttpFilter; endsTls: boolean } {
  const opening = layers.flat().flatMap(({ inside }) => inside ?? []);
  const originatingTLS = opening.find((inside) => inside.originatingTLS)?.originatingTLS;
  const requests = layers.map((layer) =>
    (layer.some(({ inside }) => inside) ? layer.filter(({ inside }) => inside) : layer).flatMap(
      ({ rule, match, inside }) =>
        (inside?.http ?? [{}])
          .flatMap((entry) => forHosts(match, entry))
          .map((entry) => ({ rule, match: entry })),
    ),
  );
  return {
    filter: { kind: 'http', layers: requests, ...(originatingTLS && { originatingTLS }) },
    endsTls: opening.length > 0,
  };
}

function originatingTls(side: SlotSide | undefined): HttpFilter['originatingTLS'] {
  return side?.filter.kind === 'http' ? side.filter.originatingTLS : undefined;
}

/** Returns the server's side, and the secret for the TLS that the server gets. */
function serverSide({ kind, egress, ingress }: Slot): [SlotSide | undefined, HttpFilter['originatingTLS']] {
  if (kind !== 'http') return [ingress, undefined];
  const ofClient = originatingTls(egress);
  if (ofClient === undefined || ingress?.filter.kind !== 'tls')
    return [ingress, originatingTls(ingress) ?? ofClient];
  const { filter, endsTls } = insideTls(ingress.filter);
  return [{ ...ingress, filter }, endsTls ? filter.originatingTLS : ofClient];
}

export function plainSlot(slot: Slot, secrets: SecretValues): Slot {
  const { number, kind, egress } = slot;
  const [server, originatingTLS] = serverSide(slot);
  const origin = originatingTLS !== undefined && secrets.origin(originatingTLS);
  const complete = (side: SlotSide): SlotSide => {
    // audit mode must not send in plain text what is meant for TLS
    if (origin === undefined) return { filter: { kind, layers: [[]] }, isAudited: false };
    const { filter, isAudited } = ofKind(kind, side);
    return { filter: filter.kind === 'http' ? secrets.withValues(filter) : filter, isAudited };
  };
  return {
    number,
    kind,
    ...(egress && { egress: { ...complete(egress), ...limitField(egress) } }),
    ...(server && { ingress: complete(server) }),
    ...(origin && { origin }),
  };
}
