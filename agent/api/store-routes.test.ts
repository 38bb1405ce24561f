import assert from 'node:assert/strict';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { listenOnSocket } from '../../base/core/index.ts';
import { sampleApi } from './sample.test-support.ts';

test('streams the entries of the store and their changes, without secrets', async (t) => {
  const folder = temporaryFolder();
  const socketPath = join(folder, 'api.sock');
  const listener = await listenOnSocket(sampleApi().app, socketPath);
  t.after(() => listener.close());
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get({ socketPath, path: '/v1/kvstore/watch', agent: false }, resolve).on('error', reject);
  });
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += String(chunk);
    if (text.split('\n').length > 3) break;
  }
  assert.deepEqual(
    text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as unknown),
    [
      { type: 'put', key: 'networks/shop', revision: 4, value: { Name: 'shop' } },
      { type: 'put', key: 'trust/authority', revision: 3, value: null },
      { type: 'delete', key: 'old', revision: 5, value: null },
    ],
  );
});
