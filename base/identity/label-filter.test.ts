import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../core/index.ts';
import { parseLabel } from './label.ts';
import { LabelFilter } from './label-filter.ts';

const COMPOSE = {
  'com.docker.compose.project': 'shop',
  'com.docker.compose.service': 'web',
  'com.docker.compose.container-number': '2',
  'com.docker.compose.config-hash': 'ab12',
  'com.docker.compose.image': 'sha256:1',
  'com.docker.compose.oneoff': 'False',
  'com.docker.compose.version': '2.24',
  'com.docker.compose.depends_on': '',
  'com.docker.compose.replace': 'x',
  'com.docker.compose.project.working_dir': '/srv',
  'com.docker.compose.project.config_files': 'compose.yaml',
};
const SWARM = {
  'com.docker.stack.namespace': 'shop',
  'com.docker.swarm.service.name': 'shop_web',
  'com.docker.swarm.service.id': 'a1',
  'com.docker.swarm.node.id': 'n1',
  'com.docker.swarm.task': '',
  'com.docker.swarm.task.id': 't1',
  'com.docker.swarm.task.name': 'shop_web.1',
};
const IMAGE = { 'org.opencontainers.image.created': 'now', maintainer: 'us', 'desktop.docker.io/binds': '1' };

/** Returns those of `keys` that are identity labels under a filter. */
function selectedKeys(spec: string, ...keys: string[]): string[] {
  return LabelFilter.parse(spec)
    .identityLabels(Object.fromEntries(keys.map((key) => [key, '1'])))
    .map((label) => label.replace(/^container:(.*)=1$/, '$1'));
}

test('by default all replicas of a Compose service have one identity', () => {
  assert.deepEqual(LabelFilter.parse().identityLabels({ ...COMPOSE, ...IMAGE, tier: 'front' }), [
    'container:com.docker.compose.project=shop',
    'container:com.docker.compose.service=web',
    'container:tier=front',
  ]);
});

test('by default all tasks of a Swarm service have one identity', () => {
  assert.deepEqual(LabelFilter.parse().identityLabels(SWARM), [
    'container:com.docker.stack.namespace=shop',
    'container:com.docker.swarm.service.name=shop_web',
  ]);
});

test('a container without labels has no identity labels', () => {
  assert.deepEqual(LabelFilter.parse().identityLabels({}), []);
});

test('a label with an empty value is kept', () => {
  assert.deepEqual(LabelFilter.parse().identityLabels({ flag: '' }), ['container:flag']);
});

const SPECS: { spec: string; keys: string[]; selected: string[]; name: string }[] = [
  {
    name: 'with an include, only included keys',
    spec: 'id app',
    keys: ['id', 'app', 'x'],
    selected: ['app', 'id'],
  },
  {
    name: 'with only excludes, all other keys',
    spec: '!tmp',
    keys: ['id', 'tmp', 'tmp.a'],
    selected: ['id'],
  },
  {
    name: 'matches at the start of the key',
    spec: 'app',
    keys: ['application', 'my-app'],
    selected: ['application'],
  },
  {
    name: 'an include wins if it matches more characters than the exclude',
    spec: '!a a\\.b',
    keys: ['a', 'a.b', 'a.c'],
    selected: ['a.b'],
  },
  {
    name: 'the include is compared with the shortest matching exclude',
    spec: '!a !a\\.b\\.c a\\.b',
    keys: ['a.b.c'],
    selected: ['a.b.c'],
  },
  { name: 'an exclude wins if both match the same length', spec: '!ab ab', keys: ['ab'], selected: [] },
  { name: 'items may be separated by commas', spec: 'id,app', keys: ['id', 'app'], selected: ['app', 'id'] },
  { name: 'an item may start with container:', spec: 'container:id', keys: ['id', 'x'], selected: ['id'] },
  {
    name: 'an exclude overrides a default include',
    spec: '!com\\.docker\\.compose\\.project$',
    keys: ['com.docker.compose.project', 'com.docker.compose.service', 'com.docker.compose.image', 'id'],
    selected: ['com.docker.compose.service', 'id'],
  },
  {
    name: 'an include overrides a default exclude',
    spec: '.* !secret',
    keys: ['maintainer', 'secret'],
    selected: ['maintainer'],
  },
];

for (const { name, spec, keys, selected } of SPECS) {
  test(`label filter ${spec}: ${name}`, () => assert.deepEqual(selectedKeys(spec, ...keys), selected));
}

test('ignores keys that are not valid in a label', () => {
  assert.deepEqual(LabelFilter.parse('.*').identityLabels({ '': 'x', 'a=b': 'x', 'a b': 'x', ok: 'x' }), [
    'container:ok=x',
  ]);
});

test('labels of a container always have the source container', () => {
  const forged = { 'weir:network': 'back', 'reserved:host': '', 'k8s:app': 'x' };
  const labels = LabelFilter.parse('.*').identityLabels(forged);
  assert.deepEqual(labels, ['container:k8s:app=x', 'container:reserved:host', 'container:weir:network=back']);
  assert.deepEqual(new Set(labels.map((label) => parseLabel(label).source)), new Set(['container']));
});

for (const spec of ['(', '!', 'id [', 'container:']) {
  test(`rejects the invalid label filter ${spec}`, () => {
    assert.throws(
      () => LabelFilter.parse(spec),
      (error) => error instanceof UserError && error.code === 'LABEL_FILTER_INVALID',
    );
  });
}
