/**
 * Reads the few values of a body that decide whether a request to GitHub or GitLab only comments and edits, or approves,
 * merges or closes. Both have the same path and the same field or mutation, so the operation gets the value as well:
 * `field event=COMMENT`, `field body=/approve` or `mutation updatePullRequest=plain`.
 *
 * A value that is not understood gives the operation without one, which only a rule for all values allows. Flows show
 * operations, so nothing but known words and the names of quick actions is taken from a body.
 */
// past the index: the checker's process loads as little as it can
import { operation, PLAIN, TEXT_FIELDS, VALUED } from '../../../policy/requests/operations.ts';

/** The values of a field or an argument. `undefined` stands for one that is not understood. */
type Values = (string | undefined)[];

/** Returns everything that a request gives to the arguments and input fields with this name. */
export type FindArguments = (name: string) => unknown[];

const STATE = /^(?:approve|request_changes|comment|dismiss|open|closed?|reopen)$/i;
const COMMAND = /^\/([\p{L}\p{N}_]+)(?:\s|$)/u;
/** GitLab removes carriage returns before it looks for quick actions. Other invisible characters could go the same way. */
const INVISIBLE = /[\r\0\p{Cf}]/gu;

/**
 * Returns the quick actions that GitLab may find in a text. Every line that starts like one counts, also in a block of
 * code and with an unknown name, because both GitLab's Markdown and its list of actions change.
 */
function quickActions(text: unknown): Values {
  if (text === null) return [];
  if (typeof text !== 'string') return [undefined];
  const lines = text.replaceAll(INVISIBLE, '').split('\n');
  const names = lines.flatMap((line) => COMMAND.exec(line.trimStart())?.[1] ?? []);
  // Ruby ignores case in Unicode's way, so a name with other letters may stand for any action.
  return names.map((name) => (/^\w{1,40}$/.test(name) ? `/${name.toLowerCase()}` : undefined));
}

function states(value: unknown): Values {
  if (value === null) return [];
  return [typeof value === 'string' && STATE.test(value) ? value : undefined];
}

function withValues(bare: string, values: Values): string[] {
  if (values.includes(undefined)) return [bare];
  return (values.length === 0 ? [PLAIN] : [...new Set(values)]).map((value) => `${bare}=${value}`);
}

/** Returns the operations for one key of a JSON object. */
export function fieldOperations(key: string, value: unknown): string[] {
  const bare = operation('field', key || ' ');
  if (!VALUED.has(bare)) return [bare];
  return withValues(bare, TEXT_FIELDS.includes(key) ? quickActions(value) : states(value));
}

function argumentValues(name: string, value: unknown): Values {
  if (name === 'baseRefName') return value === null ? [] : ['base'];
  return TEXT_FIELDS.includes(name) ? quickActions(value) : states(value);
}

/** Returns the operations for one field at the root of a mutation. */
export function mutationOperations(name: string, find: FindArguments): string[] {
  const bare = operation('mutation', name);
  const values = VALUED.get(bare)?.flatMap((key) => find(key).flatMap((each) => argumentValues(key, each)));
  return values === undefined ? [bare] : withValues(bare, values);
}
