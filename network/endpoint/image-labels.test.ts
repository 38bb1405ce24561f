import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CONTAINER_LABELS } from '../../base/core/index.ts';
import { confirmedKeys, countedLabels, type Labels, needsImage, ownKeys } from './image-labels.ts';

const MODES = ['count', 'ignore'] as const;
/** Not taken from the registry: any other label may allow something, also one that is added later. */
const DENYING: Labels = {
  'weir.egress-deny': 'ads.example.com',
  'weir.inspect': 'all',
  'weir.deny-response': 'icmp',
  'weir.only-labels': 'true',
};
const RULES: Labels = { 'weir.ingress': 'web:80', 'weir.egress': 'db:5432' };
const OTHERS = CONTAINER_LABELS.filter(({ key }) => !(key in DENYING || key in RULES));
const SERVICE = { 'com.docker.compose.project': 'shop', 'com.docker.compose.service': 'db' };
const TASK = { 'com.docker.swarm.service.name': 'db', 'com.docker.swarm.task.id': 'abc' };

for (const { key, example } of [...OTHERS, { key: 'weir.unknown', example: 'a' }])
  test(`${key} has no effect if it comes from the image, and counts if it is the container's own`, () => {
    const labels = { [key]: example };
    for (const mode of MODES) {
      assert.ok(needsImage(labels, mode));
      assert.deepEqual(countedLabels(labels, [], mode), { labels: {}, ignoredLabels: [key] });
      assert.deepEqual(countedLabels(labels, [key], mode), { labels });
    }
  });

test('labels that only deny count also from the image', () => {
  for (const mode of MODES) assert.deepEqual(countedLabels(DENYING, [], mode), { labels: DENYING });
});

test('an image cannot turn off a label that only denies by another value', () => {
  const labels = { 'weir.inspect': 'none', 'weir.deny-response': 'none', 'weir.only-labels': 'false' };
  assert.deepEqual(countedLabels(labels, [], 'count'), { labels: {}, ignoredLabels: Object.keys(labels) });
});

test('the rules of an image only restrict', () => {
  const imageRules = { ingress: 'web:80', egress: 'db:5432' };
  for (const mode of MODES) assert.deepEqual(countedLabels(RULES, [], mode), { labels: {}, imageRules });
});

test('other labels of the image count unless the setting ignores them', () => {
  const labels = { role: 'api', tier: 'back' };
  assert.deepEqual(countedLabels(labels, ['tier'], 'count'), { labels });
  assert.deepEqual(countedLabels(labels, ['tier'], 'ignore'), { labels: { tier: 'back' } });
  assert.deepEqual(
    MODES.map((mode) => needsImage(labels, mode)),
    [false, true],
  );
});

for (const [manager, named, proof] of [
  ['Compose', SERVICE, 'com.docker.compose.config-hash'],
  ['Swarm', { 'com.docker.swarm.service.name': 'db' }, 'com.docker.swarm.task.id'],
  ['a stack', { 'com.docker.stack.namespace': 'shop' }, 'com.docker.stack.image'],
] as const)
  test(`an image's labels of ${manager} count only beside one that users do not set by hand`, () => {
    const labels = { ...named, [proof]: '1' };
    assert.ok(needsImage(named, 'count'));
    assert.deepEqual(countedLabels(labels, [], 'count'), { labels: {} });
    assert.deepEqual(countedLabels(labels, [proof], 'count'), { labels });
  });

test("a project that is set by hand, or a label of Swarm, does not make the image's service count", () => {
  const own = { 'com.docker.compose.project': 'shop', ...TASK };
  assert.deepEqual(countedLabels({ ...SERVICE, ...own }, Object.keys(own), 'count'), { labels: own });
});

test("a label is the container's own if the image lacks it or has another value", () => {
  assert.deepEqual(ownKeys({ a: '1', b: '1', c: '' }, { a: '1', b: '2' }), ['b', 'c']);
});

test('labels of Compose and Swarm are confirmed only by the names that these give', () => {
  const labels = { ...SERVICE, ...TASK, 'weir.secrets': 'key' };
  const rows: [name: string, network: string, alias: string, confirmed: Labels][] = [
    ['shop-db-1', 'app', 'a', SERVICE],
    ['shop_db_1', 'app', 'a', SERVICE],
    ['mine', 'shop_front', 'db', SERVICE],
    ['db.1.abc', 'app', 'a', TASK],
    ['shop-db2-1', 'app', 'db', {}],
    ['mine', 'shop_front', 'web', {}],
    ['db.1.xyz', 'app', 'a', {}],
    ['web.1.abc', 'app', 'a', {}],
  ];
  for (const [name, network, alias, confirmed] of rows)
    assert.deepEqual(
      confirmedKeys(labels, name, new Map([[network, [alias]]])),
      Object.keys(confirmed),
      name,
    );
});
