/** What precedes and follows a change of the policy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { DeclaredRules, type Rule } from '../../policy/index.ts';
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

test('what a change requires is checked even if it is forced', async () => {
  const host = await Host.start();
  host.policy.onRequire.add(async (_, after) => assert.fail(`cannot have ${namesOf(after)}`));
  await assert.rejects(host.add('a', undefined, { force: true }), { message: 'cannot have a' });
  assert.equal(host.policy.revision, 1);
});

test('a replacement of rules asks the host to accept only those that are new', async () => {
  const accepted: string[] = [];
  const target = {
    apply() {},
    check() {},
    accept: (rules: readonly Rule[]) => void accepted.push(namesOf(rules)),
  };
  const policy = new PolicyRepository({ records: memoryStore(), target });
  await policy.replace(() => rulesOf('a'), {});
  await policy.replace(() => rulesOf('a', 'b'), {});
  assert.deepEqual(accepted, ['a', 'b']);
});

test('a new revision counts as made here, and its confirmation or the revision of another host does not', async () => {
  const shared = memoryStore();
  const [single, one, two] = [await Host.start(), await Host.start(shared), await Host.start(shared)];
  await single.add('a', 60);
  assert.equal(single.policy.isMadeHere, true);
  await single.rollback.confirm();
  await one.add('a');
  await two.policy.catchUp();
  assert.deepEqual([single.policy.isMadeHere, two.policy.isMadeHere], [false, false]);
});

test("listeners prepare the cluster's rules before these are applied", async () => {
  const host = await Host.start(memoryStore());
  await host.policy.catchUp();
  const steps: string[] = [];
  host.policy.onPrepare.add(async (rules) => {
    await new Promise(setImmediate);
    steps.push(`"${namesOf(rules)}" after "${host.names}"`);
  });
  await host.add('a');
  assert.equal(steps[0], '"a" after ""');
});

test('what a check holds is released before a change is repeated after that of another host', async () => {
  const shared = memoryStore();
  const [one, two] = [await Host.start(shared), await Host.start(shared)];
  const steps: string[] = [];
  one.policy.onCheck.add(async (_before, _after, held) => {
    held.use({ [Symbol.dispose]: () => void steps.push('release') });
    if (steps.push('hold') === 1) await two.add('b');
  });
  await one.add('a');
  assert.deepEqual([steps, one.names], [['hold', 'release', 'hold', 'release'], 'b a']);
});

test('listeners prepare the rules of another host before these are applied', async () => {
  const shared = memoryStore();
  const [one, two] = [await Host.start(shared), await Host.start(shared)];
  const steps: string[] = [];
  two.policy.onPrepare.add(async (rules) => void steps.push(`"${namesOf(rules)}" after "${two.names}"`));
  await one.add('a');
  await two.policy.catchUp();
  assert.deepEqual(steps, ['"a" after ""']);
});
