/** Replaces the variables in a value of a Compose file, so that a label is checked as its container would get it. */
import { dirname, join } from 'node:path';
import { parseEnv } from 'node:util';
import { readHostFile } from '../../base/core/index.ts';

export type Variables = Readonly<Record<string, string | undefined>>;

/** Matches `$$`, `$NAME`, `${NAME}`, a form such as `${NAME:-word}`, or else the start of a nested one. */
const VARIABLE = /\$(?:\$|([a-z_]\w*)|\{([a-z_]\w*)(?:(:?[-+?])([^${}]*))?\}|\{)/gi;

/** Returns the environment, and below it the `.env` beside a file, without the values that use further variables. */
export function readVariables(file: string, env: Variables): Variables {
  const text = readHostFile(join(dirname(file), '.env')).replace(/^\uFEFF/, '');
  const plain = Object.entries(parseEnv(text)).filter(([, value]) => !String(value).includes('$'));
  return { ...Object.fromEntries(plain), ...env };
}

function substitute(value: string | undefined, operator: string, word: string): string | undefined {
  const isSet = typeof value === 'string' && (value !== '' || !operator.startsWith(':'));
  if (operator.endsWith('+')) return isSet ? word : '';
  if (isSet) return value;
  return operator.endsWith('-') ? word : undefined;
}

/** Returns the text with the values of its variables; undefined if one is not known. */
export function interpolate(text: string, variables: Variables): string | undefined {
  let isKnown = true;
  const result = text.replaceAll(VARIABLE, (match: string, ...groups: (string | undefined)[]) => {
    if (match === '$$') return '$';
    const [bare, braced, operator = '', word = ''] = groups;
    const value = substitute(variables[bare ?? braced ?? ''], operator, word);
    if (value === undefined) isKnown = false;
    return value ?? '';
  });
  return isKnown ? result : undefined;
}
