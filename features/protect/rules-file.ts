/**
 * The file of `weir protect --export rules` and `--apply`: the states and the lasting entries, as the plan shows them.
 *
 *     others: { state: learning, auto: 4d }
 *     projects:
 *       shop:
 *         state: enforced
 *         services:
 *           web:
 *             ingress: [world:80/tcp]
 *             egress: [db@shop:5432/tcp, deny ads.example:443/tcp]
 *
 * `stacks` has the form of `projects`. Each of `containers`, `series` and `services` has that of a service.
 */
import { durationText, parseDuration } from '../../base/command/index.ts';
import { yaml } from '../../base/core/index.ts';
import { NAME_LABEL, SERIES_LABEL } from '../../base/identity/index.ts';
import {
  type Direction,
  type Field,
  members,
  PROJECT_LABEL,
  readDocuments,
  SERVICE_LABELS,
  STACK_LABEL,
} from '../../policy/index.ts';
import { entryProblem } from './add.ts';
import { NOTHING } from './entries.ts';
import {
  DIRECTIONS,
  hasRules,
  isEverything,
  isProject,
  type Line,
  listKey,
  projectSelector,
  type Protection,
  type Scope,
  type Selector,
  serviceKey,
} from './protection.ts';

const SECTIONS = {
  projects: PROJECT_LABEL,
  stacks: STACK_LABEL,
  services: SERVICE_LABELS[0],
  containers: NAME_LABEL,
  series: SERIES_LABEL,
};
const STATES = ['learning', 'trial', 'enforced', 'off'] as const;
const DENY = 'deny ';

export type FileScope = Pick<Scope, 'selector' | 'state' | 'autoSeconds' | 'services'>;

export interface RulesFile {
  scopes: FileScope[];
  lines: Line[];
  /** The projects, services and containers that it has. */
  named: Selector[];
}

/** Whether a file has a line. It has no temporary ones, and none that belong to a label or only hide an entry. */
export const isInFile = ({ action, until }: Line): boolean =>
  ['allow', 'deny'].includes(action) && until === undefined;

export function writeRulesFile({ scopes, lines }: Protection): string {
  const document = new (yaml().Document)({});
  const pathOf = (selector: Selector): string[] => {
    if (isEverything(selector)) return ['others'];
    const project = projectSelector(selector);
    const [section = 'services'] = Object.entries(SECTIONS).find(([, key]) => key in project) ?? [];
    const head = [section, Object.values(project)[0]!];
    return isProject(project) && !isProject(selector)
      ? [...head, 'services', selector[serviceKey(selector)]!]
      : head;
  };
  const sorted = <Item extends { selector: Selector }>(items: readonly Item[]): Item[] =>
    items.toSorted((a, b) => pathOf(a.selector).join(' ').localeCompare(pathOf(b.selector).join(' '), 'en'));
  for (const { selector, state, until, autoSeconds, services = [] } of sorted(scopes)) {
    const path = pathOf(selector);
    document.setIn([...path, 'state'], until === undefined ? state : 'enforced');
    if (autoSeconds !== undefined) document.setIn([...path, 'auto'], exactDuration(autoSeconds));
    for (const name of services) document.setIn([...path, 'services', name], document.createNode({}));
  }
  for (const list of Map.groupBy(
    sorted(lines.filter(isInFile).toSorted((a, b) => b.direction.localeCompare(a.direction))),
    listKey,
  ).values()) {
    const items = list
      .filter(({ entry }) => entry !== NOTHING)
      .toSorted((a, b) => `${a.action} ${a.entry}`.localeCompare(`${b.action} ${b.entry}`, 'en'))
      .map(({ action, entry, reason }) =>
        Object.assign(document.createNode((action === 'deny' ? DENY : '') + entry), {
          comment: reason && ` wider: ${reason}`,
        }),
      );
    document.setIn([...pathOf(list[0]!.selector), list[0]!.direction], document.createNode(items));
  }
  document.commentBefore = ' The rules of weir protect. After a change, run: weir protect --apply FILE';
  return document.toString({ lineWidth: 0 });
}

function exactDuration(seconds: number): string {
  const text = durationText(seconds).replace(' ', '');
  return parseDuration(text) === seconds ? text : `${seconds}s`;
}

