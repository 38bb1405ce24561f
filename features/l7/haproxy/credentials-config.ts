/**
 * The part of HAProxy's configuration that removes a client's own credentials from a request that gets a secret, so
 * that the server cannot take the request for one of another account. features/secrets/credentials.ts lists their
 * headers and query parameters, and changes.ts writes a token for each one that a request loses.
 *
 * These rules run before those that add secrets, so they never remove what another secret of the container sets.
 */
import { IN_QUERY } from '../../../policy/index.ts';
import { BODY_PARAMETERS, CREDENTIAL_FIELDS, IN_BODY, PROTOCOLS_HEADER } from '../../secrets/index.ts';
import { refuse } from './causes.ts';
import { token, TOKEN } from './changes.ts';

/** Matches what some servers ignore around a parameter's name: spaces, Rack's brackets, and Google's dollar sign. */
const PADDING = String.raw`(?:[+\\x24\\x5b\\x5d]|%(?:2[04]|5[bd]))*+`;
const IS_READ = '{ var(txn.read) -m found }';
/** The condition for git's requests, in whose bodies no server looks for parameters. */
const IS_GIT = "{ req.fhdr(content-type) -m reg '^application/x-git-[a-z-]+$' }";

function loses(field: string): string {
  return `{ var(txn.changes) -m sub ${token(TOKEN.credential, field)}. }`;
}

/** Returns the rules for a backend of intercepted names. They go before `changeRules`. */
export function credentialRules(): string[] {
  const fields = CREDENTIAL_FIELDS.filter((field) => field !== IN_BODY);
  return [...fields.flatMap(removalRules), ...bodyRules()];
}

function removalRules(field: string): string[] {
  const condition = `if ${loses(field)}`;
  if (field.startsWith(IN_QUERY))
    return [
      `http-request set-var(txn.others) 'query,regsub(^,&),regsub("${parameterPattern(field.slice(1))}",,gi),bytes(1)' ${condition}`,
      `http-request set-query %[var(txn.others)] ${condition} { query -m found }`,
    ];
  // The other protocols stay, because the client expects the server to choose one.
  if (field === PROTOCOLS_HEADER)
    return [`http-request replace-value ${field} (?i).*api-key.* removed-by-weir ${condition}`];
  // Servers that pass headers on as variables read `_` as `-`.
  return [`http-request del-header ^${field.replaceAll('-', '[-_]')}$ -m reg ${condition}`];
}

/** Returns the pattern for a parameter in any case and percent-encoding, after an ampersand or a semicolon. */
function parameterPattern(name: string): string {
  const hex = (letter: string): string => Buffer.from(letter).toString('hex');
  const spellings = Array.from(
    name,
    (letter) => `(?:${letter}|%${hex(letter)}|%${hex(letter.toUpperCase())})`,
  );
  return `[&;]${PADDING}${spellings.join('')}${PADDING}(?:=[^&;]*+)?+(?![^&;])`;
}

/**
 * Returns the rules for GitLab, which prefers a token in the body to one in a header. HAProxy cannot change a body, so
 * it refuses one that names such a field. It sees only the start of a large body, and misses an escape that hides the
 * name. For these it adds the parameters to the query without a value, which GitLab prefers to the body in turn.
 */
function bodyRules(): string[] {
  const names = `(?:${BODY_PARAMETERS.join('|')})`;
  const named = String.raw`(?:^|&)${names}=[^&]|[{,]\s*+"${names}"\s*+:\s*+"[^"]|; name="${names}"\r\n`;
  // A complete body without the word, and without an escape that could hide it, has no such field.
  const isPlain = String.raw`{ internal.htx.has_eom -m bool } !{ req.body -m reg '\x5cu00[5-7]|%[5-7]|token' } !{ req.fhdr(content-type) -m sub -i multipart } !{ req.fhdr(content-encoding) -m found }`;
  const empty = BODY_PARAMETERS.map((name) => `${name}=`).join('&');
  return [
    `http-request set-var(txn.read) bool(1) if ${loses(IN_BODY)} !${IS_GIT}`,
    `http-request set-var(txn.read) bool(1) if ${loses(IN_BODY)} { req.fhdr_cnt(content-type) gt 1 }`,
    `http-request wait-for-body time 30s if ${IS_READ}`,
    ...refuse('credential', 403, `if ${IS_READ} { req.body -m reg '${named}' }`),
    `http-request unset-var(txn.read) if ${IS_READ} ${isPlain}`,
    `http-request set-query %[query]&${empty} if ${IS_READ} { query -m found }`,
    `http-request set-uri %[url]?${empty} if ${IS_READ} !{ query -m found }`,
  ];
}
