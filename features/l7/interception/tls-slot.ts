/**
 * Decides which of a container's TLS connections the proxy intercepts (decrypts), which it must do to check HTTP rules
 * or to add a secret. The policy has only patterns such as `*.example.com`. `tlsSlot` turns them into the concrete
 * names to intercept, each with its addresses, certificate, HTTP rules and secrets.
 *
 * - A slot has two "sides": the client's egress rules and the server's ingress rules. To "complete" a slot is to add
 *   the intercepted names to it.
 * - A "site" is a group of intercepted names with the same rules, secret headers and "origin" (TLS settings towards the
 *   server).
 * - A "layer" has the rules of a side that come from one source, such as the container or its network. It is a list of
 *   "clauses": alternatives, here patterns of server names. A connection must match one clause of every layer.
 *
 * There are two ways to intercept. A "resolved" name comes from a DNS name in a rule or a secret, and is intercepted
 * only at the addresses to which it has resolved. An "unresolved" pattern comes from a rule with `terminatingTLS`,
 * which brings its own certificate, and is intercepted at any address. The empty pattern matches every name.
 */
import {
  exampleName,
  isPublicAddress,
  interceptedPatterns,
  PUBLIC_NAMES,
  SECRET_PORT,
  secretNames,
  selectsName,
  type TlsFilter,
  passthroughFilter,
} from '../../../policy/index.ts';
import type { InterceptedGroup, InterceptedName, Slot, SlotSide } from '../engine.ts';
import type { SecretValues } from './secret-values.ts';
import { slotTreatment, type Treatment } from './treatment.ts';

export interface ResolvedName {
  name: string;
  addresses: string[];
}

/** What a slot does with a name, whatever its addresses are. */
interface NameRules extends Pick<Treatment, 'isResolved' | 'terminatingTLS'> {
  /** The rules, headers and origin for the name. Undefined if a secret that it needs cannot be used. */
  site: Omit<InterceptedGroup, 'names'> | undefined;
  /** The JSON of `site`. Names with the same text share one site. */
  text: string;
}

/** What the rules of a slot say about all names. */
interface SlotPatterns {
  /** The slot's sides for connections that are not intercepted. */
  sides: Pick<Slot, 'egress' | 'ingress'>;
  /** Whether the slot may intercept a name once it has resolved. */
  isSelected: (name: string) => boolean;
  /** The patterns that may be intercepted at any address, the narrowest first. */
  unresolved: string[];
  /** The patterns whose names must never pass without interception. */
  intercepted: string[];
  /** Whether one of `intercepted` selects a name. */
  isCovered: (name: string) => boolean;
  /** The layers that have the name `*` of a label, which allows every name, but only at its public addresses. */
  publicLayers: TlsFilter['layers'];
}

/**
 * Cached results, valid while the slot and the secrets stay the same. With them, a new name does not recompute the
 * others.
 */
export interface SlotMemo {
  /** The completed slot, if its kind is not `tls`. */
  plain?: Slot;
  patterns?: SlotPatterns;
  /** The rules by resolved name; undefined for a name that is not intercepted. */
  rules: Map<string, NameRules | undefined>;
}

/** An intercepted name with its own site, before `groupIntoSites` joins equal ones. For `text`, see `NameRules`. */
interface Entry {
  name: string;
  isResolved: boolean;
  site?: InterceptedGroup;
  text?: string;
}

export interface TlsSources {
  memo: SlotMemo;
  secrets: SecretValues;
  resolved: readonly ResolvedName[];
  /** Returns a certificate with its key for a name, or undefined if weir's CA cannot sign. */
  certificateFor(name: string): Promise<string | undefined>;
}

function tlsFilters({ egress, ingress }: Slot): TlsFilter[] {
  return [egress, ingress].flatMap((side) => (side?.filter.kind === 'tls' ? side.filter : []));
}

/** Returns the names and patterns of the servers that get one of the client's secrets. */
function secretPatterns({ egress }: Slot, secrets: SecretValues): string[] {
  if (egress?.filter.kind !== 'tls') return [];
  const { secrets: names = [], secretPort = SECRET_PORT } = egress.filter;
  return secretNames(names.flatMap(secrets.namesOf), secretPort);
}

