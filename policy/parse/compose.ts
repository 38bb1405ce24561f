/**
 * Lets users keep policy rules in their Compose file, and pass that file to `weir policy import`. The rules are in the
 * extension field `x-weir-policy`, which Compose ignores. At the top level it holds ordinary rules. In a service it
 * holds rules without a selector, which apply to that service's containers.
 */
import { type Field, quote } from './field.ts';
import { type Dialect, parseRule } from './rule.ts';
import { isLabelValue, parseSelector } from './selector.ts';
import { withStack } from '../origin.ts';
import type { Rule } from '../rule.ts';

const POLICY = 'x-weir-policy';
const PROJECT_NAME = /^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$/;

/** Whether the document is a Compose file. */
export function isCompose(field: Field): boolean {
  return field.names().some((name) => name === 'services' || name.startsWith('x-weir'));
}

/**
 * Returns the rules of a Compose file, from `x-weir-policy` at the top level and in services. Rules in a service
 * apply to that service, also if it has them from an alias, a merge key or `extends`. If the file has a project name, the rules
 * get it as a label, so that the next import of the file replaces them all. Other parts of the file are ignored.
 */
export function parseCompose(file: Field): Rule[] {
  const nameField = findMember(file, 'name');
  const project = nameField === undefined ? undefined : parseProject(nameField);
  const topLevel = findMember(file, POLICY);
  const services = readServices(file);
  const policies = [topLevel, ...services.map(({ policy }) => policy)].filter(
    (policy) => policy !== undefined,
  );
  rejectMisplacedPolicies(file, policies, true);
  if (policies.length === 0) return file.fail(`has no ${POLICY}`, 'add it at the top level or in a service');
  const rules = [
    ...(topLevel === undefined ? [] : parseRules(topLevel, { subject: parseSelector, peer: parseSelector })),
    ...services.flatMap((service) => parseService(service, project)),
  ];
  return project === undefined ? rules : rules.map((rule) => withStack(rule, project));
}

interface Service {
  name: string;
  policy: Field | undefined;
}

function readServices(file: Field): Service[] {
  const services = findMember(file, 'services');
  if (services === undefined || !services.isObject()) return [];
  const byName = new Map(services.children());
  return [...byName].map(([name, field]) => ({ name, policy: readPolicy(field, byName) }));
}

/** Returns the rules of a service, or those of the service in this file that it extends. */
function readPolicy(service: Field, services: ReadonlyMap<string, Field>): Field | undefined {
  const chain = new Set([service]);
  // The loop also visits the services that it adds, and so follows the whole chain.
  for (const each of chain) {
    const base = services.get(readBase(each) ?? '');
    if (base !== undefined) chain.add(base);
  }
  const [policy, inherited] = [...chain].flatMap((each) => findMember(each, POLICY) ?? []);
  if (inherited !== undefined)
    policy?.fail(
      'is in a service that also gets rules from extends',
      'keep the rules in one of both services',
    );
  return policy;
}

/** Returns the name of the service that this one `extends`; undefined if there is none, or if it is in another file. */
function readBase(service: Field): string | undefined {
  const base = findMember(service, 'extends');
  if (base === undefined || !base.isObject()) return base?.text();
  return findMember(base, 'file') === undefined ? findMember(base, 'service')?.text() : undefined;
}

function parseProject(field: Field): string {
  const name = field.text();
  if (PROJECT_NAME.test(name)) return name;
  return field.fail(
    `${quote(name)} is not a valid project name`,
    'write it in lower case without variables, or remove it',
  );
}

/** Parses the rules of a service. They need the project name, or they would apply to such a service in every project. */
function parseService({ name, policy }: Service, project: string | undefined): Rule[] {
  if (policy === undefined) return [];
  if (project === undefined) {
    return policy.fail(
      'is in a file without a project name',
      `add name: at the top level, or move ${POLICY} there`,
    );
  }
  if (!isLabelValue(name))
    policy.fail(`is in service ${quote(name)}, whose name is not a valid label value`, 'rename the service');
  const matchLabels = { 'com.docker.compose.project': project, 'com.docker.compose.service': name };
  return parseRules(policy, { subject: parseSelector, peer: parseSelector, fixedSubject: { matchLabels } });
}

function parseRules(field: Field, dialect: Dialect): Rule[] {
  return (field.isObject() ? [field] : field.list()).map((rule) => parseRule(rule, dialect));
}

function findMember(field: Field, name: string): Field | undefined {
  return field.children().find(([key]) => key.toLowerCase() === name)?.[1];
}

/**
 * Rejects policy in other places of the file, which would be ignored silently. The top level may define anchors. `read` are
 * the policies that were found in the right places.
 */
function rejectMisplacedPolicies(field: Field, read: readonly Field[], isTopLevel = false): void {
  for (const [key, value] of field.children()) {
    const name = key.toLowerCase();
    if (!name.startsWith('x-weir')) rejectMisplacedPolicies(value, read);
    else if (name === POLICY ? !read.some((each) => each.isSame(value)) : !(isTopLevel && value.hasAlias()))
      value.fail('is not allowed here', `put ${POLICY} at the top level or in a service`);
  }
}
