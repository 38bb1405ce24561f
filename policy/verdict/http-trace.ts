/** Decides on an HTTP request with the secrets of its rules, and says what the proxy does to its headers. */
import type { HttpFilter } from '../requests/filter.ts';
import { headerChanges, decideHttp } from '../requests/http.ts';
import type { HttpRequest } from '../requests/request.ts';
import type { HeaderMatch } from '../rule.ts';
import {
  bindingProblem,
  type KnownSecret,
  type SecretLookup,
  secretProblem,
  secretText,
} from '../secret-use.ts';
import type { RequestAnswer } from './query.ts';

export interface HttpPlace {
  secretOf: SecretLookup;
  /** The name of the server, if it gets TLS on port 443. */
  verified?: string | undefined;
  /** The secrets of the client's label for this server. */
  labelled?: readonly KnownSecret[];
}

type Layers = HttpFilter['layers'];

const VERBS = { ADD: 'adds', REPLACE: 'sets', DELETE: 'removes', LOG: 'reports' };

export function answerHttp(written: Layers, request: HttpRequest, place: HttpPlace): RequestAnswer {
  const layers = withMatches(written, (match) => withValue(match, place));
  const verdict = { request, ...decideHttp(layers, request) };
  const changes = withLabelled(headerChanges(layers, request), place.labelled ?? []);
  if (request.method.toUpperCase() === 'TRACE' && changes.some(putsSecret))
    return { ...verdict, isAllowed: false, isFinal: true, cause: 'the answer would repeat a secret' };
  if (verdict.isAllowed) return { ...verdict, effects: changes.map(changeText) };
  const cause = unusableSecret(written, request, place);
  return { ...verdict, ...(cause !== undefined && { cause }) };
}

function withMatches(layers: Layers, change: (match: HeaderMatch) => HeaderMatch | never[]): Layers {
  return layers.map((layer) =>
    layer.map(({ rule, match }) => {
      const headerMatches = match.headerMatches?.flatMap(change);
      return { rule, match: { ...match, ...(headerMatches && { headerMatches }) } };
    }),
  );
}

function withValue(match: HeaderMatch, place: HttpPlace): HeaderMatch {
  if (match.secret === undefined) return match;
  const { value: fallback, ...others } = match;
  const value = matchProblem(match, place) ? undefined : (place.secretOf(match.secret)?.value ?? fallback);
  return { ...others, ...(value !== undefined && { value }) };
}

function matchProblem({ secret, value }: HeaderMatch, { secretOf, verified }: HttpPlace): string | undefined {
  if (secret === undefined) return undefined;
  const known = secretOf(secret);
  if (known === undefined && value !== undefined) return undefined;
  return secretProblem('headerMatches', secret, secretOf) ?? (known && bindingProblem(known, verified));
}

/** Returns the problem of a secret whose clause would otherwise fit the request. */
function unusableSecret(layers: Layers, request: HttpRequest, place: HttpPlace): string | undefined {
  const others = (match: HeaderMatch) => (matchProblem(match, place) ? [] : withValue(match, place));
  const fits = (layer: Layers[number]): boolean =>
    decideHttp(withMatches([layer], others), request).isAllowed;
  if (!layers.every(fits)) return undefined;
  return layers
    .flat()
    .filter((clause) => fits([clause]))
    .flatMap(({ match }) => match.headerMatches ?? [])
    .map((match) => matchProblem(match, place))
    .find(Boolean);
}

/** The secrets of the label have the last word on their headers. */
function withLabelled(changes: readonly HeaderMatch[], secrets: readonly KnownSecret[]): HeaderMatch[] {
  const set = secrets.flatMap(({ name, header }): HeaderMatch[] =>
    header ? [{ name: header.name.toLowerCase(), secret: { name }, mismatch: 'REPLACE' }] : [],
  );
  const isKept = ({ name, mismatch }: HeaderMatch): boolean =>
    mismatch === 'LOG' || !set.some((each) => each.name === name);
  return [...changes.filter(isKept), ...set];
}

function putsSecret({ secret, mismatch }: HeaderMatch): boolean {
  return secret !== undefined && (mismatch === 'ADD' || mismatch === 'REPLACE');
}

function changeText(match: HeaderMatch): string {
  const source = match.secret && putsSecret(match) ? ` from the secret ${secretText(match.secret)}` : '';
  return `${VERBS[match.mismatch ?? 'LOG']} the header ${match.name}${source}`;
}
