/**
 * Validates the input of `weir secret set`, and merges it with the stored secret of that name, if there is one. It also
 * finds the inputs that are valid but probably a mistake, for the command's warnings. It stores nothing.
 *
 * A secret has either a value, such as an API key that weir's proxy adds to containers' requests, or certificates for
 * TLS. A value's destinations (`names`) and header come from options, or from a recipe such as `@github` (recipe.ts).
 */
import type { api } from '../../base/core/index.ts';
import { IN_QUERY, secretNames, secretTarget } from '../../policy/index.ts';
import { parseNames, parseScheme } from './binding.ts';
import { parseCertificates, parseKeyPair } from './pem.ts';
import { BUILT_IN_RECIPES, readRecipe } from './recipe.ts';
import { parseRenewal } from './renewal-spec.ts';
import { invalidSecret, PLACEHOLDER, type Secret } from './secret.ts';

/**
 * With the client's other headers, a value must fit into the 16 KiB that the proxy and most servers accept.
 * @limit secrets | characters of a secret's value | `weir secret set` fails (SECRET_INVALID).
 */
const MAX_VALUE = 8192;
/** Spaces, and invisible characters that editors and web pages add. */
const BLANK = /[\s\u200b-\u200d\u2060]/;

type Content = Omit<Secret, 'name'>;

/**
 * Returns the secret after a change. What `spec` does not contain stays as in `present`, except for `--from-command`: a
 * value that is set without it ends the renewal. Throws UserError SECRET_INVALID.
 */
export function changedSecret(
  name: string,
  spec: api.SecretSpec,
  present: Secret | undefined,
  recipeFolders: readonly string[] = [BUILT_IN_RECIPES],
): Secret {
  const isTls = [spec.certificate, spec.key, spec.authority].some((text) => text !== undefined);
  if (
    isTls &&
    [spec.value, spec.names, spec.header, spec.basic, spec.query, spec.command, spec.everySeconds].some(
      (field) => field !== undefined,
    )
  )
    throw invalidSecret(
      'a secret with --cert, --key or --ca has no value, --for, --header or --from-command',
      'set two secrets',
    );
  if (present !== undefined && isTls !== (present.value === undefined))
    throw invalidSecret(
      `secret ${name} contains ${isTls ? 'a value, not certificates' : 'certificates, not a value'}`,
      'choose another name, or delete it first',
    );
  const { renewal: _, ...kept }: Content = present ?? {};
  const secret = {
    ...(isTls
      ? { ...kept, ...tlsContent(spec) }
      : { ...destinationsAfter(kept, spec, recipeFolders), ...valueContent(spec) }),
    name,
  };
  if (secret.header !== undefined && secret.names === undefined)
    throw invalidSecret(
      '--header, --basic and --query need --for',
      'add the names that may get it, as in --for api.example.com',
    );
  return secret;
}

function tlsContent({ certificate, key, authority }: api.SecretSpec): Content {
  if ((certificate === undefined) !== (key === undefined))
    throw invalidSecret('--cert and --key belong together', 'give both; they can be the same file');
  return {
    ...(certificate !== undefined && parseKeyPair(certificate, key ?? '')),
    ...(authority !== undefined && { authority: parseCertificates(authority, '--ca').join('') }),
  };
}

function valueContent(spec: api.SecretSpec): Content {
  const renewal = parseRenewal(spec);
  return { ...(renewal && { renewal }), value: parseValue(spec.value ?? '') };
}

/** Returns the secret with its destinations and headers after a change. A recipe is replaced only as a whole. */
function destinationsAfter(
  present: Content,
  spec: api.SecretSpec,
  recipeFolders: readonly string[],
): Content {
  const header = parseScheme(spec);
  const [recipe, ...values] = recipeCall(spec.names ?? [], header !== undefined);
  if (recipe !== undefined) return readRecipe(recipe.slice(1), recipeFolders, values);
  const changed = { ...(spec.names && { names: parseNames(spec.names) }), ...(header && { header }) };
  // Only a secret from a recipe has `bindings`.
  if (present.bindings === undefined || Object.keys(changed).length === 0) return { ...present, ...changed };
  if (changed.names && changed.header) return changed;
  throw invalidSecret(
    'the secret has the names and headers of a recipe',
    'give both --for and --header, or another recipe',
  );
}

/** Returns the `@NAME` of a recipe and its arguments, or an empty list if `--for` has DNS names. */
function recipeCall(names: readonly string[], hasHeader: boolean): string[] {
  const words = names.flatMap((text) => text.toLowerCase().split(/[\s,]+/)).filter(Boolean);
  const last = words.findLastIndex((word) => word.startsWith('@'));
  if (last < 0) return [];
  if (last === 0 && !hasHeader) return words;
  throw invalidSecret(
    'a recipe has its own names and headers',
    'write --for @NAME alone, or set another secret',
  );
}

/**
 * Returns a value without the blanks around it. Throws UserError SECRET_INVALID unless it is one line of printable
 * ASCII.
 */
export function parseValue(text: string): string {
  const value = trimmed(text);
  if (value === '') throw invalidSecret('the value is empty', 'pass it on standard input, or with --file');
  if (value.includes('-----BEGIN '))
    throw invalidSecret('the value is a PEM file', 'use --cert and --key, or --ca');
  if (/[\r\n]/.test(value))
    throw invalidSecret(
      'the value has several lines',
      'a header has one: pass only the key, or use base64 -w 0',
    );
  if (value.length > MAX_VALUE)
    throw invalidSecret(
      `the value has more than ${MAX_VALUE} characters`,
      'check that this is the right file',
    );
  const at = value.search(/[^ -~]/);
  if (at >= 0)
    throw invalidSecret(`character ${at + 1} of the value is not printable ASCII`, 'copy the value again');
  return value;
}

function trimmed(text: string): string {
  let [start, end] = [0, text.length];
  while (BLANK.test(text.charAt(start))) start++;
  while (end > start && BLANK.test(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}

/** Returns a line for each thing about a secret that is valid, but probably not meant. */
export function doubtsAbout({ value = '', header, names = [] }: Secret): string[] {
  const prefix = header?.template.split(PLACEHOLDER)[0]?.toLowerCase() ?? '';
  const checks = [
    [/^(["']).*\1$/.test(value), 'the value is in quotes, which are sent with it'],
    [
      header?.name.startsWith(IN_QUERY) === true,
      'a server can repeat a URL in the body of its answer, and with it the value; prefer a header',
    ],
    [
      /^(export )?[A-Z]+(_[A-Z\d]+)+ ?= ?[^=]/.test(value),
      'the value looks like NAME=VALUE, and all of it is sent',
    ],
    [
      prefix.endsWith(' ') && value.toLowerCase().startsWith(prefix),
      'the value starts with the same word as the text of --header, so that word is sent twice',
    ],
  ] as const;
  return [
    ...checks.filter(([applies]) => applies).map(([, text]) => text),
    ...names
      .filter((text) => /^[\w/.-]*\/(v\d+\w*|api)?$/.test(secretTarget(text).path ?? ''))
      .map(
        (text) =>
          `only the path ${text} itself gets the value; write ${text.replace(/\/?$/, '/')}.* for those below it`,
      ),
    ...secretNames(names)
      .filter((name) => name.includes('*'))
      .map(
        (pattern) =>
          `anyone who can run a site that matches ${pattern} can get the value from a container's request`,
      ),
  ];
}
