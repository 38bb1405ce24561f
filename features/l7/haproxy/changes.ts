/**
 * Writes the changes of headers as lines of the map that has the rules, so that one commit replaces both.
 *
 * A request that passes takes further steps, usually one for each header. HAProxy cannot tell a pattern that does not
 * match from one on which PCRE gives up. So a step has one pattern, which matches every request and names the clause that
 * fits; without a match, the request is refused. A second lookup leads from the clause to the result.
 *
 * A result has `+` and the name of the next step if one follows, and tokens such as `/d6869.`: a letter of `TOKEN` and a
 * name in hex. The token that adds a header also has `=VALUE`. If a request only gets one header replaced, as with most
 * secrets, the result starts with `SINGLE` and that name, which no later token repeats. The request then takes a shorter
 * way through the configuration.
 */
import {
  AMBIGUOUS_PATH,
  fieldKey,
  type HeaderMatch,
  type HttpRule,
  ruleHeaderMatches,
} from '../../../policy/index.ts';
import type { SecretHeader } from '../engine.ts';
import { secretClauses, type Sides } from '../secret-headers.ts';
import { headerCondition, HTTP_RULER, httpBranch, httpPattern } from './branch.ts';
import { type Branch, combine, type Combined } from './combine.ts';

export const TOKEN = { remove: 'd', add: 'a', secret: 's', log: 'l', refusal: '!' };
/** Before the result of the last rules, it leads a request to these steps. */
export const MARK = 'C';
export const SINGLE = '*';
/** Headers with many clauses need several. */
export const MAX_STEPS = 48;
const MAX_HEADERS = 16;
export const REFUSALS = {
  trace: 'the answer to TRACE would show a secret',
  work: 'the request is too large for a pattern of the rules that change headers',
  value: 'the new value of a header has a line break',
  rules: 'the rules that change headers are too many or too large',
};
/** More than a pattern of rules gets, so that a clause which allows a request also changes it. */
const MATCH_LIMIT = '(*LIMIT_MATCH=2000000)';
/** HAProxy's buffer for a line has 64 KB. */
const MAX_LINE = 63_000;

export interface ChangeLines {
  lines: string[];
  problems: string[];
  /** `MARK`, or nothing if no header can change. */
  mark: string;
}

interface Action {
  clause: HttpRule;
  match: HeaderMatch;
  /** It is a secret of the label that is limited to paths. */
  isOfLabel?: boolean;
}

/** The rule of a branch is the position of what acts on a request that matches it. */
interface Choices {
  patterns: Combined[];
  outcomes: HeaderMatch[][];
}

export function token(letter: string, name: string): string {
  return `/${letter}${Buffer.from(name).toString('hex')}`;
}

/** Returns what the key starts with in a step. All names have the same length. */
export function stepName(at: number): string {
  return `c${String(at).padStart(2, '0')}`;
}

/** `id` is the first line of the key. The lines contain secrets. */
export function changeLines(id: string, sides: Sides, headers: readonly SecretHeader[] = []): ChangeLines {
  const fixed = new Map(
    headers.filter(({ paths }) => !paths).map((header) => [fieldKey(header.name), header]),
  );
  const choices = headerActions(sides, headers, new Set(fixed.keys())).map(actionChoices);
  const always = Array.from(fixed.values(), replacement);
  if (choices.length === 0 && always.length === 0) return { lines: [], problems: [], mark: '' };
  const usable = choices.filter((each) => each !== undefined);
  const steps = usable.flatMap(({ patterns }) => patterns).length;
  const fits = usable.length === choices.length && usable.length <= MAX_HEADERS && steps <= MAX_STEPS;
  const lines =
    usable.length === 0 ? fixedLines(id, lastResult(always, true)) : stepLines(id, usable, always);
  if (fits && lines.every(({ length }) => length <= MAX_LINE)) return { lines, problems: [], mark: MARK };
  const problem = `${REFUSALS.rules}, so their requests are denied; they can name ${MAX_HEADERS} headers for one port`;
  return { lines: fixedLines(id, refusal('rules')), problems: [problem], mark: MARK };
}

function replacement({ name, value, secret }: SecretHeader): HeaderMatch {
  return { name: fieldKey(name), value, secret: { name: secret }, mismatch: 'REPLACE' };
}

export function refusal(reason: keyof typeof REFUSALS): string {
  return `${token(TOKEN.refusal, reason)}.`;
}

/** Returns a first step that gives each request the same result. */
function fixedLines(id: string, result: string): string[] {
  return [String.raw`\A${stepName(0)}${id}\n r${id}`, String.raw`\Ar${id}\z ${result}`];
}

