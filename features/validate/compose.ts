/**
 * Finds weir's labels and network options in a Compose file, and reports each mistake with its line. It reads the file
 * itself, because Compose may not be installed, and its output has no lines. What it cannot check gets a warning.
 */
import { type api, CONTAINER_LABELS, describeError, UserError } from '../../base/core/index.ts';
import { isOwnOption } from '../../network/endpoint/index.ts';
import { type Field, type Presets, readDocuments } from '../../policy/index.ts';
import { checkLabel, checkOption, COMPANIONS } from './labels.ts';
import { interpolate, type Variables } from './variables.ts';

export interface Finding {
  file: string;
  line: number;
  severity: 'error' | 'warning';
  message: string;
}

interface Scope {
  file: string;
  presets: Presets;
  variables: Variables;
}

/** A label or an option. Its value is undefined if it depends on a variable that is not known. */
interface Pair {
  key: string;
  value: string | undefined;
  field: Field;
}

/** The check of one place in the file. `run` throws UserError, or returns warnings. */
interface Check {
  field: Field;
  owner: string;
  isCounted?: boolean;
  run(): string[];
}

const SECTIONS = ['services', 'networks', 'include'];

/** Returns the Compose documents of a file, and whether it has anything to import. Throws UserError POLICY_INVALID. */
export function readCompose({ text, name }: api.PolicySource): { documents: Field[]; hasRules: boolean } {
  // This spares a large policy file a second, slow parse.
  if (!SECTIONS.some((section) => text.includes(section))) return { documents: [], hasRules: true };
  const all = readDocuments(text, name);
  const documents = all.filter((root) => root.names().some((key) => SECTIONS.includes(key)));
  return { documents, hasRules: documents.length < all.length || documents.some(hasExtension) };
}

/** Whether there is an `x-weir-policy`, also a misspelt one. An anchor such as `x-weir-labels` is none. */
function hasExtension(field: Field): boolean {
  return field
    .children()
    .some(
      ([key, value]) =>
        /^x-weir-policy$/i.test(key) || (/^x-weir/i.test(key) && !value.hasAlias()) || hasExtension(value),
    );
}

function member(field: Field | undefined, name: string): Field | undefined {
  return field?.children().find(([key]) => key === name)?.[1];
}

/** Reads a mapping, or a list of `KEY=VALUE`. */
function readPairs(parent: Field | undefined, variables: Variables): Pair[] {
  if (parent === undefined || parent.isReset()) return [];
  return parent
    .children()
    .filter(([, field]) => !field.isReset())
    .map(([name, field]) => {
      const text = field.scalarText() ?? '';
      const [key = '', ...rest] = parent.isList() ? text.split('=') : [name, text];
      return { key, value: interpolate(rest.join('='), variables), field };
    });
}

const unknownValue = (key: string): string[] => [
  `${key} is not checked, because the value of a variable in it is not known`,
];

function warningAt(field: Field | undefined, owner: string, warning: string): Check[] {
  return field === undefined ? [] : [{ field, owner, run: () => [warning] }];
}

function serviceChecks(owner: string, service: Field, { presets, variables }: Scope): Check[] {
  const pairs = readPairs(member(service, 'labels'), variables);
  const labels = Object.fromEntries(pairs.map(({ key, value = '' }) => [key, value]));
  // A service of an override file, or one that extends another, gets further labels from elsewhere.
  const isPartial =
    member(service, 'extends') !== undefined ||
    (member(service, 'image') ?? member(service, 'build')) === undefined;
  const isUnknown = (key: string): boolean => {
    const pair = pairs.find((each) => each.key === key);
    return pair === undefined ? isPartial : pair.value === undefined;
  };
  const checks = pairs.map(({ key, value, field }): Check => {
    const [isOfWeir, companion] = [CONTAINER_LABELS.some((row) => row.key === key), COMPANIONS.get(key)];
    const run = (): string[] => {
      if (field.scalarText() === undefined)
        throw new UserError('POLICY_LABEL_INVALID', 'a label is not a text', {
          hint: 'write KEY: a, b in a mapping, or - KEY=a, b in a list',
        });
      if (isOfWeir && value === undefined) return unknownValue(key);
      if (companion !== undefined && isUnknown(companion))
        return [`${key} is not checked, because its ${companion} is not known here`];
      return checkLabel(key, { ...labels, [key]: value ?? '' }, presets);
    };
    return { field, owner, isCounted: isOfWeir && value !== undefined, run };
  });
  return [
    ...checks,
    ...warningAt(member(service, 'label_file'), owner, 'the labels of label_file are not checked'),
    ...warningAt(
      member(member(service, 'extends'), 'file'),
      owner,
      'extends is not followed: name that file too',
    ),
  ];
}

function networkChecks(owner: string, network: Field, { presets, variables }: Scope): Check[] {
  const ofWeir = (section: string): Pair[] =>
    readPairs(member(network, section), variables).filter(({ key }) => isOwnOption(key));
  return [
    ...ofWeir('driver_opts').map(({ key, value, field }): Check => ({
      field,
      owner,
      isCounted: value !== undefined,
      run: () => (value === undefined ? unknownValue(key) : checkOption(key, value, presets)),
    })),
    ...ofWeir('labels').flatMap(({ key, field }) =>
      warningAt(field, owner, `${key} has no effect as a label of a network: move it to driver_opts`),
    ),
  ];
}

function runCheck({ field, owner, run }: Check, file: string): Finding[] {
  const finding = (severity: Finding['severity'], text: string): Finding => ({
    file,
    line: field.line,
    severity,
    message: `${owner}: ${text}`,
  });
  try {
    return run().map((text) => finding('warning', text));
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    return [finding('error', describeError(error))];
  }
}

/** Returns the number of weir's labels and options in a document, and their mistakes in the order of the lines. */
export function checkCompose(root: Field, scope: Scope): { labels: number; findings: Finding[] } {
  const entries = (section: string): [string, Field][] => member(root, section)?.children() ?? [];
  const checks = [
    ...entries('services').flatMap(([name, field]) => serviceChecks(`service ${name}`, field, scope)),
    ...entries('networks').flatMap(([name, field]) => networkChecks(`network ${name}`, field, scope)),
    ...warningAt(member(root, 'include'), 'include', 'it is not followed: name those files too'),
  ];
  return {
    labels: checks.filter(({ isCounted }) => isCounted).length,
    findings: checks.flatMap((check) => runCheck(check, scope.file)).toSorted((a, b) => a.line - b.line),
  };
}
