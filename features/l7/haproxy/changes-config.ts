/** The part of HAProxy's configuration that changes headers, as the lines of changes.ts say. */
import { IN_QUERY } from '../../../policy/index.ts';
import { MARK, MAX_STEPS, refusal, SINGLE, stepName, token, TOKEN } from './changes.ts';

/** A field for the log. It has the tokens of a request without their values. */
export const NOTES = '%[var(txn.notes)]';

/** Bytes of each buffer that a request leaves free for new headers. A secret can have 8 KiB. */
export const CHANGE_ROOM = 10 * 1024;

function hasToken(start: string): string {
  return `{ var(txn.changes) -m sub ${start} }`;
}

function startsWith(start: string): string {
  return `{ var(txn.changes) -m beg ${start} }`;
}

/**
 * For a frontend, after the steps of the rules. Removes the mark from the result, or makes it a denial. It may allow a
 * request that has no upgrade. That would skip the `changeRules` of the same section, so a backend passes their `names`.
 */
export function changeLookups(map: string, names?: readonly string[]): string[] {
  const set = 'http-request set-var';
  const isMarked = `{ var(txn.result) -m beg ${MARK} }`;
  const isTrace = '{ method -m str -i TRACE }';
  const hasNotes = '{ var(txn.notes) -m found }';
  const step = `concat(,txn.key)${`,map_regm(${map},${refusal('work')})`.repeat(2)}`;
  const later = `${set}(txn.changes) var(txn.changes),bytes(1,${stepName(0).length}),${step},concat(,txn.changes)`;
  return [
    `${set}(txn.changes) str(${stepName(0)}),${step} if ${isMarked}`,
    `${set}(txn.notes) var(txn.changes),field(1,=) if ${startsWith(token(SINGLE, ''))} !${isTrace} !{ req.fhdr(upgrade) -m found }`,
    `${set}(txn.result) var(txn.result),bytes(1) if ${hasNotes}`,
    ...(names === undefined ? [`http-request allow if ${hasNotes}`] : singleRules(names, ` ${hasNotes}`)),
    ...Array.from({ length: MAX_STEPS - 1 }, () => `${later} if ${startsWith('+')}`),
    `${set}(txn.changes) var(txn.changes),concat(${refusal('trace')}) if ${hasToken(`/${TOKEN.secret}`)} ${isTrace}`,
    `${set}(txn.notes) 'var(txn.changes),regsub("=[^.]*",,g)' if ${isMarked}`,
    `${set}(txn.result) var(txn.result),regsub(^..,D) if ${hasToken(`/${TOKEN.refusal}`)}`,
    `${set}(txn.result) var(txn.result),bytes(1) if ${isMarked}`,
  ];
}

/** The last rules of a backend. `names` are the headers that can change, in lower case. */
export function changeRules(names: readonly string[]): string[] {
  const several = names.flatMap((name) => {
    const start = `${token(TOKEN.add, name)}=`;
    if (name.startsWith(IN_QUERY)) return setRules(name, valueAfter(`regsub(^.*${start},)`), hasToken(start));
    return [
      `http-request del-header ${quoted(name)} if ${hasToken(`${token(TOKEN.remove, name)}.`)}`,
      `http-request add-header ${quoted(name)} ${valueAfter(`regsub(^.*${start},)`)} if ${hasToken(start)}`,
    ];
  });
  return ['http-request allow unless { var(txn.changes) -m found }', ...singleRules(names), ...several];
}

function singleRules(names: readonly string[], condition = ''): string[] {
  return names.flatMap((name) => {
    const isThis = startsWith(`${token(SINGLE, name)}.`) + condition;
    return [...setRules(name, valueAfter('field(2,=)'), isThis), `http-request allow if ${isThis}`];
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
 * For a backend, before its other rules on responses. A server repeats the query in a redirect, in the body of that, and
 * in links to further pages. The client gets these without the secret.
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

/** `cut` is a converter that removes the text before the value. */
function valueAfter(cut: string): string {
  return `%[var(txn.changes),${cut},field(1,.),ub64dec]`;
}

function quoted(name: string): string {
  return name.replaceAll(/[^\w-]/g, (sign) => `\\x${Buffer.from(sign).toString('hex')}`);
}
