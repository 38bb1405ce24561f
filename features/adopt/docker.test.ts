import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import test from 'node:test';
import { Docker } from './docker.ts';

test('a container is inspected with the last API version that has its mac_address, if dockerd offers that', async (t) => {
  const socket = `\0weir-adopt-test-${process.pid}`;
  let version = {};
  const server = createServer(({ url }, response) =>
    response.end(JSON.stringify(url === '/version' ? version : { Id: url })),
  );
  t.after(() => server.close());
  await once(server.listen(socket), 'listening');
  for (const [MinAPIVersion, ApiVersion, prefix] of [
    ['1.12', '1.41', ''],
    ['1.44', '1.52', '/v1.51'],
    ['1.52', '1.60', ''],
  ]) {
    version = { MinAPIVersion, ApiVersion };
    assert.equal((await new Docker(socket).inspect('db'))?.Id, `${prefix}/containers/db/json`);
  }
});
