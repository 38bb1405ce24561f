/** Turns a message from HAProxy into the variables that checker.ts describes. */
// past the index: the checker's process loads as little as it can
import { allowingWords, SERVER_WIDE } from '../../../policy/requests/operations.ts';
import { bodyText } from './body-text.ts';
import { type Purpose, type Question, readBody } from './read-body.ts';
import { ruleOut } from './rule-out.ts';
import type { Value } from './spop.ts';

/** Reads one message from HAProxy. ../haproxy/check-config.ts defines its arguments. */
function readQuestion(values: ReadonlyMap<string, Value>): Question {
  const bytes = (name: string): Buffer => [values.get(name)].find(Buffer.isBuffer) ?? Buffer.alloc(0);
  const has = (name: string): boolean => values.get(name) !== undefined;
  const purpose = (bytes('purpose').toString() || 'record') as Purpose;
  const isUnclear = has('upgrade') || Number(values.get('types')) > 1;
  return {
    purpose,
    type: bytes('type').toString('latin1'),
    isWrapped: has('encoding') || isUnclear,
    isGzip: !isUnclear && values.get('encodings') === 1 && bytes('encoding').toString() === 'gzip',
    hasQuery: has('query'),
    body: bytes('body'),
    isWhole: values.get('whole') === true && values.get('length') === bytes('body').length,
  };
}

/** Returns the variables that answer one message. */
export function answer(values: ReadonlyMap<string, Value>): Record<string, string> {
  const question = readQuestion(values);
  const { purpose } = question;
  const [body, ruledOut] = [readBody(question), ruleOut(question)];
  const not = ruledOut.join(' ');
  if (!('problem' in body)) return { not, body: bodyText(body), words: allowingWords(body) ?? '' };
  // If no rule depends on the operations, it is no problem that the body is unreadable.
  const isOther = purpose === 'search' && ruledOut.length === SERVER_WIDE.length;
  return isOther || purpose === 'record' || purpose === 'learn' ? { not } : { not, body: bodyText(body) };
}