/** Returns the patterns of the DNS names that a slot may intercept once they have resolved. */
export function resolvedPatterns(slot: Slot, secrets: SecretValues): string[] {
  const patternsOfRules = tlsFilters(slot).flatMap(interceptedPatterns);
  return [
    ...patternsOfRules.flatMap(({ pattern, isResolved }) => (isResolved ? pattern : [])),
    ...secretPatterns(slot, secrets),
  ];
}

/** Returns the patterns for which TLS may be terminated at any address, without a DNS answer, the narrowest first. */
function unresolvedPatterns(slot: Slot): string[] {
  const filters = tlsFilters(slot);
  if (filters.flatMap(interceptedPatterns).every(({ isResolved }) => isResolved)) return [];
  const patterns = new Set(filters.flatMap(({ layers }) => layers.flat().map(({ match }) => match)));
  const rankOf = (pattern: string): number =>
    pattern === '' ? -Infinity : pattern.replaceAll('*', '').length - (pattern.includes('**') ? 0.5 : 0);
  const wildcards = [...patterns].filter((pattern) => pattern === '' || pattern.includes('*'));
  return [
    ...[...patterns].filter((pattern) => !wildcards.includes(pattern)),
    ...wildcards.toSorted((a, b) => rankOf(b) - rankOf(a)),
  ];
}

/**
 * Returns the patterns whose names must never pass without interception. A wildcard is left out if another clause, or
 * the label `weir.no-inspect`, may let some of its names pass unchanged.
 */
function mustInterceptPatterns(slot: Slot, secrets: SecretValues): string[] {
  const patternsOfRules = tlsFilters(slot).flatMap((filter) => {
    const plain = passthroughFilter(filter).layers.flat();
    const exempt = filter.layers.flat().flatMap(({ inside }) => inside?.except ?? []);
    const passing = [...plain.map(({ match }) => match), ...exempt];
    const patterns = interceptedPatterns(filter).map(({ pattern }) => pattern);
    return patterns.filter((pattern) => !passing.some((each) => mayPassPartOf(each, pattern)));
  });
  const patterns = [...patternsOfRules, ...secretPatterns(slot, secrets)];
  return patterns.filter((pattern) => slotTreatment(slot, exampleName(pattern), secrets) !== undefined);
}

/**
 * Returns whether a clause that lets the name or pattern `plain` pass unchanged may apply to some names of the wildcard
 * `pattern`.
 */
function mayPassPartOf(plain: string, pattern: string): boolean {
  return pattern === '' || (pattern.includes('*') && (plain.includes('*') || selectsName(pattern, plain)));
}

/**
 * Returns a side's rules for connections that are not intercepted. If the side has HTTP rules instead of TLS rules, it
 * allows no such connection, because its requests could not be checked.
 */
function passthrough({ filter, isAudited }: SlotSide): SlotSide {
  return {
    filter: filter.kind === 'tls' ? passthroughFilter(filter) : { kind: 'tls', layers: [[]] },
    isAudited,
  };
}

/**
 * Returns the rules for a resolved name or, if `isResolved` is false, for an unresolved pattern. Returns undefined
 * unless the slot intercepts it in that way.
 */
function nameRules(
  slot: Slot,
  name: string,
  isResolved: boolean,
  secrets: SecretValues,
): NameRules | undefined {
  const treatment = slotTreatment(slot, isResolved ? name : exampleName(name), secrets);
  if (treatment?.isResolved !== isResolved) return undefined;
  const site = treatment.site();
  return { isResolved, terminatingTLS: treatment.terminatingTLS, site, text: JSON.stringify(site ?? null) };
}

/**
 * Returns the rules and the certificate for a resolved name, or for a pattern, which has no `addresses`. Returns
 * undefined if the slot does not intercept it, and an entry without `site` if its secret or certificate is missing.
 */
async function findEntry(
  slot: Slot,
  { name, addresses }: Omit<InterceptedName, 'certificate'>,
  { secrets, certificateFor, memo }: TlsSources,
): Promise<Entry | undefined> {
  if (addresses !== undefined && !memo.rules.has(name))
    memo.rules.set(name, nameRules(slot, name, true, secrets));
  const found = addresses === undefined ? nameRules(slot, name, false, secrets) : memo.rules.get(name);
  if (found === undefined) return undefined;
  const { isResolved, terminatingTLS, site: rules, text } = found;
  const certificate =
    rules && (terminatingTLS ? secrets.certificate(terminatingTLS) : await certificateFor(name));
  if (rules === undefined || certificate === undefined) return { name, isResolved };
  return {
    name,
    isResolved,
    text,
    site: { ...rules, names: [{ name, ...(addresses && { addresses }), certificate }] },
  };
}

