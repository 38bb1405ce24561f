/**
 * Reads recipes. A recipe is a YAML file that says to which servers, and in which header, the API key of a known
 * service is sent. With it, a user writes `weir secret set gh --for @github` instead of listing each server and header.
 * The built-in ones are in recipes/. For example:
 *
 *     takes: [region]
 *     variables: [ACME_KEY]
 *     send:
 *       - for: '<region>.acme.example'
 *         header: 'Authorization: Bearer {}'
 *
 * `takes` lists the recipe's parameters. `--for '@acme eu'` passes one argument for each, and here `eu` replaces each
 * `<region>`. `weir run` sets the `variables` in the container's environment, to a placeholder unless they have a
 * value.
 *
 * A secret gets a copy of its recipe when it is set, so a later change of the file cannot send the key elsewhere.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describeError, installedPath, isObject, UserError, yaml } from '../../base/core/index.ts';
import { fieldKey, secretTarget } from '../../policy/index.ts';
import { parseNames, parseScheme } from './binding.ts';
import { invalidSecret, type Secret } from './secret.ts';

/** The fields that a recipe gives a secret. `names` has all its destinations, each as NAME[:PORT][/PATH]. */
export type Recipe = Required<Pick<Secret, 'names' | 'header' | 'bindings' | 'variables'>>;
/** One element of a recipe's `send`: a header, and the destinations that get it. */
type Binding = Recipe['bindings'][number];
/** Puts the arguments into a text. */
type Fill = (text: string) => string;

export const BUILT_IN_RECIPES = installedPath('features/secrets/recipes');
const FILE = /^([a-z\d][\w-]*)\.ya?ml$/;
/**
 * @limit secrets | size of the YAML file of a [recipe](secrets.md#recipes) | `weir secret set --for @NAME` fails
 * (SECRET_INVALID).
 */
const MAX_BYTES = 16 * 1024;
/** An argument must be one label of a DNS name, so that it can neither lead to another domain nor be a pattern. */
const ARGUMENT = /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/;

/** Reads a recipe from the first folder that has it. `values` are its arguments. Throws UserError SECRET_INVALID. */
export function readRecipe(name: string, folders: readonly string[], values: readonly string[] = []): Recipe {
  const path = recipePath(name, folders);
  const content = inFile(path, () => fields(readYaml(path), 'the file', ['send', 'variables', 'takes']));
  const parameters = inFile(path, () => parseParameters(content['takes'] ?? []));
  checkArguments(name, parameters, values);
  const fill = (text: string): string =>
    parameters.reduce((filled, each, at) => filled.replaceAll(`<${each}>`, values[at] ?? ''), text);
  return inFile(path, () => parseRecipe(content, fill));
}

function recipePath(name: string, folders: readonly string[]): string {
  // The folders are reversed, so that a file of the first one overwrites the others in the map.
  const files = new Map(folders.toReversed().flatMap(recipeFiles));
  const path = files.get(name);
  if (path === undefined) {
    const known = [...files.keys()].toSorted().map((each) => `@${each}`);
    throw invalidSecret(
      '--for names an unknown recipe',
      `write one of ${known.join(', ')}, or add yours to ${folders[0]}`,
    );
  }
  return path;
}

function readYaml(path: string): unknown {
  if (statSync(path).size > MAX_BYTES) throw new Error(`it is larger than ${MAX_BYTES / 1024} KiB`);
  const bytes = readFileSync(path);
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)];
  // The failsafe schema reads every scalar as text.
  return yaml().parse(new TextDecoder(encoding).decode(bytes), { schema: 'failsafe' });
}

/** Returns the result of `read`, and turns its error into one line that names the file. */
function inFile<T>(path: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    const [message = ''] = (error instanceof Error ? error.message : describeError(error)).split(/:?\n/);
    const hint = error instanceof UserError ? error.hint : undefined;
    throw invalidSecret(`${path}: ${message}`, hint ?? `see ${BUILT_IN_RECIPES}/github.yaml`);
  }
}

function recipeFiles(folder: string): [name: string, path: string][] {
  const entries =
    statSync(folder, { throwIfNoEntry: false })?.isDirectory() === true ? readdirSync(folder) : [];
  return entries
    .filter((entry) => FILE.test(entry))
    .map((entry) => [entry.replace(FILE, '$1'), join(folder, entry)]);
}

