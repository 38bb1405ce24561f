/**
 * Fills in the arguments of a preset, so that one preset can allow, for example, pushes to just the repository that the
 * user names. The label `weir.egress` uses a preset as `@NAME ARGUMENT…`. The preset's file declares its parameters in
 * a `takes` entry, and uses them in the others:
 *
 *     takes <repository> <branches>
 *     github.com:443 POST /<repository>/git-receive-pack push <branches>
 *
 * An argument is never a pattern of the rule: only `*` and `|` have a meaning in it. In a path, `<name:encoded>` has `%2F`
 * for each slash.
 */
import { invalidItem } from './invalid-item.ts';

const TAKES = /^takes((?:\s+<[a-z][a-z-]*>)+)$/;
const PARAMETER = /<([a-z][a-z-]*)(:encoded)?>/g;
const ARGUMENT = /^[\w*][\w./*|+@-]{0,199}$/;
/**
 * The parameters whose arguments lose a `.git` suffix. Users copy them from a remote's URL, but it is not part of the
 * name.
 */
const REPOSITORIES = new Set(['repository', 'project']);
const GIT_SUFFIX = /\.git(?=\||$)/g;
/** The value of every argument while a file is checked. It is valid in a name, a path and an operation. */
const SAMPLE = 'sample';

/** Returns the parameters that the entries of a preset declare, each in its brackets. */
export function parametersIn(items: readonly string[]): string[] {
  return items.flatMap((item) => TAKES.exec(item)?.[1]?.trim().split(/\s+/) ?? []);
}

/** Converts an argument to a pattern for a path: `acme/*` becomes `acme/[^/]*`, and `a|b` becomes `(a|b)`. */
function inPath(argument: string, isEncoded: boolean): string {
  const pattern = argument
    .replaceAll(/[.+]/g, String.raw`\$&`)
    .replaceAll('/', isEncoded ? '%2F' : '/')
    .replaceAll(/\*+/g, '[^/]*');
  return pattern.includes('|') ? `(${pattern})` : pattern;
}

/** Substitutes the arguments for the parameters in an entry. Returns nothing for the `takes` entry itself. */
export function withArguments(
  item: string,
  parameters: readonly string[],
  values?: readonly string[],
): string[] {
  if (parameters.length === 0) return [item];
  if (TAKES.test(item)) return [];
  const fill = (word: string): string =>
    word.replaceAll(PARAMETER, (text, name: string, encoded: string | undefined) => {
      const at = parameters.indexOf(`<${name}>`);
      if (at < 0) throw invalidItem(`${text} is not a parameter`, `add <${name}> to the line with "takes"`);
      const value = values?.[at] ?? SAMPLE;
      // Only a path is a regular expression. In a name or a branch, the argument stays as it is.
      if (!/^[/(]/.test(word)) return value;
      return inPath(REPOSITORIES.has(name) ? value.replaceAll(GIT_SUFFIX, '') : value, encoded !== undefined);
    });
  return [item.replaceAll(/\S+/g, fill)];
}

/** Throws UserError POLICY_LABEL_INVALID unless these are the arguments for the preset's parameters. */
export function checkArguments(name: string, parameters: readonly string[], values: readonly string[]): void {
  const usage = [`@${name}`, ...parameters.map((each) => each.slice(1, -1).toUpperCase())].join(' ');
  if (parameters.length === 0 && values.length > 0)
    throw invalidItem('a preset has no port or request', `write @${name} alone`);
  if (parameters.length !== values.length)
    throw invalidItem(
      `preset @${name} takes ${parameters.length} arguments`,
      `write '${usage}' as one entry`,
    );
  const wrong = values.find((value) => !ARGUMENT.test(value) || /\.\.|\/\/|\|[/|]|[/|]$/.test(value));
  if (wrong !== undefined)
    throw invalidItem(
      `${JSON.stringify(wrong.slice(0, 200))} is not an argument of '${usage}'`,
      'write a plain name such as acme/app, with * for any text and | between names',
    );
}
