/**
 * Turns the filter flags of `weir observe` and of the setting `flow-file-filter` into the filters of the API, which
 * select flows.
 *
 * The two forms differ. Different flags must all match, a repeated flag matches with any of its values, and a flag such
 * as `--port` applies to either end. In the API, a flow must match one filter of a list, and a filter has separate
 * fields for source and destination. So a flag for either end becomes two filters, and several flags become every
 * combination of their filters. For example, `--port 53 --protocol udp` becomes one filter with `sourcePort` and one
 * with `destinationPort`, both with `protocol`.
 *
 * The fields are named as in Hubble, Cilium's tool for flows: `Pod` is a container, as PROJECT/START-OF-NAME, and
 * `Workload` a Compose service.
 */
import { type api, UserError } from '../../base/core/index.ts';
import { compileFlowFilters } from './filter.ts';
import { FILTER_FLAGS, type FilterFlag } from './flag-table.ts';
import { invalidValue } from './text-match.ts';

/** A flag as it was given, or `--not`, which inverts the next one. */
export type GivenFlag = { flag: FilterFlag; value: string } | 'not';
type Filters = { allow: api.FlowFilter[]; deny: api.FlowFilter[] };
type Filter = Record<string, string[]>;
type End = 'source' | 'destination';
type Condition = { flag: FilterFlag; values: string[] };

const ENDS: End[] = ['source', 'destination'];
/** A comma belongs to the values of these fields. In others it separates values. */
const WITH_COMMAS = new Set(['Label', 'httpPath', 'httpUrl', 'httpHeader', 'dnsQuery', 'tcpFlags']);
/** These fields together name one container, so they must match at the same end of a flow. */
const NAMES = new Set(['Pod', 'Project', 'Service', 'Workload']);

function invalid(message: string, hint: string): UserError {
  return new UserError('REQUEST_INVALID', message, { hint });
}

/** Gives a name without a project an empty one, which matches every project. */
function inAnyProject(name: string): string {
  return name.includes('/') ? name : `/${name}`;
}

/** Returns two alternatives for --service: a load-balanced service with this name, or a Compose service. */
function serviceFilters(end: End, name: string): Filter[] {
  const [project = '', service = ''] = inAnyProject(name).split('/');
  const ofCompose = {
    ...(service !== '' && { [`${end}Workload`]: [service] }),
    ...(project !== '' && { [`${end}Pod`]: [`${project}/`] }),
  };
  return [{ [`${end}Service`]: [inAnyProject(name)] }, ofCompose];
}

/** Returns filters of which one must match. A name may end with @CLUSTER. */
function filtersAt(end: End, { flag, values }: Condition): Filter[] {
  const qualified = NAMES.has(flag.field) ? values.filter((value) => value.includes('@')) : [];
  const plain = values.filter((value) => !qualified.includes(value));
  const inNamedClusters = qualified.flatMap((value) => {
    const at = value.lastIndexOf('@');
    const [name, cluster] = [value.slice(0, at), value.slice(at + 1)];
    if (name === '' || cluster === '')
      throw invalidValue(value, 'a name in a cluster', 'write api@us, or --cluster us');
    const filters = fieldFilters(end, { flag, values: [name] });
    return filters.map((filter) => ({ ...filter, [`${end}ClusterName`]: [cluster] }));
  });
  return [...(plain.length === 0 ? [] : fieldFilters(end, { flag, values: plain })), ...inNamedClusters];
}

function fieldFilters(end: End, { flag: { field }, values }: Condition): Filter[] {
  if (field === 'Service') return values.flatMap((name) => serviceFilters(end, name));
  if (field === 'Project') return [{ [`${end}Pod`]: values.map((name) => `${name}/`) }];
  return [{ [end + field]: field === 'Pod' ? values.map(inAnyProject) : values }];
}

/**
 * Intersects two values of the form PROJECT/START-OF-NAME: `shop/` and `/web` give `shop/web`. Returns an empty list if
 * no container can match both.
 */
function commonPod(one: string, other: string): string[] {
  const [project = '', start = ''] = one.toLowerCase().split('/');
  const [otherProject = '', otherStart = ''] = other.toLowerCase().split('/');
  const [short, long] = start.length < otherStart.length ? [start, otherStart] : [otherStart, start];
  const differ = project !== '' && otherProject !== '' && project !== otherProject;
  return differ || !long.startsWith(short) ? [] : [`${project || otherProject}/${long}`];
}

function commonCluster(one: string, other: string): string[] {
  if (one === '*') return [other];
  return other === '*' || one.toLowerCase() === other.toLowerCase() ? [one] : [];
}

