/**
 * Describes the boxes and wires of the map in words and signs. A wire is one edge or several, shown as a line or as a row
 * of a box (fold.ts).
 */
import type { Standing } from './edge.ts';
import { counted } from './flow-text.ts';
import type { Box, Wire } from './fold.ts';
import { measureEdges, type Reading } from './measure.ts';
import { partyTitle } from './party.ts';

export const FAILING = '▲';
/** The signs make verdicts differ by more than their colour. */
export const SIGNS: Record<Standing, string> = { allowed: '', denied: '✕', audited: '!', lifted: '✓' };
export const STANDING_TEXTS: Record<Standing, string> = {
  allowed: 'allowed',
  denied: 'denied',
  audited: 'audited',
  lifted: 'now allowed',
};
/** The most ports in an accessible name. */
const MAX_PORTS = 12;

export interface WireText extends Reading {
  /** The accessible name, as in "api to db, port 5432, allowed: 5432 · 7/s". */
  name: string;
  /** The signs, the first port and the number of further ones, as in "✕ 443 +2"; or else the bytes, if the user has chosen them. */
  short: string;
  /** The same with the rate. */
  full: string;
}

/** `seconds` and `measure` are those of `measureEdges`. */
export function wireText({ from, to, standing, edges }: Wire, seconds: number, measure: string): WireText {
  const reading = measureEdges(edges, seconds, measure);
  const { trouble, sum, text } = reading;
  const ports = [...new Set(edges.flatMap(({ summary }) => summary.ports))];
  const signed = (value: string): string =>
    [SIGNS[standing], trouble && FAILING, value].filter(Boolean).join(' ');
  const port = signed(`${ports[0]}${ports.length > 1 ? ` +${ports.length - 1}` : ''}`);
  const full = `${port} · ${trouble ?? text}`;
  const name = `${partyTitle(from)} to ${partyTitle(to)}, port ${ports.slice(0, MAX_PORTS).join(', ')}, ${STANDING_TEXTS[standing]}: ${full}`;
  if (standing === 'lifted')
    return { ...reading, name, short: `${port} now allowed`, full: `${port} now allowed` };
  if (sum === undefined || trouble !== undefined) return { ...reading, name, short: port, full };
  return { ...reading, name, short: signed(sum), full: signed(text) };
}

/** Returns the small text of a box. `running` has the number of running containers of each party. */
export function boxCaption({ party, members }: Box, running: ReadonlyMap<string, number>): string {
  if (party.kind === 'outside') return 'clients outside';
  if (members[0]!.kind === 'host') return party.kind === 'fold' ? counted(members.length, 'host') : 'host';
  if (members[0]!.cluster !== undefined) return 'other cluster';
  const count = members.reduce((sum, { id }) => sum + (running.get(id) ?? 0), 0);
  return count === 0 ? 'not running' : counted(count, 'container');
}
