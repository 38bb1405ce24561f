import assert from 'node:assert/strict';
import test from 'node:test';
import { DeclaredRules } from './declared-rules.ts';
import { refusalOf } from './refusal.test-support.ts';
import {
  checkExemptNames,
  checkSandboxLabels,
  inspectLabels,
  onlyLabels,
  rejectsDenied,
  sandboxLabels,
} from './sandbox-labels.ts';

const INSPECT = { 'weir.inspect': 'all' };

for (const [labels, refusal] of [
  [{ 'weir.inspect': 'true' }, /^label weir\.inspect: "true" is not valid \(write weir\.inspect=all, or/],
  [{ 'weir.deny-response': 'reject' }, /write weir\.deny-response=icmp/],
  [{ 'weir.no-inspect': 'a.io' }, /add weir\.inspect=all/],
  [{ ...INSPECT, 'weir.no-inspect': 'a.io, https://b.io:443/' }, /entry 2 .* \(write b\.io\)/],
  [{ ...INSPECT, 'weir.no-inspect': '192.0.2.1' }, /is not a DNS name \(write names such as/],
  [{ ...INSPECT, 'weir.no-inspect': 'A.io., *.b.io', 'weir.only-labels': 'true' }, /^$/],
  [{}, /^$/],
  [{ ...INSPECT, 'weir.no-inspect': '', 'weir.ingress': 'none', 'weir.secrets': 'a', inspect: '1' }, /^$/],
] as const)
  test(`checks the labels ${JSON.stringify(labels)}`, () => {
    assert.match(
      refusalOf(() => checkSandboxLabels(labels)),
      refusal,
    );
  });

test('the identity label does not depend on the order or case of exempt names', () => {
  assert.deepEqual(inspectLabels({ ...INSPECT, 'weir.no-inspect': 'B.io.\r\n*.a.io, b.io' }), [
    'weir:inspect=all except *.a.io,b.io',
  ]);
});

test('an exempt name must have neither HTTP rules on port 443 nor a secret', () => {
  const declared = new DeclaredRules({
    mode: 'on',
    optionsOf: () => ({}),
    checksServerNames: true,
    namesOfSecret: () => ['*.a.io'],
  });
  const refusalFor = (label: string): string =>
    refusalOf(() => checkExemptNames(declared.of([label, 'weir:inspect=all except x.a.io'])));
  assert.match(refusalFor('container:weir.egress=**.a.io:443 GET'), /exempts x\.a\.io, but its HTTP rules/);
  assert.match(refusalFor('weir:secret=key'), /but the secret key needs/);
  assert.equal(refusalFor('container:weir.egress=x.a.io, x.a.io:80 GET, y.a.io:443 GET'), '');
  assert.match(refusalFor('weir:egress-deny=x.a.io:443 PUT'), /exempts x\.a\.io, but its HTTP rules/);
  assert.equal(refusalFor('weir:egress-deny=x.a.io, x.a.io:80 PUT'), '');
});

test('a container has the effects of a sandbox only with their labels', () => {
  const effects = (labels: Record<string, string>): unknown[] => [
    rejectsDenied(labels),
    ...inspectLabels(labels),
    ...onlyLabels(labels),
  ];
  const always = [true, 'weir:only-labels=true'];
  assert.deepEqual(effects({ 'weir.only-labels': 'false', 'weir.no-inspect': 'a.io' }), [false]);
  assert.deepEqual(effects(sandboxLabels([])), [true, 'weir:inspect=all', always[1]]);
  assert.deepEqual(effects(sandboxLabels(['a.io', '10.0.0.1'])), [
    true,
    'weir:inspect=all except a.io',
    always[1],
  ]);
  for (const every of ['all', '*']) assert.deepEqual(effects(sandboxLabels(['a.io', every])), always);
  assert.deepEqual(Object.keys(sandboxLabels([])), [
    'weir.inspect',
    'weir.deny-response',
    'weir.only-labels',
  ]);
});
