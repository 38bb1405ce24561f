import assert from 'node:assert/strict';
import { test } from 'node:test';
import { drop as sample } from '../../../base/command/sample.test-support.ts';
import { type api, DROP_HOST_POLICY_DENIED } from '../../../base/core/index.ts';
import type { FlowKind } from '../../../observe/index.ts';
import { hasOtherName, sightingKind, toSighting } from './sighting.ts';

const drop: api.Flow = { ...sample, destination: { ...sample.destination, labels: sample.source.labels } };
const OUTSIDE: api.FlowPeer = { ip: '203.0.113.9', port: 443, identity: 2, labels: ['reserved:world'] };
const { endpointId: _, ...REMOTE } = drop.source;

function entryOf(change: Partial<api.Flow>, kind: 'new' | 'denied' = 'denied'): string | undefined {
  const sighting = toSighting({ ...drop, ...change }, kind);
  return sighting && `${sighting.client} -> ${sighting.server} ${sighting.port}`.trim();
}

test('the review takes denials and the verdicts on new connections, and no replies', () => {
  const kindOf = (verdict: string, type: string, ctState = 'new') =>
    sightingKind({ verdict, type, ctState } as FlowKind);
  assert.deepEqual(
    [kindOf('dropped', 'drop'), kindOf('denied', 'policy-verdict'), kindOf('allowed', 'policy-verdict')],
    ['denied', 'denied', 'new'],
  );
  for (const state of ['reply', 'related']) assert.equal(kindOf('dropped', 'drop', state), undefined);
  assert.deepEqual([kindOf('allowed', 'trace'), kindOf('audit', 'policy-verdict')], [undefined, undefined]);
});

test('a late packet of a closed connection is no entry, but one of an open connection that is denied now is', () => {
  const kindOf = (flags: string, ctState = 'new') =>
    sightingKind({ verdict: 'dropped', type: 'drop', ctState, tcpFlags: flags.split(' ') } as FlowKind);
  for (const flags of ['FIN ACK', 'RST', 'SYN ACK', 'PSH ACK']) assert.equal(kindOf(flags), undefined, flags);
  assert.deepEqual(
    [kindOf('SYN'), kindOf('SYN ECE CWR'), kindOf('PSH ACK', 'established')],
    ['denied', 'denied', 'denied'],
  );
});

test('a sandbox, a container without labels yet, and a drop that no rule would prevent get no entry', () => {
  assert.equal(entryOf({}), 'app3 -> app1 80/tcp');
  assert.equal(entryOf({ source: { ...drop.source, labels: ['weir:only-labels=true'] } }), undefined);
  assert.equal(entryOf({ destination: { ...drop.destination, labels: ['reserved:init'] } }), undefined);
  assert.equal(entryOf({ reasonCode: 213, reason: 'IP options not supported' }), undefined);
});

test("a new connection is listed on its client's host or across clusters, unless it is a query to an outside DNS server", () => {
  assert.equal(entryOf({ source: REMOTE }, 'new'), undefined);
  assert.equal(entryOf({ source: REMOTE }), 'app3 -> app1 80/tcp');
  assert.notEqual(entryOf({ source: { ...REMOTE, cluster: 'us' } }, 'new'), undefined);
  assert.equal(entryOf({ destination: { ...OUTSIDE, port: 53 } }, 'new'), undefined);
  assert.equal(entryOf({ destination: OUTSIDE }, 'new'), 'app3 -> 203.0.113.9 443/tcp');
  assert.equal(entryOf({ destination: { ...drop.destination, port: 53 } }, 'new'), 'app3 -> app1 53/tcp');
});

