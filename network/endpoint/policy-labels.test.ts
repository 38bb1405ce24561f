import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { Presets, type Rule } from '../../policy/index.ts';
import { memberOf } from './host.test-support.ts';
import { PolicyLabels } from './policy-labels.ts';

const NEXT = { join: async () => {}, leave: async () => {} };

function policyLabels(): PolicyLabels {
  return new PolicyLabels(
    { policyLabels: 'on', cloudMetadata: 'deny' },
    { findAny: () => undefined, policyOf: () => ({}) },
    silentLog,
  );
}

test('identities contain the container names in labels, also in those of the image', async () => {
  const labels = policyLabels();
  const membership = labels.before(NEXT);
  await membership.join(memberOf({ labels: { 'weir.egress': 'db:5432' } }));
  await membership.join(memberOf({ imageRules: { egress: 'cache:6379' } }));
  assert.deepEqual(
    ['db', 'cache', 'other'].map((name) => labels.hasName(name)),
    [true, true, false],
  );
});

test('retries a failed change of names, and no other container starts before it succeeds', async () => {
  const labels = policyLabels();
  const membership = labels.before(NEXT);
  const calls: (() => void)[] = [];
  labels.onNames.add(
    () => new Promise((resolve, reject) => calls.push(resolve, () => reject(new Error('full')))),
  );
  const join = (): Promise<void> => membership.join(memberOf({ labels: { 'weir.egress': 'db' } }));
  const first = join();
  const started: string[] = [];
  const second = join().then(() => started.push('second'));
  await new Promise(setImmediate);
  assert.deepEqual([calls.length, started], [2, []]);
  calls[1]!();
  await assert.rejects(first, /full/);
  await new Promise(setImmediate);
  assert.equal(calls.length, 4);
  calls[2]!();
  await second;
  assert.equal(labels.hasName('db'), true);
});

test('a container with a misspelt key of a rule does not start', async () => {
  const membership = policyLabels().before(NEXT);
  const keys = ['weir.egres', 'Weir.Egress', 'weir-egress', 'WEIR_EGRESS', 'weirEgress', 'weir/egress'];
  for (const key of [...keys, 'wier.egress', 'weir-egres', 'io.weir.egress', 'weir.policy.egress'])
    await assert.rejects(
      membership.join(memberOf({ labels: { [key]: 'none' } })),
      { hint: 'write weir.egress' },
      key,
    );
  await assert.rejects(membership.join(memberOf({ labels: { 'weir.ingress:api:80': '' } })), {
    hint: 'write weir.ingress',
  });
});

test('a container starts with similar labels of other tools, and with spaces in the value of a peer', async () => {
  const labels = {
    ...{
      'weir.service': 'web:80',
      'weir.note': '',
      'weir-version': '3',
      'weir-express': 'none',
      weir: 'none',
    },
    ...{ 'weir-ingress-class': 'nginx', 'web.ingress': 'api:80', egress: 'none', 'weird.egress': 'yes' },
    ...{ 'weir.egress': 'title=My App:80', 'weir.ingress': 'None' },
  };
  await assert.doesNotReject(policyLabels().before(NEXT).join(memberOf({ labels })));
});

test('a running container with a mistake in its labels stays in its services until it stops', async () => {
  const labels = policyLabels();
  const joined: string[] = [];
  const membership = labels.before({ ...NEXT, join: async ({ key }) => void joined.push(key) });
  const running = memberOf({ labels: { 'weir-egress': 'none' } });
  labels.isRestoring = true;
  await membership.join(running);
  labels.isRestoring = false;
  await membership.join(running);
  assert.deepEqual(joined, ['e', 'e']);
  assert.match(labels.problem ?? '', /cannot start again/);
  await membership.leave('e');
  assert.equal(labels.problem, undefined);
  await assert.rejects(membership.join(running), { code: 'POLICY_LABEL_INVALID' });
});

test('a check ahead of a start or of a network refuses a wrong rule, and one that the proxy cannot enforce', async () => {
  const require = (rules: readonly Rule[]): void =>
    assert.doesNotMatch(JSON.stringify(rules), /"http"/, 'no proxy');
  const labels = new PolicyLabels(
    { policyLabels: 'on', cloudMetadata: 'deny' },
    { findAny: () => undefined, policyOf: () => ({}) },
    silentLog,
    { checksServerNames: false, require },
  );
  for (const check of [
    (egress: string) => labels.checkAhead(memberOf({ labels: { 'weir.egress': egress } })),
    (egress: string) => labels.checkOptions('shop', { egress }),
  ]) {
    assert.match(JSON.stringify(await check('db:5432')), /"5432"/);
    await assert.rejects(check('db:99999'), { code: 'POLICY_LABEL_INVALID' });
    await assert.rejects(check('api:80 GET /'), /no proxy/);
  }
});

test('a check ahead reads the files of presets again only for rules that name a preset', async (context) => {
  const refresh = context.mock.fn(() => Promise.reject(new Error('reads the presets')));
  const labels = new PolicyLabels(
    { policyLabels: 'on', cloudMetadata: 'deny', presets: { current: new Presets([]), refresh } },
    { findAny: () => undefined, policyOf: () => ({}) },
    silentLog,
  );
  for (const check of [
    (egress: string) => labels.checkAhead(memberOf({ labels: { 'weir.egress': egress } })),
    (egress: string) => labels.checkOptions('shop', { egress }),
  ]) {
    await check('db:5432');
    await assert.rejects(check('@npm'), /reads the presets/);
  }
});

test('a check ahead accepts a wrong rule while rules in labels are off', async () => {
  const labels = new PolicyLabels(
    { policyLabels: 'off', cloudMetadata: 'allow' },
    { findAny: () => undefined, policyOf: () => ({}) },
    silentLog,
  );
  assert.deepEqual(await labels.checkAhead(memberOf({ labels: { 'weir.egress': 'db:99999' } })), []);
});
