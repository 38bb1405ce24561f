/** What is special about a rule with a `nodeSelector`. */
import { NAME_LABEL, parseLabel } from '../../base/identity/index.ts';
import { type Field, quote } from './field.ts';
import { readSelector } from './selector.ts';
import type { LabelSelector } from '../rule.ts';

const FOR_CONTAINERS = 'remove it, or write a rule with an endpointSelector';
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
/** The fields that contain those. */
const NESTING = ['ingress', 'ingressdeny', 'toports'];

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
    if (NESTING.includes(name)) for (const each of value.listOrEmpty()) checkHostRule(each);
  }
}
