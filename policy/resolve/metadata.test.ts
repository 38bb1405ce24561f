import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseApiObject } from '../parse/api-object.ts';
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
