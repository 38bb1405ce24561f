/**
 * Parses one rule of a policy file, in Cilium's format. A rule selects containers (`endpointSelector`) or hosts
 * (`nodeSelector`), and lists the traffic that it allows or denies for them. The parser refuses what would have no
 * effect or cannot be enforced. item.ts parses the elements of its `ingress` and `egress` lists.
 */
import { firewallRefusal } from '../own-entities.ts';
import { UserError } from '../../base/core/index.ts';
import {
  canonicalLabels,
  formatLabel,
  isLabelSource,
  NAME_LABEL,
  parseLabel,
} from '../../base/identity/index.ts';
import { portRequestKind } from '../requests/kinds.ts';
import type { IngressItem, LabelSelector, PortRule, Rule } from '../rule.ts';
import { type Field, quote } from './field.ts';
import { type ItemDialect, parseEgress, parseIngress, type SelectorParser } from './item.ts';
import { parseProtect } from './protect.ts';
import { readSelector } from './selector.ts';
import { members } from './shape.ts';

const FOR_CONTAINERS = 'remove it, or write a rule with an endpointSelector';
/** The fields in which `checkHostRule` looks for nested fields that a host rule cannot have. */
const NESTING = ['ingress', 'ingressdeny', 'toports'];

const RULE = {
  known: [
    'labels',
    'description',
    'endpointSelector',
    'nodeSelector',
    'ingress',
    'ingressDeny',
    'egress',
    'egressDeny',
    'enableDefaultDeny',
    'log',
    'protect',
  ],
} as const;
const MAX_LOG_VALUE = 32;

/** How to parse selectors, which depends on the format of the policy file. */
export interface Dialect extends ItemDialect {
  /** Parses `endpointSelector`: the endpoints to which the rule applies. */
  subject: SelectorParser;
  /** Selector for rules without an endpointSelector, as in a Compose service. */
  fixedSubject?: LabelSelector;
  /** Set if the rules belong to a kind of object that cannot select hosts. */
  isNamespaced?: true;
}

export function parseRule(field: Field, dialect: Dialect): Rule {
  const parts = members(field, RULE);
  const subjects = parts.nodeSelector
    ? { nodeSelector: parseHosts(field, parts.nodeSelector, dialect) }
    : { endpointSelector: parseSubjects(field, parts.endpointSelector, dialect) };
  const readIngress = (item: Field): object => parseIngress(item, dialect);
  const readEgress = (item: Field): object => parseEgress(item, dialect);
  const sections = {
    ...section('ingress', parts.ingress, (item) =>
      parseIngress(item, { ...dialect, hasSets: 'nodeSelector' in subjects }),
    ),
    ...section('ingressDeny', parts.ingressDeny, readIngress),
    ...section('egress', parts.egress, readEgress),
    ...section('egressDeny', parts.egressDeny, readEgress),
  };
  if (Object.keys(sections).length === 0) {
    return field.fail('has no effect', 'add ingress, egress, ingressDeny or egressDeny; [{}] allows no peer');
  }
  return {
    ...(parts.labels && { labels: parseRuleLabels(parts.labels) }),
    ...(parts.description && { description: parts.description.text() }),
    ...subjects,
    ...sections,
    ...(parts.enableDefaultDeny && { enableDefaultDeny: parseDefaultDeny(parts.enableDefaultDeny) }),
    ...(parts.log && { log: parseLog(parts.log) }),
    ...(parts.protect && { protect: parseProtect(parts.protect) }),
  };
}

function parseHosts(rule: Field, field: Field, { fixedSubject, isNamespaced }: Dialect): LabelSelector {
  if (fixedSubject !== undefined)
    field.fail(
      'is not allowed in a service: the rule applies to the service',
      'move the rule to the top level',
    );
  if (isNamespaced)
    field.fail('is not allowed in a CiliumNetworkPolicy', 'write a CiliumClusterwideNetworkPolicy');
  if (rule.names().includes('endpointselector'))
    field.fail('cannot be combined with endpointSelector', 'write one rule for hosts and one for containers');
  checkHostRule(rule);
  return parseNodeSelector(field);
}

function parseSubjects(
  rule: Field,
  field: Field | undefined,
  { subject, fixedSubject }: Dialect,
): LabelSelector {
  if (fixedSubject !== undefined) {
    field?.fail('is not allowed in a service: the rule applies to the service', 'remove it');
    return fixedSubject;
  }
  if (field !== undefined && !field.isEmpty()) return subject(field);
  return rule.fail('has no endpointSelector', 'add one; {} selects every endpoint');
}

function section<Name extends string>(
  name: Name,
  field: Field | undefined,
  parseItem: (field: Field) => object,
): Partial<Record<Name, object[]>> {
  if (field === undefined) return {};
  const items = field.listOrEmpty();
  if (items.length === 0) return field.fail('is empty', 'write [{}] to allow no peer, or remove it');
  const parsed = items.map(parseItem);
  const checked = name.endsWith('Deny')
    ? parsed.map((item, at) => readDenial(items[at] ?? field, item))
    : parsed;
  return { [name]: checked } as Partial<Record<Name, object[]>>;
}

