/** Large address sets are written in parts, before and after the change that needs them. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { TableContent } from '../../base/kernel/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { entriesOf } from '../block/host.test-support.ts';
import { Host, ruleOf } from './firewall.test-support.ts';

const OFFICE = ruleOf('@office:22');

/** The name of a set has the digest of its addresses. */
const setNames = (content?: TableContent): string[] | undefined => content?.sets.map(({ name }) => name);

/** Starts a firewall whose table needs two parts for a set, and notes its steps. */
async function start(context: TestContext, rules = [ruleOf('world:80')]) {
  const host = new Host(context);
  host.sets.set('office', entriesOf('20.0.0.1')).set('vpn', entriesOf('20.0.0.5'));
  const firewall = await host.start(rules);
  const [steps, staged] = [[] as string[], [] as TableContent[]];
  let parts = 0;
  Object.assign(host.table, {
    stage: (content: TableContent | undefined) => {
      steps.push(content === undefined ? 'unstage' : 'stage');
      if (content !== undefined) staged.push(content);
      parts = 2;
      return true;
    },
    write: (content: TableContent) => {
      steps.push('write');
      host.table.content = content;
    },
    writePart: () => steps.push('part') > 0 && --parts > 0,
    resume: () => void steps.push('resume'),
  });
  return { host, firewall, steps, staged };
}

test('the sets of new rules are written before these, and are not deleted if the rules follow at once', async (context) => {
  const { host, firewall, steps, staged } = await start(context);
  await firewall.prepareRules([ruleOf('world:25')]);
  assert.equal(steps.length, 0);
  const former = host.table.content;
  await firewall.prepareRules([OFFICE]);
  assert.deepEqual(steps.splice(0), ['stage', 'write', 'part', 'part']);
  assert.equal(host.table.content, former);
  firewall.apply([OFFICE], () => {});
  await until('the end of the preparation', () => steps.includes('unstage'));
  assert.deepEqual(steps, ['write', 'unstage', 'write']);
  assert.deepEqual(setNames(staged[0]), setNames(host.table.content));
  await firewall.close();
});

test('the next version of a set is written in advance, beside the other sets', async (context) => {
  const { host, firewall, staged } = await start(context, [ruleOf('@office:22, @vpn:80')]);
  const next = entriesOf('20.0.0.9');
  await firewall.prepareSet('office', next);
  host.sets.set('office', next);
  firewall.followSets();
  assert.deepEqual(setNames(staged[0]), setNames(host.table.content));
  await firewall.close();
});

test('a firewall that is closed writes no set', async (context) => {
  const { firewall, steps } = await start(context);
  await firewall.close();
  await firewall.prepareRules([OFFICE]);
  assert.deepEqual(steps, []);
});

test('postponed work is done in parts, and at once if a part keeps failing', async (context) => {
  const { host, firewall, steps } = await start(context);
  const { table } = host;
  let left = 3;
  table.catchUp = () => (table.isBehind = steps.push('catch up') > 0 && --left > 0);
  table.isBehind = true;
  firewall.repair();
  firewall.repair();
  await until('the last write', () => steps.length >= 6);
  assert.deepEqual(steps.splice(0), ['write', 'write', 'catch up', 'catch up', 'catch up', 'write']);
  table.catchUp = () => assert.fail('no memory');
  table.isBehind = true;
  table.resume = () => void (table.isBehind = false);
  firewall.repair();
  await until('the rest is left to the next write', () => !table.isBehind);
  await firewall.close();
});

test('an agent that ends while it rebuilds the table finishes that first', async (context) => {
  const { host, firewall, steps } = await start(context);
  host.table.isRebuilding = true;
  await firewall.close();
  assert.deepEqual(steps, ['resume', 'write']);
});

test('a mode other than off has its sets written in advance', async (context) => {
  const { firewall, steps } = await start(context, [OFFICE]);
  await firewall.setMode('off');
  assert.deepEqual(steps.splice(0), ['write']);
  await firewall.setMode('enforce');
  assert.deepEqual(steps.slice(0, 5), ['stage', 'write', 'part', 'part', 'write']);
  await firewall.close();
});

test('rules whose sets need no parts cause no write in advance', async (context) => {
  const { host, firewall, steps } = await start(context);
  host.table.stage = () => false;
  await firewall.prepareRules([OFFICE]);
  await firewall.close();
  assert.deepEqual(steps, []);
});

test('the table is written again after a part has failed, and the remaining parts follow', async (context) => {
  const { host, firewall, steps } = await start(context);
  context.mock.method(host.table, 'writePart', () => assert.fail('the table is gone'), { times: 1 });
  await firewall.prepareRules([OFFICE]);
  assert.deepEqual(steps, ['stage', 'write', 'write', 'part', 'part']);
  await firewall.close();
});

test('postponed work waits until the policy is restored', async (context) => {
  const { host, firewall, steps } = await start(context);
  await firewall.close();
  host.table.isBehind = true;
  const catchUp = context.mock.method(host.table, 'catchUp', () => (host.table.isBehind = false));
  const next = host.open();
  await next.save();
  assert.deepEqual([steps, catchUp.mock.callCount()], [['resume', 'write'], 0]);
  await next.commit();
  await until('the table has caught up', () => !host.table.isBehind);
  await next.close();
});
