/** What client's and server's side of a slot together do with a server name. */
import { type Direction, type HttpFilter, type OpenedName, treatName } from '../../../policy/index.ts';
import type { SecretName } from '../../secrets/index.ts';
import type { Origin, Site, Slot, SlotSide } from '../engine.ts';
import { limitField } from './limited.ts';
import type { SecretValues } from './secret-values.ts';

const NOTHING: HttpFilter = { kind: 'http', layers: [[]] };

/** One side's part in a connection. */
interface Stage {
  /** Absent if the side would not end TLS itself. */
  opened?: OpenedName;
  /** Absent if it restricts no request. */
  filter?: HttpFilter;
}

interface Stages {
  egress: Stage;
  ingress: Stage;
  /** Of the first side that ends TLS. */
  first: OpenedName;
}

/** A name whose TLS the proxy ends. */
export interface Treatment {
  /** Whether the name must have resolved to the server's address. */
  isResolved: boolean;
  /** Default: weir's authority. */
  terminatingTLS: SecretName | undefined;
  /** Returns undefined if a secret for it cannot be used. */
  site(): Omit<Site, 'names'> | undefined;
}

/** Returns undefined if the name is refused. */
function sideStage(side: SlotSide | undefined, name: string, secrets: SecretValues): Stage | undefined {
  if (side === undefined) return {};
  const { filter, isAudited } = side;
  if (filter.kind !== 'tls') return { filter: filter.kind === 'http' ? filter : NOTHING };
  const treatment = treatName(filter, name, secrets.namesOf);
  if (treatment.action === 'open') return { opened: treatment, filter: treatment.filter };
  if (treatment.action === 'pass') return {};
  if (!isAudited) return undefined;
  // audit mode lets the requests pass, and they need their secrets
  const unruled = treatName({ ...filter, layers: [], denied: [] }, name, secrets.namesOf);
  return { ...(unruled.action === 'open' && { opened: unruled }), filter: NOTHING };
}

/**
 * Returns undefined for a name that the filters alone decide on. One proxy does the work of both sides: the client sees
 * the certificate of the first side that ends TLS, and the server what the last one sends.
 */
export function slotTreatment(slot: Slot, name: string, secrets: SecretValues): Treatment | undefined {
  const [egress, ingress] = [sideStage(slot.egress, name, secrets), sideStage(slot.ingress, name, secrets)];
  const first = egress?.opened ?? ingress?.opened;
  if (egress === undefined || ingress === undefined || first === undefined) return undefined;
  const site = (): Omit<Site, 'names'> | undefined =>
    buildSite(slot, name, { egress, ingress, first }, secrets);
  return { isResolved: first.isResolved, terminatingTLS: first.terminatingTLS, site };
}

/** Returns false for plain HTTP, and undefined if the secret cannot be used. */
function findOrigin({ ingress, first }: Stages, secrets: SecretValues): Origin | false | undefined {
  const last = ingress.opened ?? first;
  const originatingTLS = ingress.filter?.originatingTLS ?? last.originatingTLS;
  return originatingTLS === undefined ? last.hasOrigin && {} : secrets.origin(originatingTLS);
}

function buildSite(
  slot: Slot,
  name: string,
  stages: Stages,
  secrets: SecretValues,
): Omit<Site, 'names'> | undefined {
  const origin = findOrigin(stages, secrets);
  if (origin === undefined) return undefined;
  const verified = origin && stages.first.isHttps ? name : undefined;
  const port = slot.egress?.filter.kind === 'tls' ? slot.egress.filter.secretPort : undefined;
  const headers = (stages.egress.opened?.secrets ?? []).flatMap((secret) =>
    secrets.headers(secret, name, port),
  );
  if (headers.length > 0 && verified === undefined) {
    secrets.problems.add(`${name} is refused, because terminatingTLS would send its secret without TLS`);
    return undefined;
  }
  const sideOf = (direction: Direction): Partial<Site> => {
    const [side, { filter }] = [slot[direction], stages[direction]];
    return side && filter && (filter.layers.length > 0 || filter.denied)
      ? {
          [direction]: {
            ...side,
            ...limitField(side, name),
            filter: secrets.withValues(filter, port === undefined ? verified : undefined),
          },
        }
      : {};
  };
  return { ...sideOf('egress'), ...sideOf('ingress'), headers, ...(origin && { origin }) };
}