/** Returns the item of a deny rule. It accepts the authentication mode `disabled`, which changes nothing there. */
function readDenial(field: Field, { authentication, ...item }: IngressItem): object {
  if ((authentication?.mode ?? 'disabled') !== 'disabled')
    field.fail('has authentication in a deny rule', 'move it to an entry of ingress or egress');
  checkDenial(field, item);
  return item;
}

function checkDenial(field: Field, item: object): void {
  if (Object.keys(item).length === 0) field.fail('denies no peer', 'write entity "all" to deny all peers');
  if ('toFQDNs' in item)
    field.fail('has toFQDNs in a deny rule', 'a name can have addresses in common with others');
  const { toPorts = [] } = item as { toPorts?: PortRule[] };
  if (toPorts.some(({ rules }) => rules?.dns !== undefined))
    field.fail('has DNS rules in a deny rule', 'list the allowed names in egress');
  if (toPorts.some((each) => portRequestKind(each) !== undefined))
    field.fail('has rules on requests in a deny rule', 'list the allowed requests in ingress or egress');
  const requires = Object.keys(item).find((name) => name.endsWith('Requires'));
  if (requires === undefined) return;
  field.fail(
    `has ${requires} in a deny rule`,
    `${requires} restricts what is allowed; move it to ingress or egress`,
  );
}

function parseDefaultDeny(field: Field): { ingress?: boolean; egress?: boolean } {
  const { ingress, egress } = members(field, { known: ['ingress', 'egress'] });
  return { ...(ingress && { ingress: ingress.boolean() }), ...(egress && { egress: egress.boolean() }) };
}

function parseLog(field: Field): { value: string } {
  const { value } = members(field, { known: ['value'] });
  if (value === undefined) return field.fail('has no value', 'write {value}');
  const text = value.text();
  if (text.length <= MAX_LOG_VALUE && !/\p{C}/u.test(text)) return { value: text };
  return value.fail(
    `${quote(text)} is not a valid log value`,
    `write at most ${MAX_LOG_VALUE} printable characters`,
  );
}

function parseRuleLabels(field: Field): string[] {
  return canonicalLabels(field.listOrEmpty().map(parseRuleLabel));
}

/** Parses `source:key=value` or `{key, value, source}`. */
function parseRuleLabel(field: Field): string {
  const text = field.isObject() ? labelOfObject(field) : field.text();
  try {
    const [label] = canonicalLabels([text]);
    if (label !== undefined && !/\p{Cc}/u.test(label)) return label;
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
  }
  return field.fail(`${quote(text)} is not a valid label`, 'write "key=value" or {key, value, source}');
}

function labelOfObject(field: Field): string {
  const parts = members(field, { known: ['key', 'value', 'source'] });
  if (parts.key === undefined) return field.fail('has no key', 'write {key, value, source}');
  const key = parts.key.text();
  if (key.includes('=')) parts.key.fail(`${quote(key)} contains "="`, 'write {key, value, source}');
  return formatLabel({ source: parseSource(parts.source), key, value: parts.value?.text() ?? '' });
}

function parseSource(field: Field | undefined): string {
  const source = field?.text() ?? '';
  if (source === '' || isLabelSource(source)) return source === '' ? 'unspec' : source;
  return (
    field?.fail(`${quote(source)} is not a label source`, 'write container, k8s, any or unspec') ?? source
  );
}

// What is special about a rule with a `nodeSelector`.

/** Fields that a rule for hosts cannot have, in lower case, with the reason. */
const REFUSED = new Map([
  ['egress', 'the host firewall has no rules on egress'],
  ['egressdeny', 'the host firewall has no rules on egress'],
  ['authentication', 'the host firewall authenticates no peers'],
  ['fromrequires', 'the host firewall has no requirements'],
  ...['rules', 'servernames', 'terminatingtls', 'originatingtls'].map((name): [string, string] => [
    name,
    'the host firewall has no rules on requests',
  ]),
]);

export function parseNodeSelector(field: Field): LabelSelector {
  return readSelector(field, (value, written) => {
    const key = written.replace(/^(k8s|any|node):/, '');
    if (key === NAME_LABEL || !/^[a-z0-9]+:./.test(key) || /[=\s\p{Cc}]/u.test(key)) return key;
    return value.fail(
      `hosts have no label ${quote(written)}`,
      `write ${NAME_LABEL}, or a key of the setting node-labels, such as ${quote(parseLabel(key).key)}`,
    );
  });
}

/** Rejects the fields of a rule that have no meaning for a host. */
export function checkHostRule(field: Field): void {
  for (const [key, value] of field.isObject() ? field.entries() : []) {
    const name = key.toLowerCase();
    const reason = REFUSED.get(name);
    if (reason !== undefined) value.fail(`cannot be combined with nodeSelector: ${reason}`, FOR_CONTAINERS);
    for (const each of name === 'fromentities' ? value.listOrEmpty() : []) {
      const refusal = firewallRefusal(each.text());
      if (refusal !== undefined) each.fail(...refusal);
    }
    if (NESTING.includes(name)) for (const each of value.listOrEmpty()) checkHostRule(each);
  }
}
