/** A change of the system clock does not affect delays in the agent. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import test from 'node:test';
import { until } from '../lab/run.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { call, Place } from './place.ts';

await enterEmptyNamespace();

const DAY_MS = 86_400_000;
/** Shifts the clock of the agent by the number in the file `clock`. */
const JUMP = `import { readFileSync } from 'node:fs';
  const now = Date.now;
  Date.now = () => now() + Number(readFileSync(process.env.CLOCK, 'utf8'));`;
const NETWORK = {
  NetworkID: '5'.repeat(64),
  Options: {},
  IPv4Data: [{ AddressSpace: 'local', Pool: '10.99.0.0/24', Gateway: '' }],
  IPv6Data: [],
};

for (const [where, jump] of [
  ['forwards', DAY_MS],
  ['back', -DAY_MS],
] as const) {
  test(`does not remove a network that Docker is creating when the clock is set ${where}`, async () => {
    let events: ServerResponse | undefined;
    let comparisons = 0;
    const docker = createServer(({ url = '' }, response) => {
      response.writeHead(200, { 'Content-Type': 'application/json' });
      if (url.startsWith('/events')) {
        events = response;
        response.flushHeaders();
      } else {
        comparisons++;
        response.end('[]');
      }
    });
    await using place = new Place(docker);
    const clock = join(place.folder, 'clock');
    writeFileSync(clock, '0');
    const preload = `--import data:text/javascript,${encodeURIComponent(JUMP)}`;
    const { isReady } = await place.start({}, { env: { NODE_OPTIONS: preload, CLOCK: clock } });
    assert.ok(isReady);
    await call(place.plugin, '/NetworkDriver.CreateNetwork', NETWORK);
    writeFileSync(clock, String(jump));
    comparisons = 0;
    events?.end(); // the agent subscribes to events again and compares its state with Docker, repeatedly while a difference remains
    await until('four comparisons', async () => comparisons >= 4);
    const endpoint = {
      NetworkID: NETWORK.NetworkID,
      EndpointID: 'e1',
      Interface: { Address: '10.99.0.5/24' },
    };
    const created = await call<object>(place.plugin, '/NetworkDriver.CreateEndpoint', endpoint);
    assert.deepEqual(Object.keys(created), ['Interface'], JSON.stringify(created));
    docker.closeAllConnections();
  });
}