/** Returns the filter that matches what both match; none if they exclude each other. */
function intersect(one: Filter, other: Filter): Filter[] {
  const joined = { ...one, ...other };
  for (const [field, values] of Object.entries(one)) {
    const others = other[field];
    if (others === undefined) continue;
    if (field.endsWith('Pod')) joined[field] = values.flatMap((a) => others.flatMap((b) => commonPod(a, b)));
    else if (field.endsWith('Label')) joined[field] = values.flatMap((a) => others.map((b) => `${a},${b}`));
    else if (field.endsWith('ClusterName'))
      joined[field] = values.flatMap((a) => others.flatMap((b) => commonCluster(a, b)));
    else if (/(Port|Workload)$/.test(field)) joined[field] = values.filter((value) => others.includes(value));
    else
      throw invalid(
        'a filter for both ends is combined with the same for one end',
        'use --from-… and --to-…',
      );
  }
  return Object.values(joined).some((values) => values.length === 0) ? [] : [joined];
}

/** Returns the filters that match what one filter of each group matches. */
function allOf(groups: Filter[][]): Filter[] {
  return groups.reduce((sofar, group) => sofar.flatMap((a) => group.flatMap((b) => intersect(a, b))), [{}]);
}

function conditionFilters(condition: Condition): Filter[] {
  const { end, field } = condition.flag;
  if (end === undefined) return [{ [field]: condition.values }];
  return (end === 'either' ? ENDS : [end]).flatMap((at) => filtersAt(at, condition));
}

/**
 * Returns the filters for the flows that meet all conditions. Names for either end must match at the same end:
 * `--project shop --container web` means the container web of shop.
 */
function allowFilters(conditions: Condition[]): Filter[] {
  if (conditions.length === 0) return [];
  const names = conditions.filter(({ flag }) => flag.end === 'either' && NAMES.has(flag.field));
  const groups = conditions.filter((condition) => !names.includes(condition)).map(conditionFilters);
  if (names.length > 0) groups.push(ENDS.flatMap((end) => allOf(names.map((name) => filtersAt(end, name)))));
  const filters = allOf(groups);
  if (filters.length === 0) throw invalid('no flow can match all these filters', 'leave one of them out');
  return filters;
}

/** Checks the values of a flag, so that an error can name it. */
function parseCondition(flag: FilterFlag, value: string): Condition {
  const values = WITH_COMMAS.has(flag.field) ? [value] : value.split(',').map((part) => part.trim());
  if (values.includes('')) throw invalid(`--${flag.name} has an empty value`, `it selects: ${flag.help}`);
  try {
    compileFlowFilters({ allow: conditionFilters({ flag, values }) });
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    throw invalid(`--${flag.name}: ${error.message}`, error.hint ?? flag.help);
  }
  return { flag, values };
}

/** Converts the flags to filters. Throws UserError for a bad value. */
export function filtersOfFlags(given: readonly GivenFlag[]): Filters {
  const wanted = new Map<string, Condition>();
  const deny: Filter[] = [];
  for (const [at, item] of given.entries()) {
    if (item === 'not') {
      if (typeof given[at + 1] === 'object') continue;
      throw invalid('--not needs a filter after it', 'write --not --to-port 53');
    }
    const { flag, values } = parseCondition(item.flag, item.value);
    const key = `${flag.end} ${flag.field}`;
    if (given[at - 1] === 'not') deny.push(...conditionFilters({ flag, values }));
    else wanted.set(key, { flag, values: [...(wanted.get(key)?.values ?? []), ...values] });
  }
  const filters = { allow: allowFilters([...wanted.values()]), deny };
  // This only checks the combined filters, which may exceed a limit.
  compileFlowFilters(filters);
  return filters;
}

/** Splits at spaces outside of quotes. */
function splitWords(text: string): string[] {
  const quoted = /"([^"]*)"|'([^']*)'/g;
  if (/["']/.test(text.replace(quoted, ''))) throw invalid('a quote of the filter is not closed', 'close it');
  return (text.match(/(?:[^\s"']|"[^"]*"|'[^']*')+/g) ?? []).map((word) => word.replace(quoted, '$1$2'));
}

function readFlag(word: string): { flag: FilterFlag; attached: string | undefined } {
  const [, long, short, attached] = /^(?:--([^=]+)|-(\w))(?:=?(.+))?$/s.exec(word) ?? [];
  const flag = FILTER_FLAGS.find((known) =>
    short === undefined ? known.name === long : known.short === short,
  );
  if (flag === undefined || (flag.fixed !== undefined && attached !== undefined))
    throw invalidValue(word, 'a filter flag', '"weir observe --help" lists them');
  return { flag, attached };
}

/** Parses filter flags in one text, such as `--verdict DROPPED --not --to-port 53`. Throws UserError. */
export function parseFilterFlags(text: string): Filters {
  const words = splitWords(text);
  const given: GivenFlag[] = [];
  for (let word = words.shift(); word !== undefined; word = words.shift()) {
    if (word === '--not') given.push('not');
    else {
      const { flag, attached } = readFlag(word);
      const value = flag.fixed ?? attached ?? words.shift();
      if (value === undefined || value.startsWith('--'))
        throw invalid(`${word} needs a value`, `write ${word} ${flag.value?.toUpperCase()}`);
      given.push({ flag, value });
    }
  }
  return filtersOfFlags(given);
}