function parseParameters(takes: unknown): string[] {
  const parameters = textList(takes, 'takes');
  if (parameters.every((each) => /^[a-z][a-z-]*$/.test(each))) return parameters;
  throw new Error('takes must be a list of words, such as [region]');
}

/** Throws unless the arguments fit the recipe. The message quotes no argument, because a user may have put the key there. */
function checkArguments(name: string, parameters: readonly string[], values: readonly string[]): void {
  const usage = `write --for '${[`@${name}`, ...parameters.map((each) => each.toUpperCase())].join(' ')}'`;
  if (parameters.length === 0 && values.length > 0)
    throw invalidSecret('a recipe has its own names and headers', `${usage} alone, or set another secret`);
  if (parameters.length !== values.length)
    throw invalidSecret(`the recipe @${name} takes its ${parameters.join(' and its ')}`, usage);
  const wrong = parameters.find((_, at) => !ARGUMENT.test(values[at] ?? ''));
  if (wrong !== undefined)
    throw invalidSecret(`the ${wrong} of @${name} can have only letters, digits and hyphens`, usage);
}

function parseRecipe({ send, variables = [] }: Record<string, unknown>, fill: Fill): Recipe {
  const bindings = (Array.isArray(send) ? send : []).map((item, at) => parseBinding(item, at, fill));
  const [first] = bindings;
  if (first === undefined) throw new Error('send must be a list with at least one entry');
  bindings.forEach((binding, at) => requireNoOverlap(binding, bindings.slice(0, at)));
  const environment = textList(variables, 'variables').map(fill);
  if (!environment.every((name) => /^\w{1,200}(=[ -~]{0,1000})?$/.test(name)))
    throw new Error('variables must be a list of NAME or NAME=VALUE');
  return {
    names: parseNames(bindings.flatMap((each) => each.names)),
    // `bindings` has every header. This field serves code that needs only one, such as `weir secret list`.
    header: first.header,
    bindings,
    variables: environment,
  };
}

function parseBinding(item: unknown, at: number, fill: Fill): Binding {
  const where = `entry ${at + 1} of send`;
  const { for: destinations, ...scheme } = fields(item, where, ['for', 'header', 'basic', 'query']);
  const wrong = Object.keys(scheme).find((key) => typeof scheme[key] !== 'string');
  if (wrong !== undefined) throw new Error(`${wrong} in ${where} must be one text, in quotes`);
  // `scheme` is how the key is sent: by `header`, `basic` or `query`. All three are represented as a `Header`.
  const header = parseScheme(scheme);
  if (header === undefined) throw new Error(`${where} needs header, basic or query`);
  return { names: parseNames(textList(destinations, `for in ${where}`).map(fill)), header };
}

/**
 * Throws if a binding sets the same header for the same server and port as an earlier one, unless both are limited to
 * paths. A binding without a path matches every request, and would hide the other one. `fieldKey` makes the comparison
 * of header names ignore case.
 */
function requireNoOverlap({ names, header }: Binding, earlier: readonly Binding[]): void {
  const withSameHeader = earlier
    .filter((each) => fieldKey(each.header.name) === fieldKey(header.name))
    .flatMap((each) => each.names);
  for (const own of names.map(secretTarget))
    for (const other of withSameHeader.map(secretTarget))
      if (
        own.name === other.name &&
        own.port === other.port &&
        (own.path === undefined || other.path === undefined)
      )
        throw new Error(`two entries set ${header.name} for ${own.name}, so each needs a path`);
}

/** Returns a YAML mapping. Throws if it is something else, or has a key outside `known`. `where` names it in errors. */
function fields(value: unknown, where: string, known: readonly string[]): Record<string, unknown> {
  if (!isObject(value)) throw new Error(`${where} must have the keys ${known.join(', ')}`);
  const unknown = Object.keys(value).find((key) => !known.includes(key));
  if (unknown === undefined) return value;
  throw new Error(
    `${where} has the key ${JSON.stringify(unknown.slice(0, 40))}, but can have only ${known.join(', ')}`,
  );
}

/** Returns a YAML value that is one string or a list of strings as a list. `where` names it in errors. */
function textList(value: unknown, where: string): string[] {
  const list: unknown[] = Array.isArray(value) ? value : [value];
  if (list.every((each) => typeof each === 'string')) return list;
  throw new Error(`${where} must be a text or a list of texts`);
}
