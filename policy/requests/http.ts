/** Decides on HTTP requests, as the proxy does. */
import type { HeaderMatch, HttpRule } from '../rule.ts';
import { compileAutomaton } from './automaton.ts';
import type { Clause } from './filter.ts';
import { decideLayers } from './layers.ts';
import { parsePattern } from './pattern.ts';
import type { HttpRequest, RequestVerdict } from './request.ts';
import { matchesTarget } from './target.ts';

/** Matches the start of a header with which a request has a body, or becomes a WebSocket. Also for PCRE. */
export const BODY_HEADER = String.raw`(?:upgrade:|transfer-encoding:|content-length:\x200*[1-9])`;

type Layers = readonly (readonly Clause<HttpRule>[])[];

/** Whether each layer has the clause `{}`. Such a filter shows requests, and refuses none, whatever their path. */
export function allowsEveryRequest(layers: Layers): boolean {
  return layers.every((layer) => layer.some(({ match }) => Object.keys(match).length === 0));
}

/** Returns the conditions of both `headers` and `headerMatches`, with names in lower case. */
export function ruleHeaderMatches({ headers = [], headerMatches = [] }: HttpRule): HeaderMatch[] {
  const literals = headers.map((text): HeaderMatch => {
    const [, name = '', value = ''] = /^([^:\s]*):?\s*(.*)$/s.exec(text) ?? [];
    return value === '' ? { name } : { name, value };
  });
  return [...literals, ...headerMatches].map((match) => ({ ...match, name: match.name.toLowerCase() }));
}

/** A match with a `secret` needs its `value`. Without one, its clause allows nothing. */
export function decideHttp(layers: Layers, request: HttpRequest): RequestVerdict {
  const verdict = decideLayers(layers, (layer) => layer.find(({ match }) => allows(match, request)));
  // the answer to TRACE repeats the request
  const showsSecret =
    request.method.toUpperCase() === 'TRACE' && headerChanges(layers, request).some(putsSecret);
  return showsSecret ? { ...verdict, isAllowed: false } : verdict;
}

/**
 * Returns the matches whose `mismatch` acts on a request that passes, with names in lower case. Every clause that fits
 * counts, not only the first. For each header, the last one decides on its change.
 */
export function headerChanges(layers: Layers, request: HttpRequest): HeaderMatch[] {
  const actions = layers
    .flat()
    .filter(({ match }) => allows(match, request))
    .flatMap(({ match }) => ruleHeaderMatches(match).filter(({ mismatch }) => mismatch !== undefined));
  const differs = (match: HeaderMatch): boolean => !hasHeader(match, request.headers);
  const lastOfEach = (all: HeaderMatch[]) => [...new Map(all.map((match) => [match.name, match])).values()];
  return [
    ...lastOfEach(actions.filter(({ mismatch }) => mismatch !== 'LOG')).filter(differs),
    ...lastOfEach(actions.filter((match) => match.mismatch === 'LOG' && differs(match))),
  ];
}

function putsSecret({ secret, mismatch }: HeaderMatch): boolean {
  return secret !== undefined && (mismatch === 'ADD' || mismatch === 'REPLACE');
}

function allows(rule: HttpRule, { method, path, host, headers }: HttpRequest): boolean {
  // nothing is checked in a tunnel, so it needs a method in the rule
  if (method.toUpperCase() === 'CONNECT' && rule.method === undefined) return Object.keys(rule).length === 0;
  return (
    matches(rule.method, method) &&
    matchesTarget(rule, path) &&
    mayHaveBody(rule, path, headers) &&
    [host, host.replace(/:\d+$/, '')].some((each) => matches(rule.host, each, true)) &&
    ruleHeaderMatches(rule).every(
      (match) =>
        (match.secret === undefined || match.value !== undefined) &&
        (match.mismatch !== undefined || hasHeader(match, headers)),
    )
  );
}

/** A trace has no body, so it takes that of a request for a query. A query in the URL could be another operation. */
function mayHaveBody({ body }: HttpRule, path: string, headers: HttpRequest['headers']): boolean {
  if (body === 'query') return !path.includes('?');
  return (
    body === undefined ||
    !headers.some((header) => new RegExp(`^${BODY_HEADER}`, 'i').test(header.join(': ')))
  );
}

function hasHeader({ name, value, regex }: HeaderMatch, headers: HttpRequest['headers']): boolean {
  const values = headers.filter(([each]) => each.toLowerCase() === name).map(([, text]) => text);
  return values.length > 0 && values.every((text) => text === (value ?? text) && matches(regex, text));
}

function matches(pattern: string | undefined, value: string, ignoresCase = false): boolean {
  return pattern === undefined || compileAutomaton(parsePattern(pattern, ignoresCase))(value);
}
