/**
 * The part of HAProxy's configuration that changes the headers of an allowed request. weir needs that to put a secret,
 * such as an API key, into a container's requests, and for policy rules that add, replace or delete a header.
 *
 * Which headers change is not in the configuration, but in maps (lookup tables) that changes.ts writes. If the
 * request's verdict in `txn.result` starts with `MARK`, the rules generated here look the request up in those maps.
 * Each lookup (a "step") puts its result into `txn.changes`. A result consists of "tokens", each with a letter for the
 * action and a header's name in hex: `/d6869.` deletes the header `hi`.
 *
 * HAProxy takes the name of a header only from its configuration, so there are rules for each changeable name, which
 * test for that name's tokens. A name that starts with `IN_QUERY` stands for a query parameter instead of a header.
 *
 * A "site" is a group of server names whose TLS the proxy decrypts, and which have the same rules.
 */
import { IN_QUERY } from '../../../policy/index.ts';
import { SHARED } from '../../../base/process/index.ts';
import { MARK, MAX_STEPS, refusal, SINGLE, stepName, token, TOKEN } from './changes.ts';
import { SECRETS_MAP, siteField } from './interception-maps.ts';

/** The log field with the tokens of a request's header changes, without the values. */
export const NOTES = '%[var(txn.notes)]';

/** Bytes of each buffer that a request leaves free for new headers. A secret can have 8 KiB. */
export const CHANGE_ROOM = 10 * 1024;

function hasToken(start: string): string {
  return `{ var(txn.changes) -m sub ${start} }`;
}

function startsWith(start: string): string {
  return `{ var(txn.changes) -m beg ${start} }`;
}

const SET = 'http-request set-var';
const IS_MARKED = `{ var(txn.result) -m beg ${MARK} }`;
const IS_TRACE = '{ method -m str -i TRACE }';
const HAS_CHANGES = '{ var(txn.changes) -m found }';
const HAS_NOTES = '{ var(txn.notes) -m found }';

/**
 * The new header value in a result that only replaces one header, and so starts with `SINGLE`. Only the last token of
 * such a result has a value.
 */
const SINGLE_VALUE = '%[var(txn.changes),field(-1,=),rtrim(.),ub64dec]';

/**
 * Returns the converters that look up the result of a step, given the name of the step. The first lookup finds which of
 * the user's rules fits the request, and the second finds that rule's changes. If either has no match, the result
 * refuses the request.
 */
function stepLookup(map: string): string {
  return `concat(,txn.key)${`,map_regm(${map},${refusal('work')})`.repeat(2)}`;
}

/**
 * Returns the first rules of `changeLookups`, which a section may also run earlier as a fast path. They look up the
 * first step of a request whose result has `MARK`, and allow the request if its only change is to replace one header.
 * Only the backend of a site passes `names`, the changeable headers. It then also looks in `SECRETS_MAP`, for changes
 * that all requests to the site get, and replaces the header itself.
 */
export function singleChange(map: string, names?: readonly string[]): string[] {
  const isDue = `!${HAS_CHANGES} ${IS_MARKED}`;
  const fixed = `${SET}(txn.changes) ${siteField('rules')},map_str(${SHARED}/${SECRETS_MAP}) if ${isDue}`;
  return [
    ...(names === undefined ? [] : [fixed]),
    `${SET}(txn.changes) str(${stepName(0)}),${stepLookup(map)} if ${isDue}`,
    `${SET}(txn.notes) var(txn.changes),field(1,=) if ${startsWith(token(SINGLE, ''))} !${IS_TRACE} !{ req.fhdr(upgrade) -m found }`,
    `${SET}(txn.result) var(txn.result),ltrim(${MARK}) if ${HAS_NOTES}`,
    ...(names === undefined ? [`http-request allow if ${HAS_NOTES}`] : singleRules(names, 'txn.notes')),
  ];
}

/**
 * Returns the rules that look up a request's header changes, after the lookups of its verdict. They remove `MARK` from
 * the verdict, or turn the verdict into a denial. They may allow a request without an Upgrade header early, which skips
 * the `changeRules` of the same section. So a backend that has `changeRules` must pass the same `names` here.
 */
