/** Computes the new text of the Compose files for `weir policy suggest --override`, without writing them. */
import type { api } from '../../../base/core/index.ts';
import { POLICY_KEYS } from '../../../policy/index.ts';
import * as compose from '../../adopt/index.ts';
import { type KnownLabels, type LabelChange, planLabels } from './additions.ts';
import { literal, serviceWithLabels } from './labels.ts';

export interface Destination {
  /** The project, including the files that the user has to pass to Compose from now on. */
  project: compose.Project;
  config: compose.ComposeConfig;
  /** Whether `config` may lack services, because they are in included files that could not be read. */
  isPartial: boolean;
  path: string;
  /** Whether the user has written or edited the file, so that weir changes only labels. Otherwise weir writes all of it. */
  isInPlace: boolean;
  /** The agent's record of the last run for this project. */
  written: api.WrittenRules | undefined;
}

export interface Edit {
  path: string;
  text: string;
  /** The labels that weir keeps in this file. */
  labels: LabelChange[];
  /** The labels that the user has written, with what they would need. They stay as they are. */
  left: LabelChange[];
  /** The services whose rules are removed, because the project no longer has them. */
  gone: string[];
}

const contentOf = (path: string): unknown => compose.parseContent(compose.readText(path) ?? '');

function servicesWithRules(content: unknown): string[] {
  return Object.keys(compose.valueAt(content, ['services']) ?? {}).filter((service) =>
    Object.values(POLICY_KEYS).some((key) => compose.labelIn(content, service, key) !== undefined),
  );
}

export function byService(labels: readonly LabelChange[]): Map<string, Record<string, string>> {
  const services = new Map<string, Record<string, string>>();
  for (const { service, key, after } of labels)
    services.set(service, { ...services.get(service), [key]: after });
  return services;
}

function knownLabels({ project, written }: Destination, content: unknown): KnownLabels {
  const others = written === undefined ? [] : project.files.map(contentOf);
  return {
    inFile: (service, key) => compose.labelIn(content, service, key),
    former: (service, key) => {
      const recorded = written?.services.find(({ name }) => name === service);
      const value = recorded?.labels[key];
      if (value === undefined) return undefined;
      // A record without a digest has the values as in the file, with the user's variables.
      const last = recorded?.digest === '' ? value : literal(value);
      // Another file counts only if the rules have moved there. A label that weir's has overridden may be much wider.
      const other = others.map((each) => compose.labelIn(each, service, key)).findLast(Boolean);
      return other?.includes(last.split(/[\n,]/)[0]!) === true ? other : last;
    },
  };
}

/** Edits a file that has lines of the user. A label without weir's mark is extended only if weir has created the file. */
function editInPlace(text: string, all: LabelChange[]): Pick<Edit, 'text' | 'labels' | 'left'> {
  const content = compose.parseContent(compose.withoutRules(text));
  const unmarked = all.filter(({ service, key }) => compose.labelIn(content, service, key) !== undefined);
  const marked = all.filter((label) => !unmarked.includes(label));
  let edited = compose.withRuleLabels(text, byService(marked));
  if (!compose.isCreatedByWeir(text)) return { text: edited, labels: marked, left: unmarked };
  for (const { service, key, before, after } of unmarked)
    if (after !== before) edited = compose.withLabelValue(edited, service, key, after);
  return { text: edited, labels: all, left: [] };
}

function editFile(
  to: Destination,
  path: string,
  services: readonly string[],
  seen: readonly api.PolicySuggestion[],
): Edit {
  const text = compose.readText(path);
  const content = compose.parseContent(text ?? '');
  const present = servicesWithRules(content);
  const kept = present.filter((name) => to.isPartial || to.config.services.includes(name));
  const labels = planLabels([...new Set([...kept, ...services])], seen, knownLabels(to, content));
  const gone = present.filter((name) => !kept.includes(name));
  if (to.isInPlace) return { path, gone, ...editInPlace(text ?? '', labels) };
  const lines = [...byService(labels)].flatMap(([name, values]) => serviceWithLabels(name, values));
  return { path, gone, labels, left: [], text: compose.withOwnRules(text, lines, to.config.version) };
}

/** Returns the edits. It omits services that the project does not have, which Compose would refuse. Throws NotEditable. */
export function planEdits(to: Destination, seen: readonly api.PolicySuggestion[]): Edit[] {
  const names = [...seen, ...(to.written?.services ?? [])]
    .map(({ name }) => name)
    .filter((name) => to.config.services.includes(name));
  const paths = names.map((name) => (to.isInPlace ? compose.fileFor(to.path, ['services', name]) : to.path));
  return [...new Set([to.path, ...paths])]
    .map((path) =>
      editFile(
        to,
        path,
        names.filter((_name, at) => paths[at] === path),
        seen,
      ),
    )
    .filter(({ labels, left }) => labels.length + left.length > 0);
}