function stepLines(id: string, headers: readonly Choices[], always: readonly HeaderMatch[]): string[] {
  const lines: string[] = [];
  let step = 0;
  for (const [at, { patterns, outcomes }] of headers.entries()) {
    const next = step + patterns.length;
    const resultOf = (matches: readonly HeaderMatch[]): string =>
      at === headers.length - 1
        ? lastResult([...always, ...matches], at === 0)
        : `+${stepName(next)}${matchTokens(matches)}`;
    for (const { pattern, firstRule, lastRule } of patterns) {
      const name = stepName(step++) + id;
      // without a clause, the group has the first letter of the key
      const either = String.raw`(?|${name}\n${httpPattern(pattern)}|${'()'.repeat(HTTP_RULER - 1)}(c))`;
      lines.push(String.raw`${MATCH_LIMIT}\A(?=${name}\n)${either} r${name}-${`\\${HTTP_RULER}`}`);
      lines.push(String.raw`\Ar${name}-c\z ${step < next ? `+${stepName(step)}.` : resultOf([])}`);
      for (const [count, matches] of outcomes.slice(firstRule, lastRule + 1).entries())
        lines.push(String.raw`\Ar${name}-x{${count}}\z ${resultOf(matches)}`);
    }
  }
  return lines;
}

/**
 * Returns the actions on each header: the secrets of the label, then the last clause first. Those that only log are apart
 * from the others.
 */
function headerActions(
  sides: Sides,
  headers: readonly SecretHeader[],
  fixed: ReadonlySet<string>,
): Action[][] {
  const steps = new Map<string, Action[]>();
  const actions: Action[] = [
    ...secretClauses(sides).flatMap(({ match: clause }) =>
      ruleHeaderMatches(clause).map((match) => ({ clause, match })),
    ),
    ...headers.flatMap((header) =>
      (header.paths ?? []).map((clause) => ({ clause, match: replacement(header), isOfLabel: true })),
    ),
  ];
  for (const action of actions) {
    const { name, mismatch } = action.match;
    const isLog = mismatch === 'LOG';
    if (mismatch === undefined || (!isLog && fixed.has(name))) continue;
    const key = `${isLog} ${name}`;
    steps.set(key, [action, ...(steps.get(key) ?? [])]);
  }
  return [...steps.values()];
}

/** Returns undefined if a clause is too large. */
function actionChoices(actions: readonly Action[]): Choices | undefined {
  const outcomes: HeaderMatch[][] = [];
  const branchesOf = (clauses: readonly HttpRule[], matches: HeaderMatch[], condition: string): Branch[] => {
    const rule = outcomes.push(matches) - 1;
    return clauses.map((match) => httpBranch({ rule, match }, condition));
  };
  const branches = actionRuns(actions).flatMap(({ match, clauses, isOfLabel }, at, { length }) =>
    isOfLabel
      ? branchesOf(clauses, [match], '').map(unambiguous)
      : [
          ...branchesOf(clauses, [match], `(?!${headerCondition(match)})`),
          // a header that fits this clause is not changed by an earlier one
          ...(match.mismatch !== 'LOG' && at < length - 1 ? branchesOf(clauses, [], '') : []),
        ],
  );
  const { patterns, tooLarge } = combine(branches);
  return tooLarge.length === 0 ? { patterns, outcomes } : undefined;
}

function unambiguous(branch: Branch): Branch {
  return { ...branch, tokens: [`(?!${AMBIGUOUS_PATH})`, ...branch.tokens] };
}

/** Joins neighbours that have the same match. */
function actionRuns(
  actions: readonly Action[],
): { match: HeaderMatch; clauses: HttpRule[]; isOfLabel: boolean }[] {
  const runs: ReturnType<typeof actionRuns> = [];
  for (const { clause, match, isOfLabel = false } of actions) {
    const last = runs.at(-1);
    if (last?.isOfLabel === isOfLabel && JSON.stringify(last.match) === JSON.stringify(match))
      last.clauses.push(clause);
    else runs.push({ match, clauses: [clause], isOfLabel });
  }
  return runs;
}

function lastResult(matches: readonly HeaderMatch[], isOnlyStep: boolean): string {
  const [first, second] = matches;
  const tokens = matchTokens(matches);
  const isSingle =
    isOnlyStep && first?.mismatch === 'REPLACE' && second === undefined && tokens.includes('=');
  if (!isSingle) return `.${tokens}`;
  return `${token(SINGLE, first.name)}.${matchTokens([{ ...first, name: '', mismatch: 'ADD' }])}`;
}

function matchTokens(matches: readonly HeaderMatch[]): string {
  const tokens = matches.map(({ name, value = '', secret, mismatch }) => {
    if (mismatch === 'LOG') return `${token(TOKEN.log, name)}.`;
    const removal = mismatch === 'ADD' ? '' : `${token(TOKEN.remove, name)}.`;
    if (mismatch === 'DELETE') return removal;
    if (/[\0\r\n]/.test(value)) return refusal('value');
    const note = secret === undefined ? '' : `${token(TOKEN.secret, secret.name)}.`;
    return `${removal}${note}${token(TOKEN.add, name)}=${Buffer.from(value).toString('base64url')}.`;
  });
  return tokens.join('');
}
