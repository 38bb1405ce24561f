import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { ownLabels } from '../labels/own-labels.test-support.ts';
import { DockerClient } from './docker-client.ts';

/** The `IPAMConfig` of each container's second network. */
const CONFIGS: Record<string, object | null> = {
  plain: null,
  empty: { IPv4Address: '' },
  ip: { IPv4Address: '10.210.0.9', IPv6Address: '' },
  ip6: { IPv6Address: 'fd00::9' },
};

test('a container is restarted for a new address, unless it has a fixed one on any network', async (context) => {
  const folder = temporaryFolder();
  const socketPath = join(folder, 'docker.sock');
  const restarted: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    const [, name = '', action] = /containers\/(\w+)\/(\w+)/.exec(url) ?? [];
    const Networks = { first: {}, second: { IPAMConfig: CONFIGS[name] } };
    if (action === 'restart') restarted.push(name);
    response
      .writeHead(action === 'restart' ? 204 : 200)
      .end(JSON.stringify({ NetworkSettings: { Networks } }));
  }).listen(socketPath);
  context.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const client = new DockerClient({ socketPath, labels: ownLabels({ mode: 'count' }) });
  const answers: boolean[] = [];
  for (const name of Object.keys(CONFIGS)) answers.push(await client.restartForAddress(name));
  assert.deepEqual(answers, [true, true, false, false]);
  assert.deepEqual(restarted, ['plain', 'empty']);
});
