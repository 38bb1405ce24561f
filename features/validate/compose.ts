/** Checks weir's labels and network options in a Compose file. What cannot be checked gets a warning. */
import { type api, CONTAINER_LABELS, describeError, UserError } from '../../base/core/index.ts';
import { isOwnOption } from '../../network/endpoint/index.ts';
import { type Field, isPolicyKey, type Presets, readDocuments } from '../../policy/index.ts';
import { checkLabel, checkOption, COMPANIONS } from './labels.ts';
import { entriesAt, type Pair, type Place, placeAt, readPairs, type Resolved, textAt } from './pairs.ts';

export interface Finding {
  file: string;
  line: number;
  severity: 'error' | 'warning';
  message: string;
}

interface Scope {
  file: string;
  presets: Presets;
  resolved: Resolved;
}

/** The services of the file by name. */
type Services = ReadonlyMap<string, Place>;

/** The check of one place in the file. `run` throws UserError, or returns warnings. */
interface Check {
  field?: Field | undefined;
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

function refuse(problem: string, hint: string): never {
  throw new UserError('POLICY_LABEL_INVALID', problem, { hint });
}

/** Refuses each of weir's keys among these pairs: its author relies on a rule that does not exist. */
function withoutEffect(pairs: Pair[], reason: string, hint: string): Check[] {
  return pairs
    .filter(({ key }) => isOwnOption(key))
    .map(({ key, field }) => ({ field, run: () => refuse(`${key} has no effect ${reason}`, hint) }));
}

/** Warns about each rule among these pairs. */
function weakened(pairs: Pair[], warning: string): Check[] {
  return pairs
    .filter(({ key }) => isPolicyKey(key))
    .map(({ key, field }) => ({ field, run: () => [`${key} ${warning}`] }));
}

function notChecked(what: string, { failure = 'a variable in it is not set' }: Resolved): string[] {
  return [`${what} is not checked: ${failure}`];
}

/** Warns about a reference to another file that Compose has not followed. */
function notFollowed(field: Field | undefined, what: string, resolved: Resolved): Check[] {
  if (field === undefined || resolved.failure === undefined) return [];
  return [{ field, run: () => notChecked(what, resolved) }];
}

function labelChecks(pairs: Pair[], isPartial: boolean, { presets, resolved }: Scope): Check[] {
  const labels = Object.fromEntries(pairs.map(({ key, value = '' }) => [key, value]));
  const isUnknown = (key: string): boolean => {
    const pair = pairs.find((each) => each.key === key);
    return pair === undefined ? isPartial : pair.value === undefined;
  };
  return pairs.map(({ key, value, field }): Check => {
    const [isOfWeir, companion] = [CONTAINER_LABELS.some((row) => row.key === key), COMPANIONS.get(key)];
    const run = (): string[] => {
      if (field !== undefined && field.scalarText() === undefined)
        refuse('a label is not a text', 'write KEY: a, b in a mapping, or - KEY=a, b in a list');
      if (isOfWeir && value === undefined) return notChecked(key, resolved);
      if (companion !== undefined && isUnknown(companion))
        return [`${key} is not checked: its ${companion} is not known here`];
      return checkLabel(key, { ...labels, [key]: value ?? '' }, presets);
    };
    return { field, isCounted: isOfWeir && value !== undefined, run };
  });
}

/** Whether a service uses the host's network, itself or through the service whose network it shares. */
function isOnHost(service: Place, services: Services): boolean {
  const modeOf = (place: Place | undefined): string => (place ? textAt(placeAt(place, 'network_mode')) : '');
  const mode = modeOf(service);
  return (
    (mode.startsWith('service:') ? modeOf(services.get(mode.slice('service:'.length))) : mode) === 'host'
  );
}

function serviceChecks(service: Place, services: Services, scope: Scope): Check[] {
  const { resolved } = scope;
  const at = (...path: string[]): Place => placeAt(service, ...path);
  const has = (name: string): boolean => (at(name).printed ?? at(name).field) !== undefined;
  const pairs = readPairs(at('labels'), resolved);
  const replaced = pairs.filter((pair) => pair !== pairs.findLast(({ key }) => key === pair.key));
  const ofDeploy = readPairs(at('deploy', 'labels'), resolved);
  // A service of an override file, or one whose base is not known, gets further labels from elsewhere.
  const isPartial = !(has('image') || has('build')) || (has('extends') && resolved.failure !== undefined);
  const ofImage = readPairs(at('build', 'labels'), resolved);
  return [
    ...(isOnHost(service, services)
      ? withoutEffect(pairs, 'with network_mode: host', 'put the service on a network, and publish its ports')
      : labelChecks(pairs, isPartial, scope)),
    ...withoutEffect(replaced, 'because the list has it again', 'join the values with a comma'),
    ...withoutEffect(ofDeploy, 'in deploy.labels', "move it to the service's labels"),
    ...weakened(ofImage, "in build.labels allows nothing: move it to the service's labels"),
    ...weakened(textAt(at('privileged')) === 'true' ? pairs : [], 'does not restrict a privileged container'),
    ...notFollowed(at('label_file').field, 'label_file', resolved),
    ...notFollowed(at('extends', 'file').field, 'extends', resolved),
  ];
}

function networkChecks(network: Place, { presets, resolved }: Scope): Check[] {
  const pairsOf = (section: string): Pair[] => readPairs(placeAt(network, section), resolved);
  return [
    ...pairsOf('driver_opts')
      .filter(({ key }) => isOwnOption(key))
      .map(({ key, value, field }): Check => ({
        field,
        isCounted: value !== undefined,
        run: () => (value === undefined ? notChecked(key, resolved) : checkOption(key, value, presets)),
      })),
    ...withoutEffect(pairsOf('labels'), 'as a label of a network', 'move it to driver_opts'),
  ];
}

function findingsOf(run: Check['run']): Pick<Finding, 'severity' | 'message'>[] {
  try {
    return run().map((message) => ({ severity: 'warning', message }));
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    return [{ severity: 'error', message: describeError(error) }];
  }
}

/** Returns the number of weir's labels and options in a document, and their mistakes in the order of the lines. */
export function checkCompose(root: Field, scope: Scope): { labels: number; findings: Finding[] } {
  const { file, resolved } = scope;
  const top: Place = { field: root, printed: resolved.content };
  const include = placeAt(top, 'include').field;
  const services = new Map(entriesAt(placeAt(top, 'services')));
  // What comes from another file is reported at its service or network, or else at the include.
  const checksOf = (kind: string, find: (place: Place) => Check[]): (Check & { owner: string })[] =>
    entriesAt(placeAt(top, `${kind}s`)).flatMap(([name, place]) =>
      find(place).map((check) => ({
        ...check,
        field: check.field ?? place.field ?? include,
        owner: `${kind} ${name}: `,
      })),
    );
  const checks = [
    ...checksOf('service', (place) => serviceChecks(place, services, scope)),
    ...checksOf('network', (place) => networkChecks(place, scope)),
    ...notFollowed(include, 'include', resolved).map((check) => ({ ...check, owner: '' })),
  ];
  const findings = checks.flatMap(({ field = root, owner, run }) =>
    findingsOf(run).map(({ severity, message }) => ({
      file,
      line: field.line,
      severity,
      message: owner + message,
    })),
  );
  return {
    labels: checks.filter(({ isCounted }) => isCounted).length,
    findings: findings.toSorted((a, b) => a.line - b.line),
  };
}
