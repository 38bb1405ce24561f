/**
 * Decides whether the proxy intercepts (decrypts) a TLS connection to a given server name, and with which HTTP rules,
 * secrets and certificates. That decision is the name's "treatment".
 *
 * Two "sides" have a say: the client's egress rules and the server's ingress rules. Each such pair has a slot, and a
 * "filter" is the rules of one side. Each side can refuse the name, pass it through unchanged, or intercept it. One
 * proxy does the work of both, so this file merges their decisions. For example, if the client has a secret for the
 * name and the server allows only `GET`, the proxy decrypts once, adds the secret, and allows only `GET`.
 *
 * An "origin" is the TLS settings for the proxy's own connection to the server: trusted CAs and a client certificate.
 */
import {
  type Direction,
  type HttpFilter,
  type Interception,
  type TlsFilter,
  treatName,
} from '../../../policy/index.ts';
import type { SecretName } from '../../secrets/index.ts';
import type { Origin, InterceptedGroup, Slot, SlotSide } from '../engine.ts';
import { limitField } from './limited.ts';
import type { SecretValues } from './secret-values.ts';

/** A filter that allows no request: a request must match an alternative in each layer, and this layer has none. */
const NOTHING: HttpFilter = { kind: 'http', layers: [[]] };

/** What one side, egress or ingress, does with a connection. */
interface Stage {
  /** How the side intercepts the name. Absent if it would not terminate TLS itself. */
  intercepted?: Interception;
  /** The side's rules on requests. Absent if it restricts none. */
  filter?: HttpFilter;
}

interface Stages {
  egress: Stage;
  ingress: Stage;
  /** The `intercepted` of the first side that terminates TLS. */
  first: Interception;
}

/** How the proxy handles a name whose TLS it terminates. */
export interface Treatment {
  /** Whether the name must have resolved to the server's address. */
  isResolved: boolean;
  /** The secret with the certificate that the client gets. By default, weir's CA signs one. */
  terminatingTLS: SecretName | undefined;
  /** Returns the rules, headers and origin for the name, or undefined if a secret that it needs cannot be used. */
  site(): Omit<InterceptedGroup, 'names'> | undefined;
}

type NameTreatment = ReturnType<typeof treatName>;

/** The limit of cached results for one filter. A container can resolve any number of names. */
const MAX_KNOWN = 1024;
/**
 * The cached results of `treatName`, by filter. They also depend on the servers for which the filter's secrets are
 * meant, which `places` has as JSON.
 */
const known = new WeakMap<TlsFilter, { places: string; byName: Map<string, NameTreatment> }>();

/**
 * Returns whether one filter refuses, passes or intercepts a name: the result of `treatName`, cached. `treatName` reads
 * all rules of the filter, and would otherwise run for every name whenever a container resolves a new one.
 */
export function knownTreatment(filter: TlsFilter, name: string, secrets: SecretValues): NameTreatment {
  const places = JSON.stringify(filter.secrets?.map(secrets.namesOf) ?? []);
  let results = known.get(filter);
  if (results?.places !== places || results.byName.size >= MAX_KNOWN)
    known.set(filter, (results = { places, byName: new Map() }));
  const treatment = results.byName.get(name) ?? treatName(filter, name, secrets.namesOf);
  results.byName.set(name, treatment);
  return treatment;
}

/** Returns what one side does with a name, or undefined if it refuses the name. */
function sideStage(side: SlotSide | undefined, name: string, secrets: SecretValues): Stage | undefined {
  if (side === undefined) return {};
  const { filter, isAudited } = side;
  if (filter.kind !== 'tls') return { filter: filter.kind === 'http' ? filter : NOTHING };
  const treatment = knownTreatment(filter, name, secrets);
  // `open` means that the side intercepts the name, and `pass` that it lets TLS through unchanged.
  if (treatment.action === 'open') return { intercepted: treatment, filter: treatment.filter };
  if (treatment.action === 'pass') return {};
  if (!isAudited) return undefined;
  // The rules refuse the name. But audit mode lets the requests pass, so they still need their secrets.
  const secretsOnly = treatName({ ...filter, layers: [], denied: [] }, name, secrets.namesOf);
  return { ...(secretsOnly.action === 'open' && { intercepted: secretsOnly }), filter: NOTHING };
}

/**
 * Returns how a name is intercepted, or undefined if it is only passed or refused. The result is as if the connection
 * went through a proxy for egress and then one for ingress: the client gets the certificate of the first side that
 * terminates TLS, and the server gets what the last one sends.
 */
export function slotTreatment(slot: Slot, name: string, secrets: SecretValues): Treatment | undefined {
  const [egress, ingress] = [sideStage(slot.egress, name, secrets), sideStage(slot.ingress, name, secrets)];
  const first = egress?.intercepted ?? ingress?.intercepted;
  if (egress === undefined || ingress === undefined || first === undefined) return undefined;
  const site = (): Omit<InterceptedGroup, 'names'> | undefined =>
    buildGroup(slot, name, { egress, ingress, first }, secrets);
  return { isResolved: first.isResolved, terminatingTLS: first.terminatingTLS, site };
}

/**
 * Returns the TLS settings towards the server: false for plain HTTP, `{}` for TLS that is verified with the host's
 * roots, and undefined if their secret cannot be used.
 */
function findOrigin({ ingress, first }: Stages, secrets: SecretValues): Origin | false | undefined {
  const last = ingress.intercepted ?? first;
  const originatingTLS = ingress.filter?.originatingTLS ?? last.originatingTLS;
  return originatingTLS === undefined ? last.hasOrigin && {} : secrets.origin(originatingTLS);
}

/**
 * Returns both sides' HTTP rules, the secret headers and the origin for an intercepted name. Returns undefined, so that
 * the name is refused, if the origin's secret is unusable, or if a secret header would travel without verified TLS.
 */
function buildGroup(
  slot: Slot,
  name: string,
  stages: Stages,
  secrets: SecretValues,
): Omit<InterceptedGroup, 'names'> | undefined {
  const origin = findOrigin(stages, secrets);
  if (origin === undefined) return undefined;
  // Secrets may only go to a server whose certificate the proxy verifies for this name.
  const verifiedName = origin && stages.first.isHttps ? name : undefined;
  const port = slot.egress?.filter.kind === 'tls' ? slot.egress.filter.secretPort : undefined;
  const headers = (stages.egress.intercepted?.secrets ?? []).flatMap((secret) =>
    secrets.headers(secret, name, port),
  );
  if (headers.length > 0 && verifiedName === undefined) {
    secrets.problems.add(`${name} is refused, because terminatingTLS would send its secret without TLS`);
    return undefined;
  }
  const sideOf = (direction: Direction): Partial<InterceptedGroup> => {
    const [side, { filter }] = [slot[direction], stages[direction]];
    return side && filter && (filter.layers.length > 0 || filter.denied)
      ? {
          [direction]: {
            ...side,
            ...limitField(side, name),
            filter: secrets.withValues(filter, port === undefined ? verifiedName : undefined),
          },
        }
      : {};
  };
  return { ...sideOf('egress'), ...sideOf('ingress'), headers, ...(origin && { origin }) };
}
