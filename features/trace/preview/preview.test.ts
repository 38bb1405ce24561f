import assert from 'node:assert/strict';
import test from 'node:test';
import type { Connection } from '../../../network/datapath/index.ts';
import { ADDRESSES, connection, NAMED, preview, WEB_FOR_TWO } from '../preview.test-support.ts';

test('lists containers by name and external peers by label', async () => {
  const { changes, revision, count, rules } = await preview(WEB_FOR_TWO);
  assert.deepEqual([revision, count], [7, 1]);
  assert.deepEqual(
    rules.map(({ selector, endpoints }) => [selector, endpoints]),
    [['id=web', 1]],
  );
  const lines = changes.map(({ source, destination, protocol, except, ports, after }) => {
    const from = source.containers.join('+') || source.labels.join();
    return `${from} > ${destination.containers.join('+')} ${protocol}-${except.join()} ${ports} ${after}`;
  });
  assert.deepEqual(lines, [
    'reserved:host > web any- any denied',
    'reserved:world > web TCP- 8080 denied',
    'web > web any- any denied',
    'client+twin > web any-TCP any denied',
    'client+twin > web TCP- 0-79 denied',
    'client+twin > web TCP- 81-65535 denied',
  ]);
});

test('lists both ends of live connections whose verdict changes', async () => {
  const { connections } = await preview(WEB_FOR_TWO, [
    connection({}),
    connection({ destinationPort: 443 }),
    connection({ source: '10.0.0.9', sourceIdentity: 1 }),
    connection({ protocol: 1, destinationPort: 4711 }),
    connection({ source: '192.0.2.9', sourceIdentity: 2, destinationPort: 8080, published: true }),
    connection({
      source: ADDRESSES.web,
      sourceIdentity: 300,
      destination: '192.0.2.1',
      destinationIdentity: 2,
    }),
  ]);
  assert.deepEqual(
    connections.map(({ protocol, source, destination, before, after }) => {
      return [protocol, source.containerName ?? source.labels[0], destination.port, before, after];
    }),
    [
      ['TCP', 'client', 443, 'allowed', 'denied'],
      ['TCP', 'reserved:host', 80, 'allowed', 'denied'],
      ['ICMPv4', 'client', undefined, 'allowed', 'denied'],
      ['TCP', 'reserved:world', 8080, 'allowed', 'denied'],
    ],
  );
});

test('evaluates an ICMP message that is not an echo by its own type', async () => {
  const ping = `[{endpointSelector: {matchLabels: {id: web}}, ingress: [{icmps: [{fields: [{type: Timestamp}]}]}]}]`;
  const messages = [0, 13].map((message) => connection({ protocol: 1, destinationPort: 0, message }));
  const { connections } = await preview(ping, messages);
  assert.deepEqual(
    connections.map(({ after }) => after),
    ['denied'],
  );
});

test('matches the external address of a connection with the CIDRs of the new policy', async () => {
  const deny = `[{endpointSelector: {matchLabels: {id: web}}, enableDefaultDeny: {egress: false},
    egressDeny: [{toCIDRSet: [{cidr: 192.0.2.0/24, except: [192.0.2.128/25]}]}]}]`;
  const out = { source: ADDRESSES.web, sourceIdentity: 300, destinationIdentity: 2 };
  const to = (destination: string): Connection => connection({ ...out, destination });
  const { connections } = await preview(deny, ['192.0.2.1', '192.0.2.129', '198.51.100.1'].map(to));
  assert.deepEqual(
    connections.map(({ destination }) => destination.ip),
    ['192.0.2.1'],
  );
});

const BY_NAME = `{labels: [name=sites], endpointSelector: {matchLabels: {id: web}}, egress: [
  {toFQDNs: [{matchName: api.example}, {matchPattern: '*.test'}], toPorts: [{ports: [{port: 80, protocol: TCP}]}]}]}`;

for (const [peer, denied] of [
  ['toEntities: [world]', ['fqdn:api.example', 'fqdn:*.test']],
  ['toCIDR: [203.0.113.0/24]', ['fqdn:api.example cidr:203.0.113.0/24']],
] as const)
  test(`lists the DNS names and their connections that a deny rule with ${peer} ends, and both rules`, async () => {
    const deny = `{labels: [name=stop], endpointSelector: {matchLabels: {id: web}}, egressDeny: [{${peer}}]}`;
    const open = connection({
      source: ADDRESSES.web,
      sourceIdentity: 300,
      destination: NAMED,
      destinationIdentity: 2,
    });
    const { changes, connections } = await preview(`[${BY_NAME}, ${deny}]`, [open], `[${BY_NAME}]`);
    assert.deepEqual(
      changes.map(({ destination }) => destination.labels.join(' ')),
      denied,
    );
    assert.equal(connections.length, 1);
    for (const { after, ruleLabels } of [...changes, ...connections])
      assert.match(`${after} ${ruleLabels?.join()}`, /^denied \S*name=sites,\S*name=stop$/);
  });

