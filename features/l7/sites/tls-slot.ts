/** Gives a slot of the kind `tls` its sites. */
import {
  exampleName,
  isPublicAddress,
  openedPatterns,
  PUBLIC_NAMES,
  SECRET_PORT,
  secretNames,
  selectsName,
  type TlsFilter,
  unopenedFilter,
} from '../../../policy/index.ts';
import type { Site, SiteName, Slot, SlotSide } from '../engine.ts';
import type { SecretValues } from './secret-values.ts';
import { slotTreatment } from './treatment.ts';

export interface ResolvedName {
  name: string;
  addresses: string[];
}

export interface TlsSources {
  secrets: SecretValues;
  resolved: readonly ResolvedName[];
  /** Returns undefined if weir's authority cannot sign. */
  certificateFor(name: string): Promise<string | undefined>;
}

function tlsFilters({ egress, ingress }: Slot): TlsFilter[] {
  return [egress, ingress].flatMap((side) => (side?.filter.kind === 'tls' ? side.filter : []));
}

function secretPatterns({ egress }: Slot, secrets: SecretValues): string[] {
  if (egress?.filter.kind !== 'tls') return [];
  const { secrets: names = [], secretPort = SECRET_PORT } = egress.filter;
  return secretNames(names.flatMap(secrets.namesOf), secretPort);
}

/** Returns the patterns of the DNS names whose TLS a slot may end. */
export function resolvedPatterns(slot: Slot, secrets: SecretValues): string[] {
  const ofRules = tlsFilters(slot).flatMap(openedPatterns);
  return [
    ...ofRules.flatMap(({ pattern, isResolved }) => (isResolved ? pattern : [])),
    ...secretPatterns(slot, secrets),
  ];
}

/** Returns the patterns that may need a site whatever the address is, the narrowest first. */
function unresolvedPatterns(slot: Slot): string[] {
  const filters = tlsFilters(slot);
  if (filters.flatMap(openedPatterns).every(({ isResolved }) => isResolved)) return [];
  const patterns = new Set(filters.flatMap(({ layers }) => layers.flat().map(({ match }) => match)));
  const rankOf = (pattern: string): number =>
    pattern === '' ? -Infinity : pattern.replaceAll('*', '').length - (pattern.includes('**') ? 0.5 : 0);
  const wildcards = [...patterns].filter((pattern) => pattern === '' || pattern.includes('*'));
  return [
    ...[...patterns].filter((pattern) => !wildcards.includes(pattern)),
    ...wildcards.toSorted((a, b) => rankOf(b) - rankOf(a)),
  ];
}

/** Returns the patterns of which no name may pass unopened. */
function openedNames(slot: Slot, secrets: SecretValues): string[] {
  const ofRules = tlsFilters(slot).flatMap((filter) => {
    const plain = unopenedFilter(filter).layers.flat();
    const exempt = filter.layers.flat().flatMap(({ inside }) => inside?.except ?? []);
    const passing = [...plain.map(({ match }) => match), ...exempt];
    const patterns = openedPatterns(filter).map(({ pattern }) => pattern);
    return patterns.filter((pattern) => !passing.some((each) => mayLift(each, pattern)));
  });
  const patterns = [...ofRules, ...secretPatterns(slot, secrets)];
  return patterns.filter((pattern) => slotTreatment(slot, exampleName(pattern), secrets) !== undefined);
}

/** Whether a plain clause may allow some names of a wildcard. */
function mayLift(plain: string, pattern: string): boolean {
  return pattern === '' || (pattern.includes('*') && (plain.includes('*') || selectsName(pattern, plain)));
}

/** HTTP rules of the server allow no connection that the proxy does not open. */
function unopened({ filter, isAudited }: SlotSide): SlotSide {
  return {
    filter: filter.kind === 'tls' ? unopenedFilter(filter) : { kind: 'tls', layers: [[]] },
    isAudited,
  };
}

/** Returns no site for a name that is opened, but lacks a secret or a certificate. */
async function findEntry(
  slot: Slot,
  { name, addresses }: Omit<SiteName, 'certificate'>,
  { secrets, certificateFor }: TlsSources,
): Promise<{ name: string; isResolved: boolean; site?: Site } | undefined> {
  const treatment = slotTreatment(slot, addresses === undefined ? exampleName(name) : name, secrets);
  if (treatment?.isResolved !== (addresses !== undefined)) return undefined;
  const { isResolved, terminatingTLS } = treatment;
  const rules = treatment.site();
  const certificate =
    rules && (terminatingTLS ? secrets.certificate(terminatingTLS) : await certificateFor(name));
  if (rules === undefined || certificate === undefined) return { name, isResolved };
  return {
    name,
    isResolved,
    site: { ...rules, names: [{ name, ...(addresses && { addresses }), certificate }] },
  };
}

/** Leaves out the private addresses of a name that only `*` allows. Another rule may allow connections to them. */
function atAllowedAddresses(slot: Slot, { name, addresses }: ResolvedName): ResolvedName {
  const isOnlyPublic = (layer: TlsFilter['layers'][number]): boolean =>
    layer.every(({ match }) => match === PUBLIC_NAMES || (match !== '' && !selectsName(match, name)));
  const isLimited = tlsFilters(slot).some(({ layers }) =>
    layers.some((layer) => layer.some(({ match }) => match === PUBLIC_NAMES) && isOnlyPublic(layer)),
  );
  return { name, addresses: isLimited ? addresses.filter(isPublicAddress) : addresses };
}

/** Joins the sites of resolved names that have the same rules. Patterns keep their order, because they can overlap. */
function grouped(sites: readonly Site[]): Site[] {
  const groups = new Map<string | Site, Site>();
  for (const site of sites) {
    const key = site.names[0]?.addresses === undefined ? site : JSON.stringify({ ...site, names: [] });
    const group = groups.get(key);
    if (group === undefined) groups.set(key, site);
    else group.names.push(...site.names);
  }
  return [...groups.values()];
}

/**
 * Returns a slot whose rules were all removed; undefined for others. Its open connections go on, unless they need a
 * client certificate. No request gets a secret any more.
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

export async function tlsSlot(slot: Slot, sources: TlsSources): Promise<Slot> {
  const { egress, ingress } = slot;
  const plain = {
    ...slot,
    ...(egress && { egress: unopened(egress) }),
    ...(ingress && { ingress: unopened(ingress) }),
  };
  const patterns = resolvedPatterns(slot, sources.secrets);
  const names = [
    ...sources.resolved
      .filter(({ name }) => patterns.some((pattern) => selectsName(pattern, name)))
      .map((each) => atAllowedAddresses(slot, each)),
    ...unresolvedPatterns(slot).map((name) => ({ name })),
  ];
  const entries = (await Promise.all(names.map((name) => findEntry(slot, name, sources)))).flatMap(
    (entry) => entry ?? [],
  );
  const opened = openedNames(slot, sources.secrets);
  const isCovered = (name: string): boolean => opened.some((pattern) => selectsName(pattern, name));
  const others = entries.flatMap(({ name, isResolved }) => (isResolved && !isCovered(name) ? name : []));
  if (entries.length + opened.length === 0) return plain;
  const sites = grouped(entries.flatMap(({ site }) => site ?? []));
  return { ...plain, sites, opened: [...new Set([...opened, ...others])] };
}
