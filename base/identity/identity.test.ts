import assert from 'node:assert/strict';
import test from 'node:test';
import { isCidrIdentity, isEndpointIdentity, isMeshIdentity, meshIdentity } from './identity.ts';
import { LabelFilter } from './label-filter.ts';
import { parseLabel } from './label.ts';
import { podIdentityLabels } from './pod-labels.ts';

test('a number belongs to containers of this cluster, to those of another one, to a CIDR, or to nothing', () => {
  const kindsOf = (id: number): string =>
    [isEndpointIdentity, isMeshIdentity, isCidrIdentity].map((is) => Number(is(id))).join('');
  const numbers = {
    '100': [256, 0xff_ffff],
    '110': [meshIdentity(1, 256), meshIdentity(126, 0xff_ffff)],
    '001': [0x100_0001, 0x1ff_ffff],
    '000': [255, 0x100_0000, meshIdentity(1, 255), meshIdentity(1, 0x100_0001), meshIdentity(127, 256)],
  };
  for (const [kinds, ids] of Object.entries(numbers))
    for (const id of ids) assert.equal(kindsOf(id), kinds, String(id));
});

test('labels with rules are part of the identity, whatever the filter excludes', () => {
  const labels = { 'weir.ingress': 'none', 'weir.egress': 'none', 'weir.other': 'x' };
  assert.deepEqual(LabelFilter.parse('!weir').identityLabels(labels), [
    'container:weir.egress=none',
    'container:weir.ingress=none',
  ]);
});

test('a key that only begins like a source has the default source', () => {
  assert.deepEqual(parseLabel('anyx=1', 'container'), { source: 'container', key: 'anyx', value: '1' });
});

test("a pod's identity has its valid labels, and those that change with each rollout only if a rule names them", () => {
  const labels = { app: 'web', 'a b': 'x', 'job-name': 'j', 'pod-template-hash': 'h' };
  assert.deepEqual(
    podIdentityLabels(labels, (key) => key === 'k8s:job-name'),
    ['k8s:app=web', 'k8s:job-name=j'],
  );
});