/**
 * Leaves out the private addresses of a name that only `*` allows, because `*` allows only public addresses. Another
 * rule may still allow connections to the private ones.
 */
function atAllowedAddresses({ publicLayers }: SlotPatterns, { name, addresses }: ResolvedName): ResolvedName {
  const isLimited = publicLayers.some((layer) =>
    layer.every(({ match }) => match === PUBLIC_NAMES || (match !== '' && !selectsName(match, name))),
  );
  return { name, addresses: isLimited ? addresses.filter(isPublicAddress) : addresses };
}

/** Groups the resolved names that have the same rules into one site. Patterns keep their order, because they can overlap. */
function groupIntoSites(entries: readonly Entry[]): InterceptedGroup[] {
  const groups = new Map<string | InterceptedGroup | undefined, InterceptedGroup>();
  for (const { site, isResolved, text } of entries) {
    if (site === undefined) continue;
    const key = isResolved ? text : site;
    const group = groups.get(key);
    if (group === undefined) groups.set(key, site);
    else group.names.push(...site.names);
  }
  return [...groups.values()];
}

/**
 * Completes a slot whose rules were all removed, and returns undefined for any other slot. The result keeps the names
 * of `former`, the slot's previous version, so that connections which are already decrypted continue, unless they need
 * a client certificate. No request gets a secret any more.
 */
export function releasedSlot(slot: Slot, former: Slot | undefined): Slot | undefined {
  const isReleased = [slot.egress, slot.ingress].every(
    (side) => (side?.filter.layers.length ?? 0) === 0 && !side?.filter.denied,
  );
  if (!isReleased || tlsFilters(slot).some(({ secrets }) => secrets !== undefined)) return undefined;
  const sites = (former?.sites ?? []).flatMap(({ names, origin }) =>
    origin?.client === undefined ? { names, headers: [], ...(origin && { origin }) } : [],
  );
  return sites.length === 0 ? slot : { ...slot, sites };
}

/** Returns a function that tells whether one of the patterns selects a name. Most patterns are names. */
function selector(patterns: readonly string[]): (name: string) => boolean {
  const [names, wildcards] = [new Set(patterns), patterns.filter((pattern) => pattern.includes('*'))];
  return (name) => names.has(name) || wildcards.some((pattern) => selectsName(pattern, name));
}

function slotPatterns(slot: Slot, secrets: SecretValues): SlotPatterns {
  const { egress, ingress } = slot;
  const intercepted = mustInterceptPatterns(slot, secrets);
  return {
    sides: {
      ...(egress && { egress: passthrough(egress) }),
      ...(ingress && { ingress: passthrough(ingress) }),
    },
    isSelected: selector(resolvedPatterns(slot, secrets)),
    unresolved: unresolvedPatterns(slot),
    intercepted,
    isCovered: selector(intercepted),
    publicLayers: tlsFilters(slot)
      .flatMap(({ layers }) => layers)
      .filter((layer) => layer.some(({ match }) => match === PUBLIC_NAMES)),
  };
}

/**
 * Returns the slot with the names that it intercepts (`sites`), and the patterns that it must refuse if it cannot
 * intercept them (`intercepted`). Its sides keep only the rules for all other names.
 */
export async function tlsSlot(slot: Slot, sources: TlsSources): Promise<Slot> {
  const patterns = (sources.memo.patterns ??= slotPatterns(slot, sources.secrets));
  const { sides, isSelected, unresolved, intercepted, isCovered } = patterns;
  const passthroughSlot = { ...slot, ...sides };
  const names = [
    ...sources.resolved
      .filter(({ name }) => isSelected(name))
      .map((each) => atAllowedAddresses(patterns, each)),
    ...unresolved.map((name) => ({ name })),
  ];
  const entries = (await Promise.all(names.map((name) => findEntry(slot, name, sources)))).flatMap(
    (entry) => entry ?? [],
  );
  // An intercepted name must not pass unchanged at another address, so it is listed unless a pattern covers it.
  const uncoveredNames = entries.flatMap(({ name, isResolved }) =>
    isResolved && !isCovered(name) ? name : [],
  );
  if (entries.length + intercepted.length === 0) return passthroughSlot;
  const sites = groupIntoSites(entries);
  return { ...passthroughSlot, sites, intercepted: [...new Set([...intercepted, ...uncoveredNames])] };
}
