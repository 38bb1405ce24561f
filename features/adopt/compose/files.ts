/**
 * Edits a user's Compose files for two commands: `weir adopt` adds `driver: weir` to networks, and `weir policy
 * suggest` adds labels with rules to services. Both must be able to take their edits back later, without losing
 * anything that the user has written. There are two kinds of files:
 * - weir's "own" file is an override file, such as compose.override.yaml, that weir has created and may replace as a
 *   whole. Its first line has a digest of the rest. Once the user edits it, the digest differs and the file is the
 *   user's.
 * - In a user's file, each line that weir adds ends with a comment, the "mark", as in `driver: weir # weir adopt`. Only
 *   marked lines are removed again (marked-lines.ts).
 */
import { createHash, randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { CommandError } from '../../../base/command/index.ts';
import { isObject } from '../../../base/core/index.ts';
import {
  addItem,
  hasMark,
  labelIn,
  NotEditable,
  parseContent,
  replaceText,
  setValue,
  valueAt,
  withoutMarked,
} from './marked-lines.ts';

const DRIVER_MARK = 'weir adopt';
const RULE_MARK = 'weir policy suggest';
/** Matches the first line of weir's own file. Release 0.3.0 wrote the form with "policy suggest". */
const HEADER =
  /^# Written by weir(?: policy suggest)?, which replaces this file unless you change it\. (\w+)\n/;
/** The default names of a Compose file, in the order in which Compose looks for them. */
export const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];

/** Returns `compose.override.yaml` for `compose.yaml`. */
export const usualOverride = (file: string): string =>
  file.replace(/(\.ya?ml)?$/, (end) => `.override${end || '.yaml'}`);

/** Returns the override file that Compose reads automatically together with a default file, if there is one. */
export function overrideBeside(file: string): string | undefined {
  const names = ['compose.yml', 'compose.yaml', 'docker-compose.yml', 'docker-compose.yaml'].map(
    usualOverride,
  );
  return names.map((name) => join(dirname(file), name)).find((path) => fs.existsSync(path));
}

const digest = (body: string): string => createHash('sha256').update(body).digest('hex').slice(0, 16);
const withHeader = (body: string): string =>
  `# Written by weir, which replaces this file unless you change it. ${digest(body)}\n${body}`;

/** Returns whether weir has written this text, and it has not been changed since. */
export function isOwnFile(text: string | undefined): boolean {
  const [header, sum] = HEADER.exec(text ?? '') ?? [];
  return header !== undefined && sum === digest(text!.slice(header.length));
}

/** Whether weir has created this file, which the user may have edited since. */
export function isCreatedByWeir(text: string | undefined): boolean {
  return (text ?? '').split('\n').some((line) => HEADER.test(`${line.trim()}\n`));
}

/** Whether weir has put drivers or rules into this file before, so that further rules belong there too. */
export function isSuggestedInto(text: string | undefined): boolean {
  const isMarked = (line: string): boolean => hasMark(line, DRIVER_MARK) || hasMark(line, RULE_MARK);
  return isCreatedByWeir(text) || (text ?? '').split('\n').some(isMarked);
}

/** Returns the `version` line for an override. Compose 1 refuses one whose version differs from that of the first file. */
const versionLine = (version: string | undefined): string =>
  version === undefined ? '' : `version: '${version.replaceAll("'", "''")}'\n`;

/**
 * Returns a copy without the keys that `isChanged` accepts, and without empty values. Callers compare two such copies
 * to check that an edit has changed nothing else. A list item `KEY=VALUE` counts as the key KEY.
 */
