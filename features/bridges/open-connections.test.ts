import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { mockConnections, type TcpSocket, type Tracked } from '../../base/kernel/connections.test-support.ts';
import { CtFlag } from '../../bpf/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import { addOpenConnections, type ConnectionSources } from './open-connections.ts';

const [WEB, DB, OF_WEIR, HOST, WORLD] = [
  '172.18.0.2',
  '172.18.0.3',
  '10.210.0.2',
  '172.18.0.1',
  '203.0.113.9',
];
const ENDPOINTS = new Map([
  [WEB, { owner: { identity: 300 }, endpointId: 2, isBridged: true as const }],
  [DB, { owner: { identity: 301 }, endpointId: 3, isBridged: true as const }],
  [OF_WEIR, { owner: { identity: 302 }, endpointId: 4 }],
]);
/** Only web's namespace exists. */
const NAMESPACE = '/dev/null';
/** The host's addresses at which web's ports are published. */
const PUBLISHED = new Map([
  [80, '0.0.0.0'],
  [81, '127.0.0.1'],
]);

/**
 * Admits web and db. Returns the new entries of the table, each as `IDENTITY/ENDPOINT` of both ends with the server's
 * port, and those of the history. The table has the connections to port 1 already.
 */
function admit(context: TestContext, tracked: Tracked[], sockets: TcpSocket[] = []) {
  mockConnections(context, sockets, tracked);
  const [table, history] = [[] as string[], [] as string[]];
  const sources = sketchOf<ConnectionSources>({
    endpoints: { sandboxOf: (address) => address },
    runtime: { namespaceOf: (sandbox) => (sandbox === WEB ? NAMESPACE : `${NAMESPACE}/ended`) },
    traffic: { add: ({ source, destination }) => void history.push(`${source} > ${destination}`) },
    datapath: {
      endpoints: { withAddress: (ip) => ENDPOINTS.get(ip), hasAddress: (ip) => ENDPOINTS.has(ip) },
      object: {
        maps: {
          ipcache: {
            get: ({ address }) => ({ identity: address === HOST ? RESERVED.host : RESERVED.world }),
          },
          published: {
            get: ({ port }) => (PUBLISHED.has(port) ? { address: PUBLISHED.get(port) } : undefined),
          },
        },
      },
      conntrack: {
        addBridged: ({ destination: { port } }, entry) => {
          const client = `${entry.sourceIdentity}/${entry.sourceEndpoint}`;
          const server = `${entry.destinationIdentity}/${entry.destinationEndpoint}`;
          const mark = entry.flags === CtFlag.CT_HIDDEN ? ' hidden' : '';
          return port !== 1 && table.push(`${client} > ${server}:${port}${mark}`) > 0;
        },
      },
    },
  });
  addOpenConnections(sources, [sketchOf<Endpoint>({ addresses: [WEB, DB] })]);
  return { table, history };
}

test("netfilter's connections are added as they are at the port: a client's before NAT, and a server's after it", (context) => {
  const added = admit(context, [
    { source: `${WEB} 4000`, destination: `${WORLD} 443`, newSource: '192.0.2.1 4000' },
    { source: `${WORLD} 4001`, destination: '192.0.2.1 8080', newDestination: `${WEB} 80` },
    { source: `${WEB} 4002`, destination: `${OF_WEIR} 82` },
  ]);
  assert.deepEqual(added, {
    table: ['300/2 > 2/0:443', '2/0 > 300/2:80', '300/2 > 302/0:82'],
    history: [`${WEB} > ${WORLD}`, ` > ${WEB}`, `${WEB} > ${OF_WEIR}`],
  });
});

test('pings, the connections of others, and those that the table has already are not added', (context) => {
  const added = admit(context, [
    { protocol: 1, source: `${WEB} 0`, destination: `${WORLD} 0` },
    { source: `${HOST} 4000`, destination: `${WORLD} 443` },
    { source: `${WEB} 4001`, destination: `${WORLD} 1` },
  ]);
  assert.deepEqual(added, { table: [], history: [] });
});

test('a client that arrives through NAT, docker-proxy or from a weir network is hidden, as the programs see it', (context) => {
  const { table } = admit(context, [
    { source: `${DB} 4000`, destination: `${HOST} 8080`, newDestination: `${WEB} 80` },
    { source: `${OF_WEIR} 4001`, destination: `${WEB} 82` },
    ...[80, 81, 82].map((port) => ({ source: `${HOST} 4002`, destination: `${WEB} ${port}` })),
  ]);
  assert.deepEqual(table, [
    '301/3 > 1/0:8080',
    '2/0 > 300/2:80 hidden',
    '2/0 > 300/2:82 hidden',
    '2/0 > 300/2:80 hidden',
    '1/0 > 300/2:81',
    '1/0 > 300/2:82',
  ]);
});

test("within a bridge, the end that listens is the server, unless netfilter knows the connection's direction", (context) => {
  const sockets = [
    { local: '0.0.0.0 80' },
    { local: `${WEB} 80`, remote: `${DB} 4000` },
    { local: `${WEB} 4001`, remote: `${DB} 5432` },
    { local: `${WEB} 80`, remote: `${DB} 22` },
    { local: '127.0.0.1 4002', remote: '127.0.0.1 80' },
  ].map((each) => ({ ...each, namespace: NAMESPACE }));
  const { table } = admit(context, [{ source: `${WEB} 80`, destination: `${DB} 22` }], sockets);
  assert.deepEqual(table, ['300/2 > 301/3:22', '301/3 > 300/2:80', '300/2 > 301/3:5432']);
});
