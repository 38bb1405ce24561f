/** Applies the filters `publish` and `expose` of a container list in place of dockerd, which lacks the ports. */
import type { ListedPort } from './ports.ts';

export interface PortFilter {
  /** The query for dockerd: without these filters, and without the limit, which applies after them. */
  query: string;
  apply<T extends { Ports?: ListedPort[] | null }>(containers: T[]): T[];
}

interface Range {
  first: number;
  last: number;
  protocol: string;
}

/** Parses "80", "53/udp" or "8000-8080/tcp". */
function parseRange(text: unknown): Range | undefined {
  const match = typeof text === 'string' ? /^(\d+)(?:-(\d+))?(?:\/([^:/]*))?$/.exec(text) : null;
  if (match === null) return undefined;
  const [, first, last = first, protocol] = match;
  const range = { first: Number(first), last: Number(last), protocol: protocol || 'tcp' };
  return range.first <= range.last && range.last <= 0xffff ? range : undefined;
}

/** Clients send the values of a filter as a list, or as the keys of an object. Undefined if one is invalid. */
function parseRanges(values: unknown): Range[] | undefined {
  if (values === undefined || values === null) return [];
  if (typeof values !== 'object') return undefined;
  const ranges = (Array.isArray(values) ? values : Object.keys(values)).map(parseRange);
  return ranges.every((range) => range !== undefined) ? ranges : undefined;
}

function parseFilters(query: URLSearchParams): Record<string, unknown> {
  try {
    return Object(JSON.parse(query.get('filters') ?? '{}')) as Record<string, unknown>;
  } catch {
    return {};
  }
}

function includes(ranges: readonly Range[], port: number, type: string): boolean {
  return ranges.some(({ first, last, protocol }) => protocol === type && port >= first && port <= last);
}

/** Returns undefined if the query has neither filter, or is invalid. dockerd then gets it unchanged, and reports errors. */
export function takePortFilter(text: string): PortFilter | undefined {
  const query = new URLSearchParams(text);
  const { publish, expose, ...others } = parseFilters(query);
  const [published, exposed] = [parseRanges(publish), parseRanges(expose)];
  const limit = Number(query.get('limit'));
  if (published === undefined || exposed === undefined || !Number.isInteger(limit)) return undefined;
  if (published.length + exposed.length === 0) return undefined;
  query.set('filters', JSON.stringify(others));
  query.delete('limit');
  // as in dockerd, one match of either filter is enough
  const matches = ({ PrivatePort, PublicPort = 0, Type }: ListedPort): boolean =>
    includes(published, PublicPort, Type) || includes(exposed, PrivatePort, Type);
  return {
    query: query.toString(),
    apply: (containers) =>
      containers.filter(({ Ports }) => Ports?.some(matches)).slice(0, limit > 0 ? limit : undefined),
  };
}
