/**
 * Applies the user's filters to the table in the view "Flows" of `weir ui`: words for client, server or any field, and
 * a verdict, type and port. A "row" is one flow, the record of a connection, drop or request, with its client and
 * server (edge.ts). Its searchable texts are cached, because thousands of rows are filtered at each redraw.
 */
import { detailText, ruleName } from './flow-text.ts';
import { partyTitle } from './party.ts';
import type { Row } from './edge.ts';

type Texts = Record<'from' | 'to' | 'search', string>;

const cache = new WeakMap<Row, Texts>();

function rowTexts(row: Row): Texts {
  let texts = cache.get(row);
  if (texts !== undefined) return texts;
  const { source, destination, node, protocol, ruleLabels } = row.flow;
  const joined = (...parts: unknown[]): string => parts.join(' ').toLowerCase();
  const from = joined(partyTitle(row.from), source.containerName, source.ip, source.process?.command);
  const to = joined(partyTitle(row.to), destination.containerName, destination.ip, destination.serviceName);
  const search = joined(
    from,
    to,
    destination.port,
    protocol,
    node,
    detailText(row.flow),
    ...ruleLabels.map(ruleName),
  );
  cache.set(row, (texts = { from, to, search }));
  return texts;
}

/** Returns the test for one search word. The word must occur in the field; if it starts with `-`, it must not. */
function wordTest(field: keyof Texts, word: string): (row: Row) => boolean {
  const isNegated = word.length > 1 && word.startsWith('-');
  const part = word.slice(isNegated ? 1 : 0).toLowerCase();
  return (row) => rowTexts(row)[field].includes(part) !== isNegated;
}

/** Returns the test for rows that match all filters. `values` are the parameters in the page's URL. */
export function rowFilter(values: Readonly<Record<string, string | undefined>>): (row: Row) => boolean {
  const { verdict, type, port } = values;
  const tests = (['from', 'to', 'search'] as const).flatMap((field) =>
    (values[field]?.match(/\S+/g) ?? []).map((word) => wordTest(field, word)),
  );
  if (verdict) tests.push(({ outcome }) => outcome === verdict);
  if (type) tests.push(({ flow }) => flow.type === type);
  if (port) tests.push(({ flow }) => flow.destination.port === Number.parseInt(port, 10));
  return (row) => tests.every((passes) => passes(row));
}
