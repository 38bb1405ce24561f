import assert from 'node:assert/strict';
import test from 'node:test';
import { connection, preview, WEB_FOR_TWO } from '../../features/trace/preview.test-support.ts';
import { schemaErrors, schemaOf } from '../../base/core/schema.test-support.ts';

test('a preview with entries in each list has the format of the API', async () => {
  const withRequests = WEB_FOR_TWO.replace('TCP}]', 'TCP}], rules: {http: [{path: /a}]}');
  const answer = await preview(withRequests, [
    connection({}),
    connection({ destinationPort: 443 }),
    connection({ protocol: 1 }),
    connection({ source: '192.0.2.9', sourceIdentity: 2, destinationPort: 8080, published: true }),
  ]);
  for (const list of ['rules', 'changes', 'connections', 'requestChanges', 'resets'] as const)
    assert.ok(answer[list]?.length, list);
  assert.deepEqual(schemaErrors(schemaOf('PolicyPreview'), answer), []);
});
