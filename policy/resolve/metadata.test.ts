import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseApiObject } from '../parse/api-object.ts';
import type { Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { effectiveRules } from './effective-rules.ts';

const CIDR = '169.254.169.254/32';

test('only a clusterwide object of Kubernetes can allow cloud metadata', () => {
  const spec = { endpointSelector: {}, egress: [{ toCIDR: [CIDR] }] };
  const staysDenied = (object: Parameters<typeof parseApiObject>[0]): boolean => {
    const { rules, problem } = parseApiObject(object);
    assert.equal(problem, undefined);
    const denial = { endpointSelector: {}, egressDeny: [{ toCIDR: [CIDR] }], isDefault: true as const };
    return effectiveRules(compile([...rules, denial]).rules, 'default').some(({ rule }) => rule.isDefault);
  };
  assert.equal(
    staysDenied({ kind: 'CiliumNetworkPolicy', name: 'a', namespace: 'shop', uid: 'u', spec }),
    true,
  );
  assert.equal(staysDenied({ kind: 'CiliumClusterwideNetworkPolicy', name: 'a', uid: 'u', spec }), false);
});

const ALLOW: Rule = { endpointSelector: {}, egress: [{ toCIDR: [CIDR] }] };
const DENY: Rule = { endpointSelector: {}, egressDeny: [{ toCIDR: [CIDR] }] };

/** Whether a denial of the address remains beside these rules and the built-in one. */
function isDenied(...rules: Rule[]): boolean {
  const compiled = compile([...rules, { ...DENY, isDefault: true }]).rules;
  return effectiveRules(compiled, 'default').some(({ rule }) => rule.egressDeny !== undefined);
}

test("an allow lifts only the built-in denial of cloud metadata, and not from an image's label", () => {
  assert.deepEqual(
    [isDenied(ALLOW), isDenied(ALLOW, DENY), isDenied({ ...ALLOW, layer: 'image' })],
    [false, true, true],
  );
});

test('if networks have rules for egress, cloud metadata is allowed only if each of them allows it', () => {
  const front = { ...ALLOW, layer: 'network front' };
  const back: Rule = { endpointSelector: {}, egress: [{ toEntities: ['world'] }], layer: 'network back' };
  assert.deepEqual([isDenied(front), isDenied(front, back), isDenied(ALLOW, back)], [false, true, true]);
});