export function changeLookups(map: string, names?: readonly string[]): string[] {
  // A result that starts with `+` names the next step, whose result is put before it.
  const later = `${SET}(txn.changes) var(txn.changes),bytes(1,${stepName(0).length}),${stepLookup(map)},concat(,txn.changes)`;
  return [
    ...singleChange(map, names),
    ...Array.from({ length: MAX_STEPS - 1 }, () => `${later} if ${startsWith('+')}`),
    `${SET}(txn.changes) var(txn.changes),concat(${refusal('trace')}) if ${hasToken(`/${TOKEN.secret}`)} ${IS_TRACE}`,
    `${SET}(txn.notes) 'var(txn.changes),regsub("=[^.]*",,g)' if ${IS_MARKED}`,
    // A refusal replaces `MARK` and the action with D (deny). Otherwise the next rule removes only `MARK`.
    `${SET}(txn.result) var(txn.result),regsub(^..,D) if ${hasToken(`/${TOKEN.refusal}`)}`,
    `${SET}(txn.result) var(txn.result),bytes(1) if ${IS_MARKED}`,
  ];
}

/**
 * Returns the rules that change the headers; they go last in a backend. `names` are the changeable headers, in lower
 * case.
 */
export function changeRules(names: readonly string[]): string[] {
  const rulesForSeveralChanges = names.flatMap((name) => {
    const start = `${token(TOKEN.add, name)}=`;
    if (name.startsWith(IN_QUERY)) return setRules(name, valueAfter(`regsub(^.*${start},)`), hasToken(start));
    return [
      `http-request del-header ${quoted(name)} if ${hasToken(`${token(TOKEN.remove, name)}.`)}`,
      `http-request add-header ${quoted(name)} ${valueAfter(`regsub(^.*${start},)`)} if ${hasToken(start)}`,
    ];
  });
  return [
    `http-request allow unless ${HAS_CHANGES}`,
    ...singleRules(names, 'txn.changes'),
    ...rulesForSeveralChanges,
  ];
}

/** Returns the rules that replace a single header and allow the request. `variable` must start like `txn.changes`. */
function singleRules(names: readonly string[], variable: string): string[] {
  return names.flatMap((name) => {
    const isThis = `{ var(${variable}) -m beg ${token(SINGLE, name)}. }`;
    return [...setRules(name, SINGLE_VALUE, isThis), `http-request allow if ${isThis}`];
  });
}

/** Returns the rules that replace a header, or a parameter of the query. */
function setRules(name: string, value: string, condition: string): string[] {
  if (!name.startsWith(IN_QUERY)) return [`http-request set-header ${quoted(name)} ${value} if ${condition}`];
  return [
    `http-request set-var(txn.others) 'query,regsub(^,&),regsub("&(${parameterPattern(name)}(=[^&]*)?)?(?=&|$)",,g)' if ${condition}`,
    `http-request set-query ${name.slice(1)}=${value}%[var(txn.others)] if ${condition}`,
  ];
}

function parameterPattern(name: string): string {
  return name.slice(1).replaceAll('.', '[.]');
}

/**
 * Returns the rules that remove a secret query parameter from responses; they go before a backend's other response
 * rules. Servers repeat the query in a redirect, in the redirect's body and in links to further pages, which would
 * reveal the secret.
 */
export function echoRules(names: readonly string[]): string[] {
  return names
    .filter((name) => name.startsWith(IN_QUERY))
    .flatMap((name) => {
      const isSet = hasToken(`${token(TOKEN.add, name)}= ${token(SINGLE, name)}.`);
      const cleared = (header: string): string =>
        `'%[res.fhdr(${header}),regsub("(?<=[?&]${parameterPattern(name)}=)[^&#>]*",,g)]'`;
      return [
        ...['link', 'content-location', 'location'].map(
          (header) =>
            `http-response set-header ${header} ${cleared(header)} if ${isSet} { res.fhdr(${header}) -m sub ${name.slice(1)}= }`,
        ),
        ...[301, 302, 303, 307, 308].map(
          (status) =>
            `http-response redirect location %[res.fhdr(location)] code ${status} if ${isSet} { status ${status} } { res.fhdr(location) -m found }`,
        ),
      ];
    });
}

/** Returns the expression that decodes a value from `txn.changes`. `cut` is a converter that removes the text before it. */
function valueAfter(cut: string): string {
  return `%[var(txn.changes),${cut},field(1,.),ub64dec]`;
}

/** Escapes the characters of a header's name that have a meaning in HAProxy's configuration. */
function quoted(name: string): string {
  return name.replaceAll(/[^\w-]/g, (sign) => `\\x${Buffer.from(sign).toString('hex')}`);
}
