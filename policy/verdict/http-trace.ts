/**
 * Answers for `weir policy trace` whether HTTP rules allow a request, and what the proxy would do to its headers, such as
 * "sets the header authorization from the secret token". request-trace.ts chooses the rules, for plain HTTP and inside TLS.
 */
import { findDenial } from '../requests/denials.ts';
import type { HttpFilter } from '../requests/filter.ts';
import { decideHttp, headerChanges, putsSecret } from '../requests/http.ts';
import { operationWords } from '../requests/operations.ts';
import type { HttpRequest } from '../requests/request.ts';
import type { HeaderMatch } from '../rule.ts';
import {
  bindingProblem,
  fieldKey,
  IN_QUERY,
  type KnownSecret,
  type SecretLookup,
  secretProblem,
  secretText,
} from '../secret-use.ts';
import type { RequestAnswer } from './query.ts';

const VERBS = { ADD: 'adds', REPLACE: 'sets', DELETE: 'removes', LOG: 'reports' };

export interface HttpTraceContext {
  secretOf: SecretLookup;
  /** The name of the server, if it gets TLS on port 443. */
  verified?: string | undefined;
  /** The secrets of the client's label for this server. */
  labelled?: readonly KnownSecret[];
}

type Layers = HttpFilter['layers'];

/** Decides on an HTTP request with the secrets of its rules, and describes what the proxy does to its headers. */
export function answerHttp(written: Layers, request: HttpRequest, context: HttpTraceContext): RequestAnswer {
  const layers = withMatches(written, (match) => withValue(match, context));
  const verdict = { request, ...decideHttp(layers, request) };
  const changes = withLabelled(headerChanges(layers, request), context.labelled ?? []);
  if (request.method.toUpperCase() === 'TRACE' && changes.some(putsSecret))
    return { ...verdict, isAllowed: false, isFinal: true, cause: 'the answer would repeat a secret' };
  if (verdict.isAllowed)
    return { ...verdict, effects: [...bodyEffects(layers, request), ...changes.map(changeText)] };
  const cause = unusableSecret(written, request, context);
  return { ...verdict, ...(cause !== undefined && { cause }) };
}

/** Describes the operations on which the verdict depends, if the trace names none. */
function bodyEffects(layers: Layers, request: HttpRequest): string[] {
  if (request.body !== undefined) return [];
  return layers.flatMap((layer) => {
    const bodies = layer
      .filter((clause) => decideHttp([[clause]], request).isAllowed)
      .map(({ match }) => match.body);
    const lists = bodies.flatMap((body) => (typeof body === 'object' ? operationWords(body.operations) : []));
    if (lists.length < bodies.length) return [];
    return `denies it unless its body ${lists.join() === 'query' ? 'is a GraphQL query' : `has only: ${lists.join('; or ')}`}`;
  });
}

/** Adds the entries of `weir.egress-deny` that would match an allowed POST with another body. */
export function withBodyDenials(
  found: RequestAnswer,
  { denied = [] }: HttpFilter,
  request: HttpRequest,
): RequestAnswer {
  if (!found.isAllowed || request.body !== undefined) return found;
  const effects = denied.flatMap((denial) => {
    const { body } = denial.match;
    return body && findDenial([denial], { ...request, body })
      ? `denies ${operationWords(body.operations)}`
      : [];
  });
  return { ...found, effects: [...effects, ...(found.effects ?? [])] };
}

function withMatches(layers: Layers, change: (match: HeaderMatch) => HeaderMatch | never[]): Layers {
  return layers.map((layer) =>
    layer.map(({ rule, match }) => {
      const headerMatches = match.headerMatches?.flatMap(change);
      return { rule, match: { ...match, ...(headerMatches && { headerMatches }) } };
    }),
  );
}

/**
 * Gives a header match the value of its secret. If the secret cannot be used, the match gets no value, so its clause allows
 * nothing.
 */
function withValue(match: HeaderMatch, context: HttpTraceContext): HeaderMatch {
  if (match.secret === undefined) return match;
  const { value: fallback, ...others } = match;
  const value = matchProblem(match, context)
    ? undefined
    : (context.secretOf(match.secret)?.value ?? fallback);
  return { ...others, ...(value !== undefined && { value }) };
}

function matchProblem(
  { secret, value }: HeaderMatch,
  { secretOf, verified }: HttpTraceContext,
): string | undefined {
  if (secret === undefined) return undefined;
  const known = secretOf(secret);
  if (known === undefined && value !== undefined) return undefined;
  return secretProblem('headerMatches', secret, secretOf) ?? (known && bindingProblem(known, verified));
}

/** Returns the problem of a secret whose clause would otherwise fit the request. */
function unusableSecret(layers: Layers, request: HttpRequest, context: HttpTraceContext): string | undefined {
  const others = (match: HeaderMatch) => (matchProblem(match, context) ? [] : withValue(match, context));
  const fits = (layer: Layers[number]): boolean =>
    decideHttp(withMatches([layer], others), request).isAllowed;
  if (!layers.every(fits)) return undefined;
  return layers
    .flat()
    .filter((clause) => fits([clause]))
    .flatMap(({ match }) => match.headerMatches ?? [])
    .map((match) => matchProblem(match, context))
    .find(Boolean);
}

/** Adds the secrets of the label to the header changes. They override a rule's change of the same header. */
function withLabelled(changes: readonly HeaderMatch[], secrets: readonly KnownSecret[]): HeaderMatch[] {
  const set = secrets.flatMap(({ name, header }): HeaderMatch[] =>
    header ? [{ name: fieldKey(header.name), secret: { name }, mismatch: 'REPLACE' }] : [],
  );
  const isKept = ({ name, mismatch }: HeaderMatch): boolean =>
    mismatch === 'LOG' || !set.some((each) => each.name === name);
  return [...changes.filter(isKept), ...set];
}

function changeText(match: HeaderMatch): string {
  const source = match.secret && putsSecret(match) ? ` from the secret ${secretText(match.secret)}` : '';
  return `${VERBS[match.mismatch ?? 'LOG']} the ${match.name.startsWith(IN_QUERY) ? 'parameter' : 'header'} ${match.name}${source}`;
}
