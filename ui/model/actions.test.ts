import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { Actions, HOUR_SECONDS } from './actions.ts';

const ENTRY = {
  id: 'abc',
  client: 'infra/grafana',
  server: 'stats.example',
  port: '443/tcp',
} as api.ReviewEntry;
const CHANGE = { revision: 7, scopes: [{ name: 'shop' }], added: [], removed: [], notes: [] };

function open(answers: Record<string, object>) {
  const sent: string[] = [];
  const actions = new Actions(async (path, body) => {
    sent.push(`${path} ${JSON.stringify(body)}`);
    if (answers[path] instanceof Error) throw answers[path];
    return answers[path] as never;
  });
  return { actions, sent };
}

test('a timed decision names the hosts that are behind, and can be undone', async () => {
  const { actions, sent } = open({ 'v1/review': { behind: ['far'] } });
  const done = await actions.decide(ENTRY, 'allow', HOUR_SECONDS);
  assert.match(done.warnings.join(), /may still apply on far/);
  await done.undo!();
  assert.deepEqual(sent, [
    'v1/review {"action":"allow","ids":["abc"],"seconds":3600}',
    'v1/review {"action":"undo","ids":["abc"]}',
  ]);
});

test('blocking an entry also denies its connection, and the undo takes both back', async () => {
  const otherHosts = [{ node: 'far', state: 'unconfirmed', messages: ['no answer'] }];
  const { actions, sent } = open({
    'v1/review': {},
    'v1/block/manual': { added: 1, warnings: [], otherHosts },
  });
  const done = await actions.blockAndDeny(ENTRY);
  assert.deepEqual(done.warnings, ['Host far has not confirmed it: no answer']);
  await done.undo!();
  assert.deepEqual(sent, [
    'v1/review {"action":"deny","ids":["abc"]}',
    'v1/block/manual {"add":["stats.example"]}',
    'v1/block/manual {"delete":["stats.example"]}',
    'v1/review {"action":"undo","ids":["abc"]}',
  ]);
});

test('the undo leaves a domain blocked that was blocked before', async () => {
  const { actions, sent } = open({ 'v1/review': {}, 'v1/block/manual': { added: 0, warnings: [] } });
  await (
    await actions.blockAndDeny(ENTRY)
  ).undo!();
  assert.doesNotMatch(sent.join(), /delete/);
});

test('a block that fails after the denial is reported as a denial only', async () => {
  const { actions, sent } = open({ 'v1/review': {}, 'v1/block/manual': new Error('the list is full') });
  const done = await actions.blockAndDeny(ENTRY);
  assert.match(`${done.text} ${done.warnings.join()}`, /^Denied.* is not blocked .*the list is full/);
  await done.undo!();
  assert.equal(sent.filter((line) => line.includes('undo')).length, 1);
});

test('a cut with a way around is not called a cut', async () => {
  const { actions } = open({
    'v1/cuts': { names: [], problems: ['web has a way around its cut'], notes: [] },
  });
  const { text, warnings } = await actions.cut(['web']);
  assert.deepEqual(
    [text, warnings],
    ['The cut is stored, but incomplete.', ['web has a way around its cut']],
  );
});

test('learning turns the bridges on first, and its undo returns to the revision before', async () => {
  const cutOff = [{ name: 'typo', reason: 'an invalid label' }];
  const { actions, sent } = open({
    'v1/bridges': { cutOff },
    'v1/protection': CHANGE,
    'v1/policy/revert': {},
  });
  const done = await actions.protect({ action: 'learn', all: true }, ['home']);
  assert.deepEqual(done.warnings, ['typo is cut off: an invalid label']);
  await done.undo!();
  assert.deepEqual(sent, [
    'v1/bridges {"on":true,"node":"home"}',
    'v1/protection {"action":"learn","all":true}',
    'v1/policy/revert {"revision":6}',
  ]);
});

test('a change without effect has no undo, which would revert an earlier one', async () => {
  const { actions } = open({ 'v1/protection': { ...CHANGE, scopes: [] } });
  assert.equal((await actions.protect({ action: 'learn', all: true })).undo, undefined);
});
