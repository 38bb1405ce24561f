import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileHostPolicy, type HostPolicy, type Rule } from '../../policy/index.ts';
import { entriesOf } from '../block/host.test-support.ts';
import { ruleOf } from './firewall.test-support.ts';
import { findSetProblem, holdNamedSets, requireUnused } from './rule-checks.ts';

const policyOf = (list: string): HostPolicy => compileHostPolicy([ruleOf(list)], { name: 'one', labels: [] });

test('a rule needs its sets and the stack of the host, and a set in a rule must stay', () => {
  const sets = (name: string) => (name === 'office' ? entriesOf('192.0.2.1') : undefined);
  const problemOf = (list: string, skipsStack: boolean): string =>
    findSetProblem(policyOf(list), { sets, skipsStack })?.message ?? '';
  assert.deepEqual([problemOf('@office:80', false), problemOf('world:80', true)], ['', '']);
  assert.match(problemOf('@office:80, @home:80', false), /names @home, but this host has no such set/);
  assert.match(problemOf('@office:80', true), /host-routing: direct, @office admits nobody/);
  requireUnused(policyOf('@office:80'), 'home');
  assert.throws(() => requireUnused(policyOf('@office:80'), 'office'), { code: 'FIREWALL_SET' });
});

test('the sets are held while the rules of this host change and name one, and a new one must still exist', async () => {
  let held = 0;
  const sources = {
    hostFirewall: {
      policyOf: (rules: readonly Rule[]) => compileHostPolicy(rules, { name: 'one', labels: [] }),
    },
    storedLists: {
      set: (name: string) => (name === 'office' ? entriesOf('20.0.0.1') : undefined),
      holdSets: async () => (held++, { [Symbol.dispose]: () => void held-- }),
    },
  };
  const holds = async (before: Rule[], after: Rule[]): Promise<boolean> => {
    using _ = await holdNamedSets(sources, before, after);
    return held > 0;
  };
  const [office, gone] = [ruleOf('@office:22'), ruleOf('@gone:22')];
  assert.equal(await holds([], [ruleOf('world:80')]), false);
  assert.equal(await holds([], [ruleOf('@gone:22', 'two')]), false);
  assert.equal(await holds([], [office]), true);
  assert.equal(await holds([gone], [ruleOf('@gone:22, world:80')]), true);
  await assert.rejects(holds([], [gone]), { code: 'FIREWALL_SET' });
  assert.equal(held, 0);
});
