/**
 * Keeps a deploy from taking a site down. A service that its project did not have when it was enforced learns, as a new
 * project does: whoever starts containers is trusted already. Until it is enforced, the enforced services of its project
 * accept it and may reach it. The same holds while `--auto` enforces the services of a project one by one.
 */
import { protocolName, type SeenConnection } from '../../observe/index.ts';
import {
  type Direction,
  type EgressItem,
  type IngressItem,
  type LabelSelector,
  PING,
  PROTECT_LABEL,
  type Rule,
} from '../../policy/index.ts';
import { exactPeer } from '../suggest/index.ts';
import {
  DIRECTIONS,
  distinct,
  findScope,
  hasPlainName,
  hasRules,
  includes,
  isProject,
  type Known,
  type Line,
  projectSelector,
  type Protection,
  type Selector,
  selectorName,
  serviceKey,
  servicesIn,
} from './protection.ts';
import { type Condition, LIST_LABEL, subjects, type Surroundings } from './subjects.ts';

/** With port 53, a service would count as having a DNS server, and its lookups would time out instead of being refused. */
const BESIDES_DNS = [
  { port: '1', endPort: 52, protocol: 'ANY' },
  { port: '54', endPort: 65_535, protocol: 'ANY' },
] as const;

function itemsFor(direction: Direction, peer: LabelSelector): (IngressItem | EgressItem)[] {
  if (direction === 'ingress') return [{ fromEndpoints: [peer] }];
  return [
    { toEndpoints: [peer], toPorts: [{ ports: [...BESIDES_DNS] }] },
    { toEndpoints: [peer], icmps: [PING] },
  ];
}

/** Returns the rules by which enforced services accept the new ones of their projects. */
export function acceptingRules({ scopes, lines }: Protection, surroundings: Surroundings): Rule[] {
  const projects = distinct(scopes.map(({ selector }) => ({ selector: projectSelector(selector) })));
  const learned = lines.filter(({ action }) => action === 'allow');
  // Only a service with a list gets such a rule. The others have imported rules, which it would widen.
  const enforced = DIRECTIONS.map((direction) => ({
    direction,
    services: distinct(learned.filter((line) => line.direction === direction)).filter(
      ({ selector }) => findScope(scopes, selector)?.state === 'enforced',
    ),
  }));
  return projects.flatMap(({ selector: project }) => {
    const { services, autoSeconds } = findScope(scopes, project) ?? {};
    if (!isProject(project) || (services ?? autoSeconds) === undefined) return [];
    const key = serviceKey(project);
    const decided = scopes.filter(
      ({ state, until }) => state === 'enforced' || state === 'off' || (until && !services),
    );
    const former = [...new Set([...(services ?? []), ...servicesIn(project, decided)])];
    const isNew: Condition[] = [
      { key, operator: 'Exists' },
      { key, operator: 'NotIn', values: former },
    ];
    return enforced.flatMap(({ direction, services: all }): Rule | [] => {
      const values = servicesIn(project, all);
      if (values.length === 0) return [];
      return {
        labels: [`${PROTECT_LABEL}=${selectorName(project)}`, `${LIST_LABEL}=${direction}-of-new-services`],
        protect: {},
        endpointSelector: subjects(project, direction, surroundings, [{ key, operator: 'In', values }]),
        [direction]: itemsFor(direction, { matchLabels: project, matchExpressions: isNew }),
        enableDefaultDeny: { [direction]: false },
      };
    });
  });
}

/**
 * Returns the lines that the other services of a project need, because they stop accepting one that has learned.
 * `sinceOf` returns when a service began to learn; Infinity if it does not end that now.
 */
export function siblingLines(
  { scopes }: Protection,
  seen: readonly SeenConnection[],
  sinceOf: (selector: Selector) => number,
): Line[] {
  return seen.flatMap((each): Line | [] => {
    const { selector, direction, other, port, protocol, lastSeen } = each;
    if (other === undefined || !each.isService || other.cluster !== undefined) return [];
    if (lastSeen < sinceOf(other.selector) || sinceOf(selector) < Infinity) return [];
    const isSibling = includes(projectSelector(selector), other.selector) && hasPlainName(other);
    if (!isSibling || !hasRules(findScope(scopes, selector))) return [];
    const entry = `${exactPeer(other, each)}:${port}/${protocolName(protocol).toLowerCase()}`;
    return { selector, direction, action: 'allow', entry };
  });
}

/** Records the services of the projects that weir 0.5.0 has enforced: those with rules, and those that run. */
export function withServices({ scopes, lines }: Protection, known: readonly Known[]): Protection {
  return {
    lines,
    scopes: scopes.map((scope) =>
      lacksServices(scope) ? { ...scope, services: servicesIn(scope.selector, [...lines, ...known]) } : scope,
    ),
  };
}

export function lacksServices(scope: Protection['scopes'][number]): boolean {
  return isProject(scope.selector) && hasRules(scope) && scope.services === undefined;
}
