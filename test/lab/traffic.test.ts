/** The bytes and connections that the datapath counts, as the metrics of real containers show them. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { scene } from './scene.ts';
import { Client, dial, Mirror, placeOf } from './sockets.ts';

const SIZE = 1_000_000;
/** Headers and acknowledgements, with room for retransmissions. */
const MOST = 1.5 * SIZE;
const IDLE = { network: 'shop', command: ['sleep', '1d'] };
const SERVERS = ['open', 'closed', 'silent'] as const;
const addresses = { open: '', closed: '', silent: '' };

const traffic = scene('one host', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  const run = (name: string): Promise<string> => start(host, name, IDLE);
  await Promise.all([run('client'), ...SERVERS.map(async (name) => (addresses[name] = await run(name)))]);
});

/** Returns the counts from the client to a server. */
async function countsOf(host: LabHost, server: string) {
  const samples = await callApi<api.MetricSample[]>(host, '/v1/metrics');
  const pair = samples.filter(
    ({ labels }) => labels['source'] === 'client' && labels['destination'] === server,
  );
  const value = (metric: string, direction?: string): number =>
    pair.find(({ name, labels }) => name === `weir_${metric}_total` && labels['direction'] === direction)
      ?.value ?? 0;
  return {
    bytes: ['sent', 'received'].map((direction) => value('traffic_bytes', direction)),
    connections: ['opened', 'accepted', 'refused'].map((outcome) => value(`connections_${outcome}`)),
  };
}

/** Waits until SIZE bytes in each direction and these connections are counted. */
function transferred(host: LabHost, server: string, connections: number[]): Promise<void> {
  return eventually(async () => {
    const counts = await countsOf(host, server);
    assert.deepEqual(counts.connections, connections);
    for (const bytes of counts.bytes) assert.ok(bytes > SIZE && bytes < MOST, `${bytes} bytes`);
  });
}

async function refuse(host: LabHost, address: string): Promise<void> {
  const [error] = await once(dial(await placeOf(host, 'client'), address, 7000).resume(), 'error');
  assert.equal(error.code, 'ECONNREFUSED');
}

traffic.test('counts the bytes of an open connection, and refused and unanswered ones', async (host) => {
  const [from, open, silent] = await Promise.all(
    ['client', 'open', 'silent'].map((name) => placeOf(host, name)),
  );
  using _ = new Mirror(open!, 7000);
  using client = new Client(from!, addresses.open, 7000);
  assert.match(await client.get('/', SIZE), /^200/);
  await refuse(host, addresses.closed);
  await host.run([
    'nsenter',
    '-t',
    String(silent!.pid),
    '-n',
    'ip',
    'route',
    'add',
    'blackhole',
    `${client.socket.localAddress}`,
  ]);
  using unanswered = new Client(from!, addresses.silent, 7000);
  await transferred(host, 'open', [1, 1, 0]);
  await eventually(async () => {
    assert.deepEqual((await countsOf(host, 'closed')).connections, [1, 0, 1]);
    assert.deepEqual((await countsOf(host, 'silent')).connections, [1, 0, 0]);
  });
  assert.equal(unanswered.socket.destroyed, false);
});

traffic.test.long('counts a connection through the proxy once, and a refusal behind it', async (host) => {
  const guarded = await start(host, 'guarded', { ...IDLE, labels: ['weir.ingress=client:7000 GET /'] });
  await refuse(host, guarded);
  using _ = new Mirror(await placeOf(host, 'guarded'), 7000);
  using client = new Client(await placeOf(host, 'client'), guarded, 7000);
  assert.match(await client.get('/', SIZE), /^200/);
  await transferred(host, 'guarded', [2, 1, 1]);
});

traffic.test.long(
  'the next agent gets what has passed while none ran, and nothing from before',
  async (host) => {
    using _ = new Mirror(await placeOf(host, 'open'), 7001);
    await host.killAgent();
    using client = new Client(await placeOf(host, 'client'), addresses.open, 7001);
    assert.match(await client.get('/', SIZE), /^200/);
    await host.agent();
    await transferred(host, 'open', [1, 1, 0]);
  },
);
