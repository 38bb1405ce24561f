/**
 * The options of `weir top` that choose edges and their order.
 */
import { inCluster, usage } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { type Column, COLUMNS, endTitle } from './columns.ts';

export interface Selection {
  /** Texts that must all occur in the name of the client or the server. */
  names: string[];
  project?: string;
  verdict?: api.Edge['verdict'][];
  sort?: string;
}

export const SORTS = ['bytes', ...COLUMNS.map(({ name }) => name)];

/** The values of --verdict, including the words that `weir observe` uses. */
const VERDICTS = new Map<string, api.Edge['verdict']>([
  ['allowed', 'allowed'],
  ['forwarded', 'allowed'],
  ['audited', 'audited'],
  ['audit', 'audited'],
  ['denied', 'denied'],
  ['dropped', 'denied'],
]);

export function parseVerdicts(text: string, before: api.Edge['verdict'][] = []): api.Edge['verdict'][] {
  const given = text.split(',').map((word) => {
    const verdict = VERDICTS.get(word.trim().toLowerCase());
    if (verdict !== undefined) return verdict;
    throw usage(`--verdict: "${word}" is not a verdict`, 'write allowed, audited or denied');
  });
  return [...before, ...given];
}

export function parseSort(text: string): string {
  const name = text.toLowerCase().replace(/[ _]/, '-');
  if (SORTS.includes(name)) return name;
  throw usage(`--sort: "${text}" is not a column`, `write one of ${SORTS.join(', ')}`);
}

function matches({ client, server, verdict }: api.Edge, selection: Selection): boolean {
  const { names, project } = selection;
  const titles = `${endTitle(client)}\n${endTitle(server)}`.toLowerCase();
  return (
    (selection.verdict?.includes(verdict) ?? true) &&
    (project === undefined ||
      [client, server].some((end) => end.project !== undefined && inCluster(end.project, end) === project)) &&
    names.every((name) => titles.includes(name.toLowerCase()))
  );
}

const byBytes: Column['compare'] = (a, b) => b.sentBytes + b.receivedBytes - a.sentBytes - a.receivedBytes;
/** Returns the order of a column. `bytes` is not a column: it sorts by the sum of `sent` and `received`. */
const by = (name: string): Column['compare'] =>
  COLUMNS.find((each) => each.name === name)?.compare ?? byBytes;

/** Filters and sorts edges. Ties have a fixed order, so that lines do not jump in the live view. */
export function selectEdges(edges: readonly api.Edge[], selection: Selection): api.Edge[] {
  const order = [selection.sort ?? 'bytes', 'bytes', 'drops', 'client', 'server', 'port', 'verdict'].map(by);
  return edges
    .filter((edge) => matches(edge, selection))
    .sort((a, b) => order.reduce((found, compare) => found || compare(a, b), 0));
}
