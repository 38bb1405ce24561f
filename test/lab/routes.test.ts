/** Holds the routes of a running agent against openapi.yaml. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { json } from 'node:stream/consumers';
import { type api, OPERATIONS } from '../../base/core/index.ts';
import { responseSchema, schemaErrors } from '../../base/core/schema.test-support.ts';
import { agentSocketOf } from './api.ts';
import type { LabHost } from './host.ts';
import { scene } from './scene.ts';

const { test } = scene('one host');
const STREAMS = new Set(['/v1/monitor', '/v1/kvstore/watch']);
/** Only the socket of the page's server has this path. */
const OF_PAGE_SERVER = '/v1/page/session';

async function send(host: LabHost, method: string, path: string): Promise<{ status: number; body: unknown }> {
  const outgoing = request({ socketPath: agentSocketOf(host), method, path, agent: false }).end();
  const [answer] = (await once(outgoing, 'response')) as [IncomingMessage];
  return { status: answer.statusCode!, body: await json(answer) };
}

test('every operation has a route', async (host) => {
  for (const [method, path] of Object.values(OPERATIONS)) {
    // the unknown parameter keeps it from running
    const { body } = await send(host, method, `${path.replace('{id}', '1')}?colour=red`);
    const expected = path === OF_PAGE_SERVER ? / is not part of the API/ : / unknown parameter /;
    assert.match(`${method} ${path} ${(body as api.Error).message}`, expected);
  }
});

test('what can be read has the described form', async (host) => {
  for (const [method, path] of Object.values(OPERATIONS)) {
    if (method !== 'get' || STREAMS.has(path)) continue;
    const { status, body } = await send(host, method, path.replace('{id}', '1'));
    assert.ok(status < 500, `${path}: ${JSON.stringify(body)}`);
    assert.deepEqual(schemaErrors(responseSchema(method, path, status), body), [], path);
  }
});
