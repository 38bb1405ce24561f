import assert from 'node:assert/strict';
import test from 'node:test';
import { parsePolicy } from './parse.ts';

const parse = (protect: object) =>
  parsePolicy(JSON.stringify([{ endpointSelector: {}, egress: [{}], protect }]), 'f')[0]!.protect;

test('the field protect is kept whole, and one that was edited wrongly is refused', () => {
  const scope = {
    state: 'trial',
    since: 't',
    until: 'u',
    autoSeconds: 5,
    learnedSince: 'l',
    services: ['web'],
  };
  const entry = { action: 'deny', entry: 'a.io', decision: 'd', group: 'g', until: 'u', reason: 'r' };
  assert.deepEqual(parse({ scope, entries: [entry] }), { scope, entries: [entry] });
  for (const wrong of [
    { scope: { ...scope, state: 'on' } },
    { scope: { ...scope, autoSeconds: 0 } },
    { scope: { state: 'off' } },
    { entries: [{ action: 'allow' }] },
    { entries: [{ ...entry, action: 'permit' }] },
  ])
    assert.throws(() => parse(wrong), /do not edit this field/);
});
