/** Subscribes to Docker's events on a host without free inotify instances. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import test from 'node:test';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';

const DRIVER = fileURLToPath(new URL('../../driver/index.js', import.meta.url));
/** Subscribes to Docker's events twice, prints each event, and checks that the limit is active. */
const FOLLOW = `
  import { watch } from 'node:fs';
  import { DockerClient } from '${DRIVER}';
  try { watch('/', () => {}); console.log('inotify works'); } catch (error) { console.log(error.code); }
  const client = new DockerClient({ socketPath: process.argv[1] });
  for (const _ of [1, 2])
    await client.watch(() => {}, ({ id }) => console.log(id), new AbortController().signal);`;
/**
 * The limit applies to a user namespace, so it does not affect the machine. The test maps all users into it, because the
 * checkout may be in a private home.
 */
const AFTER_MAPPING = 'echo && read -r _ && exec sh -c "$0" sh "$@"';
const LIMITED = 'echo 0 >/proc/sys/user/max_inotify_instances && exec "$@"';

test("receives Docker's events without inotify and leaves no connection open", async () => {
  const folder = temporaryFolder();
  const socket = join(folder, 'docker.sock');
  const server = createServer((_request, response) => {
    response.end(`${JSON.stringify({ Type: 'network', Action: 'create', Actor: { ID: 'n1' } })}\n`);
  }).listen(socket);
  await once(server, 'listening');
  try {
    const node = [process.execPath, '--input-type=module', '-e', FOLLOW, socket];
    const child = spawn('unshare', ['--user', 'sh', '-c', AFTER_MAPPING, LIMITED, ...node]);
    await once(child.stdout, 'data');
    for (const map of ['uid_map', 'gid_map'])
      writeFileSync(
        `/proc/${child.pid}/${map}`,
        readFileSync(`/proc/self/${map}`, 'utf8').replaceAll(/(\d+) +\d+/g, '$1 $1'),
      );
    child.stdin.end('\n');
    const [printed, complaints] = await Promise.all([text(child.stdout), text(child.stderr)]);
    assert.equal(printed, 'EMFILE\nn1\nn1\n', complaints);
    const count = await new Promise((resolve) => server.getConnections((_error, open) => resolve(open)));
    assert.equal(count, 0);
  } finally {
    server.close();
  }
});
