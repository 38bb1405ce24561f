/** A port of localhost beside the host firewall. */
import assert from 'node:assert/strict';
import { IMAGE } from './containers.ts';
import { runSandbox, untilRelayed } from './sandbox-lab.ts';
import { scene } from './scene.ts';

const { test } = scene('l7');

test("a sandbox's report names the host firewall if that refuses a port of localhost", async (host) => {
  await host.weir('firewall', 'set', 'all:22');
  const { code, stderr } = await runSandbox(
    host,
    ['--allow', 'localhost:82', '--fail-on-denied'],
    ['--rm', IMAGE, 'sh', '-c', `${untilRelayed(82)}; curl -4s localhost:82; true`],
  );
  await host.weir('firewall', 'unset');
  assert.match(stderr, /weir: denied\n.*localhost:82[^]*the host firewall denies it/);
  assert.equal(code, 77);
});
