import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sampleFlow } from './sample.test-support.ts';
import { responseSchema, schemaErrors, schemaOf } from '../../base/core/schema.test-support.ts';

test('a flow and a lost record match the schema of a monitor record', () => {
  assert.deepEqual(schemaErrors(schemaOf('Flow'), sampleFlow), []);
  assert.deepEqual(schemaErrors(schemaOf('MonitorRecord'), sampleFlow), []);
  assert.deepEqual(schemaErrors(schemaOf('MonitorRecord'), { type: 'lost', count: 1 }), []);
});

for (const { name, value, error } of [
  { name: 'a missing field', value: { ...sampleFlow, summary: undefined }, error: /summary/ },
  { name: 'an unknown field', value: { ...sampleFlow, more: 1 }, error: /additional properties/ },
  { name: 'a wrong type', value: { ...sampleFlow, length: 1.5 }, error: /^\/length: must be integer/ },
  {
    name: 'a value that is not in the enum',
    value: { ...sampleFlow, verdict: 'maybe' },
    error: /^\/verdict: must be equal to one/,
  },
]) {
  test(`${name} is an error`, () => {
    const errors = schemaErrors(schemaOf('Flow'), value);
    assert.match(errors.join(), error);
  });
}

test('finds the response schema by status, or the default one', () => {
  assert.deepEqual(schemaErrors(responseSchema('get', '/v1/version', 503), { code: 'X', message: 'y' }), []);
  assert.notDeepEqual(
    schemaErrors(responseSchema('get', '/v1/version', 200), { code: 'X', message: 'y' }),
    [],
  );
});