/** Throws UserError POLICY_INVALID, with the line of the first mistake. */
export function readRulesFile(text: string, name: string): RulesFile {
  const file: RulesFile = { scopes: [], lines: [], named: [] };
  for (const document of readDocuments(text, name)) {
    if (document.isList() && document.list().length === 0) continue;
    const { others, ...sections } = members(document, {
      known: ['others', ...(Object.keys(SECTIONS) as (keyof typeof SECTIONS)[])],
    });
    if (others !== undefined) {
      const scope = readScope({}, members(others, { known: ['state', 'auto'] }));
      if (scope?.state !== 'learning') others.fail('can only learn', 'write state: learning, or remove it');
      else file.scopes.push(scope);
    }
    for (const [section, field] of Object.entries(sections))
      for (const [key, value] of namedIn(field)) {
        const selector = { [SECTIONS[section as keyof typeof SECTIONS]]: key };
        (isProject(selector) ? readProject : readService)(file, selector, value);
      }
  }
  return file;
}

function namedIn(field: Field | undefined): [string, Field][] {
  const entries = field === undefined || field.isEmpty() ? [] : field.entries();
  for (const [name, value] of entries)
    if (!/^[-\w.]+$/.test(name))
      value.fail('has a name that Docker does not allow', 'write letters, digits, - _ and .');
  return entries;
}

function readScope(
  selector: Selector,
  fields: Partial<Record<'state' | 'auto', Field>>,
): FileScope | undefined {
  const { state, auto } = fields;
  if (state === undefined) return auto?.fail('needs a state', 'add state: learning');
  const found =
    STATES.find((each) => each === state.text()) ?? state.fail('is no state', `write ${STATES.join(', ')}`);
  const autoSeconds = Math.round(parseDuration(auto?.numberOrText() ?? '') ?? 0);
  if (auto !== undefined && autoSeconds < 1) auto.fail('is not a length of time', 'write 12h or 4d');
  return { selector, state: found, ...(auto && { autoSeconds }) };
}

function readProject(file: RulesFile, project: Selector, field: Field): void {
  const parts = members(field, { known: ['state', 'auto', 'services'] });
  const [scope, key, services] = [readScope(project, parts), serviceKey(project), namedIn(parts.services)];
  const hasDefault = scope !== undefined || file.scopes.some(({ selector }) => isEverything(selector));
  const states = services.map(([name, value]) =>
    readService(file, { [key]: name, ...project }, value, hasDefault),
  );
  const names = services.flatMap(([name], at) =>
    ['learning', 'trial'].includes(states[at] ?? '') ? [] : name,
  );
  file.named.push(project);
  if (scope !== undefined) file.scopes.push(hasRules(scope) ? { ...scope, services: names } : scope);
}

/** Returns the service's own state, if it has one. */
function readService(
  file: RulesFile,
  selector: Selector,
  field: Field,
  hasDefault = file.scopes.some((each) => isEverything(each.selector)),
): string | undefined {
  const parts = field.isEmpty() ? {} : members(field, { known: ['state', 'auto', ...DIRECTIONS] });
  const scope = readScope(selector, parts);
  if (scope === undefined && !hasDefault) field.fail('has no state', 'add state: enforced');
  file.named.push(selector);
  if (scope !== undefined) file.scopes.push(scope);
  for (const direction of DIRECTIONS) {
    const lines = parts[direction]?.listOrEmpty().map((item) => readLine(selector, direction, item));
    file.lines.push(
      ...(lines?.length === 0
        ? [{ selector, direction, action: 'allow', entry: NOTHING } as const]
        : (lines ?? [])),
    );
  }
  return scope?.state;
}

function readLine(selector: Selector, direction: Direction, field: Field): Line {
  const text = field.text().trim();
  const [action, entry] = text.startsWith(DENY)
    ? (['deny', text.slice(DENY.length).trim()] as const)
    : (['allow', text] as const);
  const problem = entry === NOTHING ? undefined : entryProblem(entry, direction, action);
  if (problem !== undefined) field.fail(`${JSON.stringify(entry)}: ${problem.reason}`, problem.hint);
  return { selector, direction, action, entry };
}
