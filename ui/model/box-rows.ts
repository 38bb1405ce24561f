/**
 * Chooses the rows in a box of the map: the external servers ("sites") that its members contact, and the problems
 * between its members. A box has room for a few rows, so sites are grouped by registrable domain if there are more, and
 * denied ones come first. For example, `api.github.com` and `codeload.github.com` become one row, `github.com`.
 */
import { parse } from 'tldts';
import type { Edge } from './edge.ts';
import { byNumber } from './flow-text.ts';
import { type Box, type Folded, joinEdges, type Wire } from './fold.ts';
import { outside, type Party } from './party.ts';
import { byRank, needsAttention } from './thin-out.ts';

/** The number of rows with sites that all boxes share, and the most for one box. */
const ROWS = { all: 30, most: 12 };
/** A box may always list this many problems, of its sites and between its members. */
const PROBLEM_ROWS = 2;

export interface BoxRows {
  inner: Wire[];
  /** The number of problems between its members that have no row. */
  moreInner: number;
  sites: Wire[];
  /** The number of its sites, and of the denied edges to sites that have no row. */
  siteCount: number;
  moreDenied: number;
  hasMoreSites: boolean;
}

const domains = new WeakMap<Party, Party>();

/** Returns the registrable domain of a site. All sites that have only an address share one. */
export function siteDomain(site: Party): Party {
  let found = domains.get(site);
  if (found !== undefined) return found;
  const { domain, isIp } = parse(site.name, { allowPrivateDomains: true });
  const name = isIp === true ? 'IP addresses' : (domain ?? site.name);
  domains.set(site, (found = { id: `domain:${name}`, kind: 'outside', name }));
  return found;
}

export const countSites = (edges: readonly Edge[]): number => new Set(edges.map(({ to }) => to.id)).size;

const siteWires = ({ party, sites }: Box): Wire[] => joinEdges(sites, ({ to }) => [party, to]);

/** Returns a wire for each domain and verdict. A domain with one site has the whole name of that site. */
export function domainWires({ party, sites }: Box): Wire[] {
  return joinEdges(sites, ({ to }) => [party, siteDomain(to)]).map((wire) =>
    countSites(wire.edges) === 1 ? { ...wire, to: outside(wire.edges[0]!.to.name) } : wire,
  );
}

/** Returns the wire with an ID: a line, or a row of a box. */
export function findWire({ boxes, wires }: Folded, id: string): Wire | undefined {
  const rows = boxes
    .filter(({ party }) => id.startsWith(`${party.id} `))
    .flatMap((box) => [...siteWires(box), ...domainWires(box)]);
  return [...wires, ...rows].find((wire) => wire.id === id);
}

/** Returns a function for the number of rows with sites in a box. Open projects have their own share of rows. */
export function rowLimits(boxes: readonly Box[]): (box: Box) => number {
  const share = (among: readonly Box[]): number => {
    const rows = Math.min(
      ROWS.most,
      Math.floor(ROWS.all / among.filter(({ sites }) => sites.length > 0).length),
    );
    // one or two of many sites say little, and take the room of other boxes
    return rows > PROBLEM_ROWS ? rows : 0;
  };
  const [framed, others] = [share(boxes.filter(({ frame }) => frame !== undefined)), share(boxes)];
  return ({ frame }) => (frame === undefined ? others : framed);
}

const byName = (a: Wire, b: Wire): number =>
  Number(needsAttention(b)) - Number(needsAttention(a)) ||
  siteDomain(a.to).name.localeCompare(siteDomain(b.to).name) ||
  byNumber(a.id, b.id);

export function boxRows(box: Box, limit: number): BoxRows {
  const siteCount = countSites(box.sites);
  const all = byRank(siteCount > limit ? domainWires(box) : siteWires(box));
  const room = Math.max(limit, Math.min(PROBLEM_ROWS, all.filter(needsAttention).length));
  // the last site takes the place of the row that leads to the others
  const shown = all.length === room + 1 ? all.length : room;
  const inner = byRank(joinEdges(box.inner, ({ from, to }) => [from, to])).filter(
    (wire) => box.party.kind !== 'fold' || wire.standing === 'lifted' || needsAttention(wire),
  );
  return {
    inner: inner.slice(0, PROBLEM_ROWS),
    moreInner: inner.slice(PROBLEM_ROWS).filter(needsAttention).length,
    sites: all.slice(0, shown).sort(byName),
    siteCount,
    moreDenied: all
      .slice(shown)
      .reduce((sum, { standing, edges }) => sum + (standing === 'denied' ? edges.length : 0), 0),
    hasMoreSites: all.length > shown,
  };
}
