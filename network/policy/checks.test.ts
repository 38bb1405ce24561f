/** What precedes and follows a change of the policy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { DeclaredRules } from '../../policy/index.ts';
import { MEANING } from './corrections.ts';
import { fileOf, Host, namesOf, rulesOf } from './host.test-support.ts';
import { PolicyRepository } from './repository.ts';

test('a listener can refuse an import or a deletion, unless it is forced', async () => {
  const host = await Host.start();
  await host.add('a');
  host.policy.onCheck.add(async (before, after) => assert.fail(`${namesOf(before)} > ${namesOf(after)}`));
  await assert.rejects(host.add('b'), { message: 'a > a b' });
  await assert.rejects(host.policy.delete('all'), { message: 'a > ' });
  await host.add('c', undefined, { force: true });
  assert.deepEqual(host.applied, ['', 'a', 'a c']);
});

test('rules that need something which the host lacks are not imported', async () => {
  const target = { apply() {}, check() {}, accept: () => assert.fail('no proxy') };
  const policy = new PolicyRepository({ records: memoryStore(), target });
  await assert.rejects(policy.import([fileOf('a')], { replaceAll: false }), /no proxy/);
  assert.equal(policy.revision, 1);
});

test('a plan has the result of an import without the rules that containers declare, and changes nothing', async () => {
  const host = await Host.start();
  await host.add('a');
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of([
    'container:weir.egress=none',
  ]);
  const parsed = { name: 'large', text: '', rules: [...declared, ...rulesOf('b')] };
  const { revision, before, after, imported } = host.policy.plan([parsed], { replaceAll: false });
  assert.deepEqual(
    [revision, ...[before, after, imported].map(namesOf), host.names],
    [2, 'a', 'a b', 'b', 'a'],
  );
});

for (const where of ['a single host', 'a host of a cluster'])
  test(`on ${where}, a revision is announced after the listeners have followed its rules`, async () => {
    const host = await Host.start(where === 'a single host' ? undefined : memoryStore());
    const events: string[] = [];
    host.policy.onApplied.add(async () => {
      await new Promise(setImmediate);
      events.push(`followed ${host.names}`);
    });
    host.policy.onChange.add(() => void events.push(`revision ${host.policy.revision}`));
    await host.add('a');
    assert.deepEqual(events, ['followed a', 'revision 2']);
  });

test('a stored policy keeps its former meaning as long as it has any corrected rule', async () => {
  const corrected = {
    labels: ['name=old'],
    endpointSelector: {},
    egress: [{ toPorts: [{ ports: [], serverNames: ['a.test'] }] }],
  };
  for (const stored of [{}, { meaning: 1 }]) {
    const local = memoryStore();
    await local.put('policy/rules', { revision: 5, rules: [corrected], ...stored });
    const host = await Host.start(undefined, local);
    await host.add('a');
    assert.deepEqual((await local.get('policy/rules'))?.value, { ...host.policy.state, ...stored });
    await host.policy.delete({ labels: ['name=old'] });
    assert.deepEqual((await local.get('policy/rules'))?.value, { ...host.policy.state, meaning: MEANING });
  }
});

test('a client that waits for a revision gets its answer with the change, not at its timeout', async (t) => {
  const [host, waiting] = [await Host.start(), new AbortController()];
  t.after(() => waiting.abort());
  const answer = host.policy.wait(2, 3_600_000, waiting.signal);
  await host.add('a');
  assert.deepEqual(await Promise.race([answer, new Promise(setImmediate)]), { revision: 2, reached: true });
});
