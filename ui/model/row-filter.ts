/**
 * Applies the user's filters to the table in the view "Flows" of `weir ui`: words for client, server or any field, and
 * a verdict, type and port. A row is a connection with its flows (connection-rows.ts). The searchable texts of flows are cached, because thousands of rows are filtered at each redraw.
 */
import { type ConnectionRow, lookedUpName } from './connection-rows.ts';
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
  const to = joined(
    partyTitle(row.to),
    lookedUpName(row),
    destination.containerName,
    destination.ip,
    destination.serviceName,
  );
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

type Test = (row: ConnectionRow) => boolean;

/** Returns the test for one search word. The word must occur in the field; if it starts with `-`, it must not. */
function wordTest(field: keyof Texts, word: string): Test {
  const isNegated = word.length > 1 && word.startsWith('-');
  const text = word.slice(isNegated ? 1 : 0).toLowerCase();
  const has = (part: Row): boolean => rowTexts(part)[field].includes(text);
  return ({ lead, parts }) => (field === 'search' ? parts.some(has) : has(lead)) !== isNegated;
}

/**
 * Returns the test for rows that match all filters. `values` are the parameters in the page's URL. The search and the
 * type match any flow of a row, and the other filters what the table shows.
 */
export function rowFilter(values: Readonly<Record<string, string | undefined>>): Test {
  const { verdict, type, port } = values;
  const tests = (['from', 'to', 'search'] as const).flatMap((field) =>
    (values[field]?.match(/\S+/g) ?? []).map((word) => wordTest(field, word)),
  );
  if (verdict) tests.push(({ lead }) => lead.outcome === verdict);
  if (type) tests.push(({ parts }) => parts.some(({ flow }) => flow.type === type));
  if (port) tests.push(({ lead }) => lead.flow.destination.port === Number.parseInt(port, 10));
  return (row) => tests.every((passes) => passes(row));
}
