/**
 * Recipes: files that say where the key of a service goes, for `--for @NAME`. A secret gets a copy when it is set, so no
 * later change of a file sends a key elsewhere.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describeError, installedPath, isObject, UserError, yaml } from '../../base/core/index.ts';
import { fieldKey, secretTarget } from '../../policy/index.ts';
import { parseNames, parseScheme } from './binding.ts';
import { invalidSecret, type Secret } from './secret.ts';

export type Recipe = Required<Pick<Secret, 'names' | 'header' | 'bindings' | 'variables'>>;
type Binding = Recipe['bindings'][number];

export const BUILT_IN_RECIPES = installedPath('features/secrets/recipes');
const FILE = /^([a-z\d][\w-]*)\.ya?ml$/;
/** @limit secrets | size of a recipe | `weir secret set` fails. */
const MAX_BYTES = 16 * 1024;

/** Reads a recipe from the first folder that has it. Throws UserError SECRET_INVALID. */
export function readRecipe(name: string, folders: readonly string[]): Recipe {
  const files = new Map(folders.toReversed().flatMap(recipeFiles));
  const path = files.get(name);
  if (path === undefined) {
    const known = [...files.keys()].toSorted().map((each) => `@${each}`);
    throw invalidSecret(
      '--for names an unknown recipe',
      `write one of ${known.join(', ')}, or add yours to ${folders[0]}`,
    );
  }
  try {
    if (statSync(path).size > MAX_BYTES) throw new Error(`it is larger than ${MAX_BYTES / 1024} KiB`);
    const bytes = readFileSync(path);
    const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)];
    return parseRecipe(yaml().parse(new TextDecoder(encoding).decode(bytes), { schema: 'failsafe' }));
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

function parseRecipe(content: unknown): Recipe {
  const { send, variables = [] } = fields(content, 'the file', ['send', 'variables']);
  const bindings = (Array.isArray(send) ? send : []).map(parseBinding);
  const [first] = bindings;
  if (first === undefined) throw new Error('send must be a list with at least one item');
  bindings.forEach((binding, at) => requireApart(binding, bindings.slice(0, at)));
  const names = texts(variables, 'variables');
  if (!names.every((name) => /^\w{1,200}(=[ -~]{0,1000})?$/.test(name)))
    throw new Error('variables must be a list of NAME or NAME=VALUE');
  return {
    names: parseNames(bindings.flatMap((each) => each.names)),
    header: first.header,
    bindings,
    variables: names,
  };
}

function parseBinding(item: unknown, at: number): Binding {
  const where = `item ${at + 1} of send`;
  const { for: places, ...scheme } = fields(item, where, ['for', 'header', 'basic', 'query']);
  const wrong = Object.keys(scheme).find((key) => typeof scheme[key] !== 'string');
  if (wrong !== undefined) throw new Error(`${wrong} in ${where} must be one text, in quotes`);
  const header = parseScheme(scheme);
  if (header === undefined) throw new Error(`${where} needs header, basic or query`);
  return { names: parseNames(texts(places, `for in ${where}`)), header };
}

/** A header for a whole site would hide the same header for some of its paths. */
function requireApart({ names, header }: Binding, earlier: readonly Binding[]): void {
  const rivals = earlier
    .filter((each) => fieldKey(each.header.name) === fieldKey(header.name))
    .flatMap((each) => each.names);
  for (const own of names.map(secretTarget))
    for (const other of rivals.map(secretTarget))
      if (
        own.name === other.name &&
        own.port === other.port &&
        (own.path === undefined || other.path === undefined)
      )
        throw new Error(`two items set ${header.name} for ${own.name}, so each needs a path`);
}

function fields(value: unknown, where: string, known: readonly string[]): Record<string, unknown> {
  if (!isObject(value)) throw new Error(`${where} must have the keys ${known.join(', ')}`);
  const unknown = Object.keys(value).find((key) => !known.includes(key));
  if (unknown === undefined) return value;
  throw new Error(
    `${where} has the key ${JSON.stringify(unknown.slice(0, 40))}, but can have only ${known.join(', ')}`,
  );
}

function texts(value: unknown, where: string): string[] {
  const list: unknown[] = Array.isArray(value) ? value : [value];
  if (list.every((each) => typeof each === 'string')) return list;
  throw new Error(`${where} must be a text or a list of texts`);
}