test('a client of the LAN gets the entry of its range, and one that Docker hides an entry of its own', () => {
  const source = { ...OUTSIDE, ip: '192.168.1.9' };
  assert.match(entryOf({ source }) ?? '', /^192\.168\.\S+ -> app1/);
  assert.equal(entryOf({ source }, 'new'), '192.168.0.0/16 -> app1 80/tcp');
  assert.equal(entryOf({ source: { ...source, hidden: true } }), 'hidden -> app1 80/tcp');
  const request = { kind: 'http', method: 'GET', path: '/', host: 'a' } as const;
  assert.equal(entryOf({ source: { ...source, hidden: true }, request }), 'world -> app1 80/tcp');
  assert.equal(entryOf({ source, reasonCode: DROP_HOST_POLICY_DENIED }), 'world -> host');
  assert.match(entryOf({ reasonCode: DROP_HOST_POLICY_DENIED }) ?? '', /^app3 -> /);
});

test('a container cannot pass for the world or a domain, and traffic without a port is named by its protocol', () => {
  for (const containerName of ['world', 'example.com'])
    assert.equal(entryOf({ source: { ...drop.source, containerName } }), `/${containerName} -> app1 80/tcp`);
  assert.deepEqual(
    [8, 13].map((type) => entryOf({ icmp: { type, code: 0, name: '' } })),
    ['app3 -> app1 icmp', 'app3 -> app1 icmp type 13'],
  );
  assert.equal(
    entryOf({ protocol: '47', destination: { ...OUTSIDE, port: 0 } }),
    'app3 -> 203.0.113.9 protocol 47',
  );
});

test('only a request to the outside can have another name than the resolved one', () => {
  const flowWith = (kind: string, destination: api.FlowPeer): api.Flow => ({
    ...drop,
    destination,
    request: { kind } as never,
  });
  const flows = [
    flowWith('http', OUTSIDE),
    flowWith('kafka', OUTSIDE),
    flowWith('http', drop.destination),
    { ...drop, destination: OUTSIDE },
  ];
  assert.deepEqual(flows.map(hasOtherName), [true, false, false, false]);
});

test('a refused lookup is listed without a port, unless the resolver has asked by itself', () => {
  const lookUp = (dnsName: string, more = {}) => entryOf({ direction: 'egress', dnsName, ...more });
  const searchDomain = 'corp.example';
  assert.equal(lookUp('git.corp.example', { searchDomain }), 'app3 -> git.corp.example lookup');
  assert.equal(lookUp('_http._tcp.deb.example'), undefined);
  assert.equal(lookUp('pypi.org.corp.example', { searchDomain }), undefined);
  assert.deepEqual([lookUp('db'), lookUp('9.113.0.203.in-addr.arpa')], [undefined, undefined]);
});

test('a client that sends another name than it has resolved gets an entry of its own under the resolved name', () => {
  const sightingOf = (serverName: string) =>
    toSighting(
      { ...drop, destination: { ...OUTSIDE, dnsNames: ['a.example'] }, request: { kind: 'tls', serverName } },
      'denied',
    )!;
  const [same, other] = [sightingOf('a.example'), sightingOf('b.example')];
  assert.deepEqual([same.server, other.server, same.id === other.id], ['a.example', 'a.example', false]);
});

test('a container without a name is listed by its address', () => {
  const source = { ...drop.source, containerName: '', labels: ['weir:network=net'] };
  assert.equal(entryOf({ source }), `/${source.ip} -> app1 80/tcp`);
});

test('a server with several names is listed under the one that the client has sent', () => {
  const destination = { ...OUTSIDE, dnsNames: ['a.example', 'b.example'] };
  const request = { kind: 'tls', serverName: 'b.example' } as const;
  assert.equal(entryOf({ destination, request }), 'app3 -> b.example 443/tcp');
});

test('all denials at an address without a name are one entry, whichever name the client sends', () => {
  const idOf = (more: Partial<api.Flow>) =>
    toSighting({ ...drop, destination: OUTSIDE, ...more }, 'denied')?.id;
  assert.equal(idOf({ request: { kind: 'tls', serverName: 'b.example' } }), idOf({}));
});

test('a broadcast is one entry of its sender for all neighbours, and one of a receiver for all senders', () => {
  const copy = { broadcast: true, protocol: 'UDP' };
  assert.equal(entryOf({ ...copy, direction: 'egress' }), 'app3 -> broadcast 80/udp');
  assert.equal(entryOf({ ...copy, direction: 'ingress' }), 'broadcast -> app1 80/udp');
});
