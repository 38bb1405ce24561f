/**
 * Users restrict a container with Docker labels such as `weir.egress`. Docker accepts any key, so a typo such as
 * `weir.egres` would silently leave the container unrestricted. This file detects such keys, so that weir can refuse to
 * start the container, or warn. It must not mistake the labels of other tools for typos.
 *
 * weir-labels.ts lists weir's labels, and is called the registry here. Its field `typos` selects, for each label, which
 * of the tests in `IS_MEANT` applies.
 */
import { editDistance } from './edit-distance.ts';
import { remembering } from './remembering.ts';
import { CONTAINER_LABELS, type Typos, type WeirLabel } from './weir-labels.ts';

const PREFIX = 'weir.';
const MAX_KEY = 300;
const REMEMBERED_KEYS = 1_024;

/** A label whose key is not in the registry. */
interface Unknown {
  /** The label's key in lower case. */
  key: string;
  /** Returns whether the label's value looks like that of `weir.ingress` or `weir.egress`. */
  hasRule: () => boolean;
}

/** For each value of `typos`: whether an unknown label is refused as a misspelling of `weir.NAME`. */
const IS_MEANT: Record<Typos, (label: Unknown, name: string) => boolean> = {
  warn: () => false,
  // matches weir.inpsect, weir-inspection and weir.no_inspect
  similar: ({ key }, name) => keyStem(key).startsWith('weir') && stemDistance(key, name) <= 2,
  // matches weir.egres and weir_egress; com.example.weir.egress only if its value is a rule
  rule: ({ key, hasRule }, name) => {
    const words = splitWords(key.replace('wier', 'weir'));
    const edits = editDistance(words.join(''), `weir${name}`);
    if (edits === 0 || isTypo(key, name, Math.floor((key.length - PREFIX.length) / 3))) return true;
    return (edits === 1 || (words.includes('weir') && words.includes(name))) && hasRule();
  },
  // matches weir.secerts, weir_secret and weir.secrets.a
  prefixed: ({ key }, name) => {
    const text = key.replace(/^wier/, 'weir');
    return isTypo(text, name) || new RegExp(`^weir[-_.:/ ]?${name}?($|[^a-z\\d])`).test(text);
  },
};

/**
 * Returns whether a lower-case key could be refused with some value. It is cached, because most containers have the
 * same keys, such as those of Compose.
 */
const mayBeMeant = remembering(
  (key: string) => labelsMeantBy({ key, hasRule: () => true }).length > 0,
  REMEMBERED_KEYS,
);

function labelsMeantBy(label: Unknown): WeirLabel[] {
  return CONTAINER_LABELS.filter((row) => IS_MEANT[row.typos ?? 'warn'](label, bareName(row)));
}

/**
 * Returns the weir labels of which `writtenKey` is a misspelling, the most similar first. If there are any, the
 * container is refused. `isRule` returns whether a text looks like the value of `weir.ingress` or `weir.egress`.
 */
export function meantLabels(
  writtenKey: string,
  value: string,
  isRule: (text: string) => boolean,
): WeirLabel[] {
  if (isKnown(writtenKey) || writtenKey.length > MAX_KEY) return [];
  const key = writtenKey.toLowerCase();
  if (!mayBeMeant(key)) return [];
  // with `-l weir.egress:none`, the value is a part of the key
  const hasRule = (): boolean => isRule(value === '' ? writtenKey.replace(/^[^:\s]*[:\s]/, '') : value);
  return labelsMeantBy({ key, hasRule }).toSorted(
    (a, b) => stemDistance(key, bareName(a)) - stemDistance(key, bareName(b)),
  );
}

/** Whether a key looks like one of weir's, but has no meaning. That deserves a warning. */
export function isUnknownLabel(key: string): boolean {
  const [, name] = /^weir[-_:/]?(.*)$/i.exec(key.toLowerCase()) ?? [];
  const looksLikeWeirLabel =
    /^weir(\.|.*(in|e)gress)/i.test(key) || CONTAINER_LABELS.some((row) => bareName(row) === name);
  return looksLikeWeirLabel && !isKnown(key);
}

function isKnown(key: string): boolean {
  return CONTAINER_LABELS.some((row) => row.key === key);
}

/** Returns the key of a label without `weir.`, such as "egress". */
function bareName({ key }: WeirLabel): string {
  return key.slice(PREFIX.length);
}

function splitWords(text: string): string[] {
  return text.match(/[a-z\d]+/g) ?? [];
}

/** Whether a key is `weir.` and a name with up to two wrong letters, or `edits` if that is more. */
function isTypo(key: string, name: string, edits = 0): boolean {
  return key.startsWith(PREFIX) && editDistance(key, PREFIX + name) <= Math.max(2, edits);
}

/** Returns the letters of a key, without a value after a colon and without words that users tend to add. */
function keyStem(key: string): string {
  return splitWords(key.replace(/(?<=.{6})[:\s].*/, ''))
    .join('')
    .replace(/^wier/, 'weir')
    .replace(/(ion|all)$/, '')
    .replace(/^weirpolicy/, 'weir');
}

function stemDistance(key: string, name: string): number {
  return editDistance(keyStem(key), `weir${splitWords(name).join('')}`);
}