test('lists no change for a DNS name that a wider pattern still allows', async () => {
  const wider = BY_NAME.replace('*.test', '**.test');
  const { changes } = await preview(`[${wider}]`, [], `[${BY_NAME}]`);
  assert.deepEqual(
    changes.map(({ destination, after }) => `${destination.labels.join()} ${after}`),
    ['fqdn:**.test allowed'],
  );
});

test('lists no change between an internal network and the world, because no packet passes', async () => {
  const open = `[{endpointSelector: {matchLabels: {id: inner}}, ingress: [{fromEntities: [all]}], egress: [{toEntities: [none]}]}]`;
  const { changes } = await preview(open);
  const peers = new Set(
    changes.flatMap(({ source, destination }) => [source.labels[0], destination.labels[0]]),
  );
  assert.ok(peers.has('reserved:host') && !peers.has('reserved:world'));
});

test('counts added and removed rules, but not unchanged ones', async () => {
  const other = '[{endpointSelector: {}, ingress: [{}]}]';
  const both = `${WEB_FOR_TWO}\n---\n${other}`;
  const { added, removed } = await preview(both, [], WEB_FOR_TWO);
  assert.deepEqual([added, removed], [1, 0]);
  const back = await preview(WEB_FOR_TWO, [], both);
  assert.deepEqual([back.added, back.removed], [0, 1]);
  assert.deepEqual((await preview(both, [connection({})], both)).changes, []);
});

test('lists the first 1000 changes and counts the others', async () => {
  const many = Array.from({ length: 1003 }, (_, at) => connection({ destinationPort: 1000 + at }));
  const { connections, moreConnections } = await preview(WEB_FOR_TWO, many);
  assert.deepEqual([connections.length, moreConnections], [1000, 3]);
});

/** Returns how often the event loop ran other callbacks during `task`. */
async function turnsDuring(task: () => Promise<unknown>): Promise<number> {
  let turns = 0;
  let next = setImmediate(function turn() {
    turns++;
    next = setImmediate(turn);
  });
  await task();
  clearImmediate(next);
  return turns;
}

test('yields to other tasks while it checks many connections', async () => {
  const many = Array.from({ length: 2000 }, (_, at) => connection({ sourcePort: at }));
  const without = await turnsDuring(() => preview(WEB_FOR_TWO));
  assert.ok((await turnsDuring(() => preview(WEB_FOR_TWO, many))) > without + 4);
});

test('lists where rules on requests are added, changed or removed, and the connections that are reset', async () => {
  const withPath = (path: string): string =>
    WEB_FOR_TWO.replace('TCP}]', `TCP}], rules: {http: [{path: ${path}}]}`);
  const open = [connection({}), connection({ closing: true }), connection({ destinationPort: 81 })];
  const linesOf = async (before: string, after: string): Promise<string[]> => {
    const { requestChanges = [], resets = [] } = await preview(after, open, before);
    return [
      ...requestChanges.map(
        ({ source, ports, change }) => `${source.containers.join('+')} ${ports} ${change}`,
      ),
      ...resets.map(({ source, destination }) => `reset ${source.containerName} ${destination.port}`),
    ];
  };
  assert.deepEqual(await linesOf(WEB_FOR_TWO, withPath('/a')), ['client+twin 80 added', 'reset client 80']);
  assert.deepEqual(await linesOf(withPath('/a'), withPath('/b')), ['client+twin 80 changed']);
  assert.deepEqual(await linesOf(withPath('/a'), WEB_FOR_TWO), ['client+twin 80 removed']);
  assert.deepEqual(await linesOf(withPath('/a'), withPath('/a')), []);
});

test('a rule with a DNS name keeps only the connections of a container that has resolved the name', async () => {
  const open = [ADDRESSES.client, ADDRESSES.twin].map((source) =>
    connection({ source, destination: NAMED, destinationIdentity: 2 }),
  );
  const { connections } = await preview(`[${BY_NAME.replace('id: web', 'id: client')}]`, open);
  assert.deepEqual(
    connections.map(({ source, after }) => `${source.containerName} ${after}`),
    ['twin denied'],
  );
});
