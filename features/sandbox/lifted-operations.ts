/**
 * Warns the user of `weir run` if one `--allow` entry cancels ("lifts") the limits that another one sets on operations.
 *
 * Allow rules add up, so an entry that allows any body for a path overrides one that lists operations for it. For
 * example, `github.com:443` beside an entry that allows only `push agent/*` there allows a push to every branch.
 *
 * To find such pairs, each entry (`item`) is split into `Grant`s: what it allows for POST, PUT and PATCH, the methods whose
 * bodies the proxy checks.
 */
import { FIELD_METHODS, type Rule, selectsName, sharesTcpPort, splitItems } from '../../policy/index.ts';
import { sandboxRules } from './rules.ts';

type Sources = Parameters<typeof sandboxRules>[0];
type PortRule = NonNullable<NonNullable<Rule['egress']>[number]['toPorts']>[number];

/** What one entry allows at one name. Without `ports` it allows all ports, and without `path` all paths. */
interface Grant {
  item: string;
  name: string;
  ports: PortRule['ports'] | undefined;
  method: string;
  path: string | undefined;
  /** The allowed operations; undefined if any body is allowed. */
  operations: string[] | undefined;
}

function grantsOf(parts: Sources, item: string): Grant[] {
  const rules = sandboxRules(parts, item).filter((rule) => !rule.isLearning && rule.unwantedBy === undefined);
  return rules
    .flatMap(({ egress = [] }) => egress)
    .flatMap(({ toFQDNs = [], toPorts }) =>
      toFQDNs
        .flatMap(({ matchName, matchPattern }) => matchName ?? matchPattern ?? [])
        .flatMap((name) => (toPorts ?? [undefined]).flatMap((port) => writesOf(item, name, port))),
    );
}

function writesOf(item: string, name: string, port: PortRule | undefined): Grant[] {
  return (port?.rules?.http ?? [{}]).flatMap(({ method: listed, path, body }) => {
    const operations = typeof body === 'object' ? body.operations : undefined;
    const methods = FIELD_METHODS.filter((each) => listed?.split('|').includes(each) ?? true);
    return methods.map((method) => ({ item, name, ports: port?.ports, method, path, operations }));
  });
}

/**
 * Returns whether the path pattern `wide` includes `narrow`. It detects only the usual cases: no path, the same path,
 * or a prefix followed by `.*`.
 */
function coversPath(wide: string | undefined, narrow: string): boolean {
  if (wide === undefined) return true;
  const [outer, inner] = narrow.includes('(?i:') ? [withoutCase(wide), withoutCase(narrow)] : [wide, narrow];
  return outer === inner || (/\.[*+]$/.test(outer) && inner.startsWith(outer.slice(0, -2)));
}

/** Returns a pattern in lower case, without the groups in which presets ignore the case of a repository's name. */
function withoutCase(path: string): string {
  return path.replaceAll(/\(\?i:([^()]*)\)/g, '$1').toLowerCase();
}

/** Whether `wide` is of another entry, and allows any body at the name, port and path of `narrow`. */
function lifts(wide: Grant, narrow: Grant): boolean {
  return (
    wide.item !== narrow.item &&
    wide.operations === undefined &&
    wide.method === narrow.method &&
    selectsName(wide.name, narrow.name) &&
    (wide.ports === undefined || sharesTcpPort(wide.ports, narrow.ports ?? [])) &&
    coversPath(wide.path, narrow.path ?? '')
  );
}

/**
 * Returns a warning for each entry of a value of `weir.egress` that allows any body where another entry lists
 * operations.
 */
export function liftedOperationWarnings(parts: Sources, egress: string): string[] {
  const items = splitItems(egress);
  if (items.length < 2) return [];
  const grants = items.flatMap((item) => grantsOf(parts, item));
  // Read-only presets list only `query`. An entry beside them is meant to allow more, so they cause no warning.
  const narrow = grants.filter(({ operations }) => operations?.some((each) => each !== 'query'));
  const warnings = new Map<string, string>();
  for (const wide of grants) {
    const lifted = narrow.find((each) => lifts(wide, each));
    if (lifted !== undefined && !warnings.has(wide.item))
      warnings.set(
        wide.item,
        `'${wide.item}' allows any body at ${lifted.name}, so the limits of '${lifted.item}' do not hold there: give it a method such as GET, or another path`,
      );
  }
  return [...warnings.values()];
}
