/**
 * Decides whether HTTP rules allow a request, and which headers they change. The proxy enforces the rules on real
 * traffic; this file repeats its decision in the agent, for example for `weir policy trace`.
 *
 * The rules come in layers, one for each source, such as a label or a network. A clause is one rule in a layer, and a
 * request must match a clause of every layer (filter.ts).
 */
import type { HeaderMatch, HttpRule } from '../rule.ts';
import { compileAutomaton } from './automaton.ts';
import type { Clause } from './filter.ts';
import { decideLayers } from './layers.ts';
import { allowsBody } from './operations.ts';
import { parsePattern } from './pattern.ts';
import type { HttpRequest, RequestVerdict } from './request.ts';
import { matchesTarget } from './target.ts';

/** Matches the start of a header that gives a request a body, or upgrades it to a WebSocket. It is valid in PCRE too. */
export const BODY_HEADER = String.raw`(?:upgrade:|transfer-encoding:|content-length:\x200*[1-9])`;

type Layers = readonly (readonly Clause<HttpRule>[])[];

/** Whether each layer has the clause `{}`. Such a filter only reports requests: it refuses none, whatever their path. */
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

/** Returns the verdict on a request. A header match with a `secret` must have its `value`, or its clause allows nothing. */
export function decideHttp(layers: Layers, request: HttpRequest): RequestVerdict {
  const verdict = decideLayers(layers, (layer) => layer.find(({ match }) => allows(match, request)));
  // The response to TRACE repeats the request, so it would reveal an added secret.
  const showsSecret =
    request.method.toUpperCase() === 'TRACE' && headerChanges(layers, request).some(putsSecret);
  return showsSecret ? { ...verdict, isAllowed: false } : verdict;
}

/**
 * Returns the header matches whose `mismatch` action applies to an allowed request, with names in lower case. Every
 * matching clause counts, not only the first. If several change the same header, the last one wins.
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

export function putsSecret({ secret, mismatch }: HeaderMatch): boolean {
  return secret !== undefined && (mismatch === 'ADD' || mismatch === 'REPLACE');
}

function allows(rule: HttpRule, request: HttpRequest): boolean {
  const { method, path, host, headers } = request;
  // Nothing inside a CONNECT tunnel is checked, so only a rule with a method, or the empty rule, can allow one.
  if (method.toUpperCase() === 'CONNECT' && rule.method === undefined) return Object.keys(rule).length === 0;
  return (
    matches(rule.method, method) &&
    matchesTarget(rule, path) &&
    mayHaveBody(rule, request) &&
    [host, host.replace(/:\d+$/, '')].some((each) => matches(rule.host, each, true)) &&
    ruleHeaderMatches(rule).every(
      (match) =>
        (match.secret === undefined || match.value !== undefined) &&
        (match.mismatch !== undefined || hasHeader(match, headers)),
    )
  );
}

/** Whether a request has a body, or becomes a WebSocket. */
export function hasBody({ headers }: HttpRequest): boolean {
  return headers.some((header) => new RegExp(`^${BODY_HEADER}`, 'i').test(header.join(': ')));
}

/**
 * Whether a rule allows the request's body. A body that is not known counts as allowed. A request with a query is refused,
 * except for MCP, because the body checker does not read its body.
 */
function mayHaveBody({ body: rule }: HttpRule, request: HttpRequest): boolean {
  if (rule === undefined) return true;
  if (rule === 'none') return !hasBody(request);
  if (request.path.includes('?') && rule.kind !== 'mcp') return false;
  return request.body === undefined || allowsBody(rule, request.body);
}

/** Whether a request has the header, and each of its values fits. A repeated header must not hide another value. */
function hasHeader({ name, value, regex }: HeaderMatch, headers: HttpRequest['headers']): boolean {
  const values = headers.filter(([each]) => each.toLowerCase() === name).map(([, text]) => text);
  return values.length > 0 && values.every((text) => text === (value ?? text) && matches(regex, text));
}

function matches(pattern: string | undefined, value: string, ignoresCase = false): boolean {
  return pattern === undefined || compileAutomaton(parsePattern(pattern, ignoresCase))(value);
}
