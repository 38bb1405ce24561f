import assert from 'node:assert/strict';
import { createServer, request as send } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { sampleApi } from './sample.test-support.ts';

const BODIES = [
  {
    method: 'PUT',
    path: '/v1/policy',
    body: '{"files":[{"name":"a.json","text":"[{\\"endpointSelector\\":{}}]"}],"replaceAll":true}',
  },
  { method: 'POST', path: '/v1/policy/validate', body: '{"files":[{"name":"a.json","text":"[]"}]}' },
  {
    method: 'POST',
    path: '/v1/policy/trace',
    body: '{"source":{"labels":["id=app2"]},"destination":{"endpoint":"1"},"dports":[{"port":80,"protocol":"TCP"}]}',
  },
];

/** A valid body with some bytes changed, removed or inserted. */
const mutated = fc
  .record({
    sample: fc.constantFrom(...BODIES),
    edits: fc.array(fc.tuple(fc.nat(200), fc.nat(3), fc.integer({ min: 0, max: 255 })), {
      minLength: 1,
      maxLength: 6,
    }),
  })
  .map(({ sample, edits }) => {
    let bytes = Buffer.from(sample.body);
    for (const [at, removed, byte] of edits) {
      const i = at % (bytes.length + 1);
      bytes = Buffer.concat([bytes.subarray(0, i), Buffer.from([byte]), bytes.subarray(i + removed)]);
    }
    return { ...sample, bytes };
  });

function exchange(
  port: number,
  method: string,
  path: string,
  bytes: Buffer,
): Promise<{ status: number; text: string }> {
  return new Promise((resolve, reject) => {
    const options = { port, method, path, headers: { 'content-length': bytes.length } };
    const outgoing = send(options, (incoming) => {
      let text = '';
      incoming.on('data', (chunk) => (text += String(chunk)));
      incoming.on('end', () => resolve({ status: incoming.statusCode!, text }));
    });
    outgoing.on('error', reject).end(bytes);
  });
}

test('mutated bodies get a valid response, and rejected ones do not reach the agent', async () => {
  const state = sampleApi();
  const server = createServer(state.app).listen(0, '127.0.0.1');
  await new Promise((resolve) => server.on('listening', resolve));
  const { port } = server.address() as AddressInfo;
  let refused = 0;
  try {
    await fc.assert(
      fc.property(mutated, async ({ method, path, bytes }) => {
        const before = state.calls.length;
        const { status, text } = await exchange(port, method, path, bytes);
        const answer = JSON.parse(text) as { code?: string; message?: string };
        assert.ok(status === 200 || (status >= 400 && status < 500), `${status} ${text}`);
        if (status === 200) return;
        refused += 1;
        assert.match(String(answer.code), /^[A-Z_]+$/);
        assert.match(String(answer.message), /^.+$/);
        const passed = state.calls.length - before;
        // a text with YAML anchors is parsed, and refused, before the agent gets it
        assert.ok(passed <= (answer.code === 'POLICY_INVALID' ? 1 : 0), `${passed} calls for ${text}`);
      }),
      { numRuns: sized(100, 500) },
    );
    assert.ok(refused > sized(50, 250), `${refused} were refused`);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});
