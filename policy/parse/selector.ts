/**
 * Parses the label selectors of a policy file (`matchLabels` and `matchExpressions`), with which a rule chooses
 * containers. It refuses keys and values that no container can have, because such a selector would silently match
 * nothing.
 */
import {
  CLUSTER_LABEL,
  type Label,
  NAME_LABEL,
  SERIES_LABEL,
  NETWORK_LABEL,
  parseLabel,
} from '../../base/identity/index.ts';
import { type Field, quote } from './field.ts';
import { nearestName, suggest } from '../nearest-name.ts';
import type { LabelExpression, LabelSelector, Operator } from '../rule.ts';
import { members } from './shape.ts';

const OPERATORS: readonly Operator[] = ['In', 'NotIn', 'Exists', 'DoesNotExist'];
const NAME = /^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$/;
const PREFIX = /^[A-Za-z0-9]([-A-Za-z0-9.]{0,251}[A-Za-z0-9])?$/;
const POD_NAME = /^[-a-z0-9]{1,63}\/[-a-z0-9.]{1,253}$/;
/** Network names that Docker accepts. */
const NETWORK_NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,254}$/;
/** The labels with the name of a container, service or project. Docker allows these more than Kubernetes does. */
const OF_NAME =
  /^(weir:(name|series)|container:com\.docker\.(compose\.(project|service)|swarm\.service\.name|stack\.namespace))$/;
/** The labels whose values are lists of peers. */
const OF_RULES = /^container:weir\.(ingress|egress)$/;

/** Translates a key from the format of the policy file. */
type KeyTranslator = (field: Field, written: string) => string;

export function parseSelector(field: Field): LabelSelector {
  return readSelector(field, (_, written) => written);
}

/** Parses a selector whose keys have to be translated, such as those of Kubernetes. */
export function readSelector(field: Field, translate: KeyTranslator): LabelSelector {
  // Like Cilium, accepts a dot after this source.
  const keyOf: KeyTranslator = (value, written) =>
    translate(value, written.replace(/^reserved\./, 'reserved:'));
  if (field.isEmpty()) field.fail('is empty (null)', 'write {} to select all, or add matchLabels');
  const { matchLabels, matchExpressions } = members(field, { known: ['matchLabels', 'matchExpressions'] });
  return {
    ...(matchLabels && { matchLabels: parseMatchLabels(matchLabels, keyOf) }),
    ...(matchExpressions && {
      matchExpressions: matchExpressions.listOrEmpty().map((each) => parseExpression(each, keyOf)),
    }),
  };
}

function parseMatchLabels(field: Field, keyOf: KeyTranslator): Record<string, string> {
  const labels = new Map<string, string>();
  for (const [written, value] of field.isEmpty() ? [] : field.entries()) {
    const key = keyOf(value, written);
    if (labels.has(key)) value.fail(`is a duplicate of ${quote(key)}`, 'remove one of them');
    labels.set(key, parseValue(value, parseKey(value, key)));
  }
  // Object.fromEntries is safe for the key "__proto__".
  return Object.fromEntries(labels);
}

function parseExpression(field: Field, keyOf: KeyTranslator): LabelExpression {
  const parts = members(field, { known: ['key', 'operator', 'values'] });
  if (parts.key === undefined) return field.fail('has no key', 'write {key, operator, values}');
  const key = keyOf(parts.key, parts.key.text());
  const label = parseKey(parts.key, key);
  const operator = parseOperator(field, parts.operator);
  const values = parts.values?.listOrEmpty().map((value) => parseValue(value, label)) ?? [];
  if (operator === 'In' || operator === 'NotIn') {
    if (values.length > 0) return { key, operator, values };
    return (parts.values ?? field).fail(`has no values for ${operator}`, 'add at least one');
  }
  return values.length === 0 ? { key, operator } : field.fail(`has values for ${operator}`, 'remove values');
}

function parseOperator(field: Field, operator: Field | undefined): Operator {
  if (operator === undefined) return field.fail('has no operator', `use one of ${OPERATORS.join(', ')}`);
  const text = operator.text();
  const known = OPERATORS.find((name) => name.toLowerCase() === text.toLowerCase());
  return known ?? operator.fail(`${quote(text)} is not an operator`, suggest(text, OPERATORS));
}

/** Rejects keys that no endpoint can have, because the selector would never match. */
function parseKey(field: Field, text: string): Label {
  const label = readKey(text);
  if (label === undefined) {
    return field.fail(
      `${quote(text)} is not a valid label key`,
      'write [source:][prefix/]name; name has at most 63 letters, digits, - _ . and starts and ends with a letter or digit',
    );
  }
  const name = `${label.source}:${label.key}`;
  if (label.source === 'reserved' && name !== 'reserved:init') {
    return field.fail(
      `${quote(text)} does not select endpoints`,
      `use an entity, such as fromEntities: [world]`,
    );
  }
  if (label.source === 'weir' && ![NETWORK_LABEL, NAME_LABEL, SERIES_LABEL, CLUSTER_LABEL].includes(name)) {
    const meant = nearestName(name, [CLUSTER_LABEL]) ?? NETWORK_LABEL;
    return field.fail(
      `${quote(text)} is not a label of weir that rules can select`,
      `did you mean "${meant}"?`,
    );
  }
  if (!['any', 'container', 'k8s', 'reserved', 'weir'].includes(label.source)) {
    return field.fail(
      `endpoints have no labels with source ${label.source}`,
      'use container:, any: or weir:network',
    );
  }
  return label;
}

function readKey(text: string): Label | undefined {
  if (text === '' || /[=\s\p{Cc}]/u.test(text)) return undefined;
  if (/^[a-z0-9]+:$/.test(text)) return undefined;
  const label = parseLabel(text, 'any');
  const slash = label.key.lastIndexOf('/');
  const legal =
    NAME.test(label.key.slice(slash + 1)) && (slash < 0 || PREFIX.test(label.key.slice(0, slash)));
  return legal ? label : undefined;
}

function parseValue(field: Field, { source, key }: Label): string {
  const value = field.text();
  if (source === 'weir' && key === 'network') return parseNetworkName(field);
  const name = `${source}:${key}`;
  if (OF_RULES.test(name) || (OF_NAME.test(name) && /^[-\w.]+$/.test(value))) return value;
  if (isLabelValue(value) || (name === NAME_LABEL && POD_NAME.test(value))) return value;
  return field.fail(
    `${quote(value)} is not a valid label value`,
    'write at most 63 letters, digits, - _ . that start and end with a letter or digit',
  );
}

/** Whether a selector can match this label value. */
export function isLabelValue(text: string): boolean {
  return text === '' || NAME.test(text);
}

export function isNetworkName(text: string): boolean {
  return NETWORK_NAME.test(text);
}

export function parseNetworkName(field: Field): string {
  const name = field.text();
  if (isNetworkName(name)) return name;
  return field.fail(
    `${quote(name)} is not a valid network name`,
    'write the name that docker network ls shows',
  );
}
