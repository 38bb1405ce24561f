import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { ALLOWED, queryFor, socketPair } from './proxy/dns.test-support.ts';
import { withLength } from './proxy/stream.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { type Client, ServedContainer, type ServingParts } from './served-container.ts';

test("while domains are blocked, the filters keep all queries from Docker's server, also without a bridge", () => {
  const attached: string[] = [];
  const blockedNames = { isActive: true };
  const resolvers = {
    attach: (_path: string, { guarded }: { guarded: string }) => void attached.push(guarded),
  };
  const client = sketchOf<Client>({ hasRules: false, needsAgent: false });
  const held = { release: () => [] };
  const served = new ServedContainer(
    sketchOf<ServingParts>({ blockedNames, held, resolvers }),
    'path',
    client,
  );
  served.servers = [];
  served.update(client);
  blockedNames.isActive = false;
  served.update(client);
  assert.deepEqual(attached, ['lists', 'none']);
});

const SERVER = '127.0.0.99';

/** Serves a container with DNS rules. `ways` lists the places other than the host from which it has sent queries. */
function serve(isBridged: boolean, isQueriedInside: boolean) {
  const ways: string[] = [];
  const idle = () => Object.assign(new EventEmitter(), { close() {}, connect() {}, send() {} });
  const [listener, datagrams] = [idle(), idle()];
  const parts = {
    blockedNames: { isActive: false, refuse: () => undefined },
    bridgePorts: () => ({
      openAtPort: () => (ways.push('UDP at the port'), idle()),
      connectAtPort: () => (ways.push('TCP at the port'), new Socket().on('error', () => {})),
    }),
    datapath: {
      endpoints: { withAddress: () => ({ isBridged }) },
      object: { maps: { endpoint: new Map() } },
    },
    dnsRules: { ofForwarded: () => ALLOWED },
    files: {
      resolves: () => false,
      knowsAllNames: () => true,
      dnsServers: { isQueriedInside: () => isQueriedInside },
    },
    held: { release: () => [] },
    nameMap: { resolve: () => undefined },
    resolvers: {
      attach() {},
      takeConnections: () => listener,
      takeDatagrams: () => datagrams,
      takeUnanswered: () => [],
      openDatagrams: () => (ways.push('UDP in the container'), idle()),
    },
  };
  const client = { address: '10.0.0.2', owner: { labels: [] }, needsAgent: true, hasRules: true, isBridged };
  const served = new ServedContainer(parts as never, 'namespace', client as never);
  served.servers = [SERVER];
  served.update(client as never);
  datagrams.emit('message', queryFor('a.example'), { address: '127.0.0.1', port: 999 });
  return { served, listener, ways };
}

test('queries that Docker would send through a bridge enter it at the port', async (context) => {
  const { served, listener, ways } = serve(true, true);
  context.after(() => served.close());
  const [client, accepted] = await socketPair(context);
  listener.emit('connection', accepted);
  client.on('error', () => {}).write(withLength(queryFor('a.example')));
  await until('both queries', () => ways.length === 2);
  assert.deepEqual(ways, ['UDP at the port', 'TCP at the port']);
});

test('other queries leave from the host, because the container could forge the answers to its own sockets', () => {
  for (const { served, ways } of [serve(true, false), serve(false, true)]) {
    served.close();
    assert.deepEqual(ways, []);
  }
});