function withoutKeys(content: unknown, isChanged: (path: string[]) => boolean, path: string[] = []): unknown {
  if (Array.isArray(content)) {
    const items = content.filter((item) => !isChanged([...path, String(item).split('=')[0]!]));
    return items.length === 0 ? undefined : items;
  }
  if (!isObject(content)) return /^(|~|null)$/i.test(String(content ?? '')) ? undefined : content;
  const entries = Object.entries(content)
    .map(([key, value]) => [
      key,
      isChanged([...path, key]) ? undefined : withoutKeys(value, isChanged, [...path, key]),
    ])
    .filter(([, value]) => value !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** Returns the content without the drivers of its networks. */
export function withoutDrivers(content: unknown): unknown {
  return withoutKeys(content, (path) => path.length === 3 && path[0] === 'networks' && path[2] === 'driver');
}

const driverIn = (content: unknown, key: string): unknown => valueAt(content, ['networks', key, 'driver']);

/** Returns the keys of the networks to which weir has given its driver in this text. Throws NotEditable. */
export function adoptedKeys(text: string | undefined): string[] {
  const [now, before] = [text ?? '', withoutMarked(text ?? '', DRIVER_MARK)].map(parseContent);
  const networks = valueAt(now, ['networks']);
  return Object.keys(isObject(networks) ? networks : {}).filter(
    (key) => driverIn(now, key) !== driverIn(before, key),
  );
}

/**
 * Returns a file's text with weir's driver set for exactly the networks with these keys. An undefined `text` or result
 * means that the file does not exist. Throws NotEditable.
 */
export function withDrivers(
  text: string | undefined,
  keys: readonly string[],
  version?: string,
): string | undefined {
  const isOwn = text === undefined || isOwnFile(text);
  const before = isOwn ? (text?.replace(HEADER, '') ?? versionLine(version)) : text;
  let after = withoutMarked(before, DRIVER_MARK);
  // A new line goes to the top of its mapping, so the keys are added in reverse order.
  for (const key of keys.toSorted().toReversed())
    if (driverIn(parseContent(after), key) !== 'weir')
      after = setValue(after, ['networks', key, 'driver'], 'weir', DRIVER_MARK);
  const [old, edited] = [parseContent(before), parseContent(after)];
  if (!isDeepStrictEqual(withoutDrivers(old), withoutDrivers(edited)))
    throw new NotEditable('more than the drivers of its networks would change');
  // weir's own file is removed when nothing but its `version` is left.
  if (!isOwn) return after;
  return /^(version: .*\n)?$/.test(after) ? undefined : withHeader(after);
}

/** Returns weir's own file with these YAML lines below `services:`. The drivers in `text` stay. */
export function withOwnRules(
  text: string | undefined,
  services: readonly string[],
  version?: string,
): string {
  const body = withHeader(`${versionLine(version)}services:\n${services.join('\n')}\n`);
  return withDrivers(body, adoptedKeys(text))!;
}

/** Returns a file without the rules that weir has suggested, which may be for a service that is gone. */
export function withoutRules(text: string): string {
  return isOwnFile(text) ? '' : withoutMarked(text, RULE_MARK);
}

const quoted = (text: string): string => (/['\n]/.test(text) ? JSON.stringify(text) : `'${text}'`);

/** Returns a user's file with these labels for each service, in place of those that weir has added before. Throws NotEditable. */
export function withRuleLabels(text: string, services: ReadonlyMap<string, Record<string, string>>): string {
  let after = withoutMarked(text, RULE_MARK);
  const before = parseContent(after);
  const wanted = [...services].flatMap(([service, labels]) =>
    Object.entries(labels).map(([key, value]) => ({ service, key, value })),
  );
  for (const { service, key, value } of wanted.toReversed()) {
    if (labelIn(before, service, key) !== undefined) throw new NotEditable(`${service} has your own ${key}`);
    const path = ['services', service, 'labels'];
    after = Array.isArray(valueAt(before, path))
      ? addItem(after, path, quoted(`${key}=${value}`), RULE_MARK)
      : setValue(after, [...path, key], quoted(value), RULE_MARK);
  }
  const isWanted = ([section, service, labels, key]: string[]): boolean =>
    section === 'services' &&
    labels === 'labels' &&
    wanted.some((each) => each.service === service && each.key === key);
  const [old, edited] = [parseContent(withoutMarked(text, RULE_MARK)), parseContent(after)];
  const isExact = wanted.every(({ service, key, value }) => labelIn(edited, service, key) === value);
  if (!isExact || !isDeepStrictEqual(withoutKeys(old, isWanted), withoutKeys(edited, isWanted)))
    throw new NotEditable('its services share their labels through an anchor');
  return after;
}

/** Returns a file with another value for a label that it has. All other bytes stay. Throws NotEditable. */
export function withLabelValue(text: string, service: string, key: string, value: string): string {
  const [path, old] = [['services', service, 'labels'], parseContent(text)];
  const labels = valueAt(old, path);
  const after = Array.isArray(labels)
    ? replaceText(
        text,
        { path, at: labels.findIndex((each) => String(each).split('=')[0] === key) },
        `${key}=${value}`,
        quoted,
      )
    : replaceText(text, { path: [...path, key] }, value, quoted);
  const edited = parseContent(after);
  const isWanted = (each: string[]): boolean => isDeepStrictEqual(each, [...path, key]);
  if (
    labelIn(edited, service, key) !== value ||
    !isDeepStrictEqual(withoutKeys(old, isWanted), withoutKeys(edited, isWanted))
  )
    throw new NotEditable(`more than ${key} of ${service} would change, as through an anchor`);
  return after;
}

/**
 * Reads a file; undefined if it does not exist. Throws CommandError, also for invalid UTF-8, which a rewrite would
 * corrupt.
 */
export function readText(path: string): string | undefined {
  try {
    if (!fs.statSync(path).isFile()) throw new Error('it is not a file');
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(fs.readFileSync(path));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return undefined;
    throw new CommandError(
      `cannot read ${path}: ${error instanceof TypeError ? 'it is not in UTF-8' : (code ?? message)}`,
    );
  }
}

/** Throws CommandError unless `writeText` can be expected to work. */
export function requireWritable(path: string): void {
  try {
    const target = fs.existsSync(path) ? fs.realpathSync(path) : undefined;
    for (const each of target === undefined ? [dirname(path)] : [target, dirname(target)])
      fs.accessSync(each, fs.constants.W_OK);
  } catch (error) {
    throw new CommandError(`cannot write ${path}: ${(error as NodeJS.ErrnoException).code}`);
  }
}

function syncFolder(path: string): void {
  const folder = fs.openSync(dirname(path), 'r');
  fs.fsyncSync(folder);
  fs.closeSync(folder);
}

/**
 * Replaces a file atomically and durably, or removes it if `text` is undefined. The file keeps its owner and mode, and
 * a symbolic link to it stays. A new file belongs to the owner of its folder, who usually runs Compose. Throws
 * CommandError.
 */
export function writeText(path: string, text: string | undefined): void {
  const exists = fs.existsSync(path);
  const target = exists ? fs.realpathSync(path) : path;
  const draft = join(dirname(target), `.${basename(target)}.${randomBytes(4).toString('hex')}`);
  try {
    if (text === undefined) fs.rmSync(path, { force: true });
    else {
      const { uid, gid, mode } = fs.statSync(exists ? target : dirname(target));
      const file = fs.openSync(draft, 'wx', 0o600);
      fs.writeFileSync(file, text);
      if (process.getuid?.() === 0) fs.fchownSync(file, uid, gid);
      fs.fchmodSync(file, exists ? mode : 0o644);
      fs.fsyncSync(file);
      fs.closeSync(file);
      fs.renameSync(draft, target);
    }
    syncFolder(target);
  } catch (cause) {
    fs.rmSync(draft, { force: true });
    throw new CommandError(`cannot write ${path}: ${(cause as NodeJS.ErrnoException).code}`, { cause });
  }
}
