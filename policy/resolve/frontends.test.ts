import assert from 'node:assert/strict';
import test from 'node:test';
import { isCidrIdentity, isEndpointIdentity, meshIdentity, RESERVED } from '../../base/identity/index.ts';
import { type Place, placeLabel } from '../declared/denied-places.ts';
import { Container } from './container.test-support.ts';
import type { Query } from './decide.ts';
import { PEER_ANY, PEER_FRONTEND, PEER_NETWORK } from './entry.ts';
import { frontendDenial } from './frontends.ts';
import { decideFilter } from './request-entry.ts';
import { isServicePeer, servicePeer } from './service-peer.ts';

const WEB = { id: 300, labels: ['weir:name=web', 'weir:network=front'] };
const deny = (entry: string): string => `weir:egress-deny=${entry}`;

/** Returns for each path, such as `host 2222:22`, the kind of frontend that is denied, or the denials that the proxy gets. */
function outcomes(labels: string[], ...paths: string[]): string[] {
  const resolution = new Container(labels).resolve(WEB);
  return paths.map((path) => {
    const [kind, outer, inner, protocol = '6'] = path.split(/[ :/]/);
    const query: Query = {
      ...{
        direction: 'egress',
        peer: WEB,
        sameNetwork: true,
        protocol: Number(protocol),
        port: Number(inner),
      },
      frontend: { kind: kind === 'host' ? 'host' : 'service', port: Number(outer) },
    };
    const denial = frontendDenial(resolution.entries, query);
    if (denial !== undefined) return `denied as ${denial.deniedAt.kind}`;
    const filter = decideFilter(resolution.requests, query);
    if (filter === undefined || filter.kind === 'kafka') return 'direct';
    const names = new Set(filter.denied?.map(({ match }) => match.name));
    return [filter.kind, ...(filter.layers.length > 0 ? ['limited'] : []), ...names].join(' ');
  });
}

test('a port of the host is denied where it is published, but `host` alone means only its programs', () => {
  const paths = ['host 2222:22', 'host 22:2222', 'service 2222:22'];
  for (const entry of ['host:2222', 'host.docker.internal:2222', 'host:2222 DELETE /.*'])
    assert.deepEqual(outcomes([deny(entry)], ...paths), ['denied as host', 'direct', 'direct'], entry);
  assert.deepEqual(outcomes([deny('host.docker.internal')], ...paths), [
    'denied as host',
    'denied as host',
    'direct',
  ]);
  for (const entry of ['host', 'db:2222', 'a.io:2222'])
    assert.deepEqual(outcomes([deny(entry)], ...paths), ['direct', 'direct', 'direct'], entry);
});

test('a service is denied by its name or its exact address, on the port that the client uses', () => {
  const isDenied = (entry: string, port = 2222): boolean => {
    const frontend = { kind: 'service', port, service: ['git', '10.210.0.7', 'fd00::7'] } as const;
    const query = { direction: 'egress', peer: WEB, sameNetwork: true, protocol: 6, port: 81 } as const;
    return (
      frontendDenial(new Container([deny(entry)]).resolve(WEB).entries, { ...query, frontend }) !== undefined
    );
  };
  for (const entry of [
    'git',
    'git:2222',
    'git.weir',
    'git.weir:2222',
    'git/tcp',
    '10.210.0.7',
    '10.210.0.7/32:2222',
    '[FD00:0::7]:2000-3000',
  ])
    assert.ok(isDenied(entry), entry);
  for (const entry of [
    'git:81',
    'git/udp',
    'gi',
    'git@shop',
    'app=git',
    '10.210.0.7/31',
    '10.0.0.0/8',
    '[fd00::]/32',
  ])
    assert.ok(!isDenied(entry), entry);
});

test('the peer of a service is neither an identity nor a class', () => {
  for (const peer of Array.from({ length: 1000 }, (_, at) => servicePeer(`service-${at}`)))
    assert.ok(isServicePeer(peer) && !isEndpointIdentity(peer) && !isCidrIdentity(peer), String(peer));
  for (const peer of [PEER_ANY, PEER_NETWORK, PEER_FRONTEND, meshIdentity(126, 300)])
    assert.ok(!isServicePeer(peer));
});

test('a name that leads to the host or a service is denied at its frontends', () => {
  const paths = ['host 22:2222', 'service 22:2222', 'host 23:22'];
  const at = (place: Place): string[] => outcomes([deny('a.io:22'), placeLabel(place, 'a.io:22')], ...paths);
  assert.deepEqual(at('host'), ['denied as host', 'direct', 'direct']);
  assert.deepEqual(at('service'), ['direct', 'denied as service', 'direct']);
  assert.deepEqual(at({ address: '192.0.2.7' }), ['direct', 'direct', 'direct']);
});

test('the proxy reads a denied name behind a frontend, and QUIC is denied there', () => {
  const paths = [
    'host 443:4443',
    'service 80:3000',
    'host 4443:4444',
    'host 443:4443/17',
    'service 443:4443/17',
  ];
  assert.deepEqual(outcomes([deny('a.io:443 PUT /a, b.io, *:443')], ...paths), [
    'tls a.io b.io',
    'http b.io',
    'direct',
    'denied as host',
    'denied as service',
  ]);
  assert.deepEqual(outcomes([deny('*:443')], 'host 443:4443'), ['direct']);
});

test('the filter of the inner port gets the denials of all outer ports if the connection has two filters', () => {
  const labels = [
    deny('all.io, a.io:80, b.io:443 PUT, c.io:8443, d.io:3000 PUT, e.io:8000-8191 PUT'),
    'container:weir.egress=web:8080 GET /, web:80, web:8443',
  ];
  const all = 'all.io a.io b.io c.io d.io e.io';
  assert.deepEqual(
    outcomes(
      labels,
      'host 443:8443',
      'host 80:8080',
      'host 8443:80',
      'host 3000:80',
      'host 81:8080',
      'host 80:80',
    ),
    [
      `tls ${all}`,
      `http limited ${all}`,
      `http ${all}`,
      `http ${all}`,
      'http limited e.io',
      'http all.io a.io',
    ],
  );
});

test('a frontend or a host to which a denied name may lead refuses other protocols than TLS', () => {
  const refuses = (...labels: string[]): unknown[] => {
    const { requests } = new Container(labels).resolve(WEB);
    const query = { direction: 'egress', peer: WEB, sameNetwork: true, protocol: 6, port: 443 } as const;
    const queries: Query[] = [
      { ...query, frontend: { kind: 'host', port: 443 } },
      { ...query, port: 22, frontend: { kind: 'service', port: 443 } },
      { ...query, peer: { id: RESERVED.host, labels: [] } },
      query,
    ];
    return queries.map(
      (each) => decideFilter(requests, each)?.denied?.some(({ match }) => match.anyHost) ?? false,
    );
  };
  assert.deepEqual(refuses(deny('a.io:443')), [true, true, true, false]);
  assert.deepEqual(refuses(deny('a.io'), placeLabel('host', 'a.io')), [true, true, true, false]);
  for (const labels of [[deny('*:443')], [deny('a.io'), placeLabel({ address: '192.0.2.7' }, 'a.io')]])
    assert.deepEqual(refuses(...labels), [false, false, false, false]);
});

test('a copy has a filter only where its entry has one, so that no slot is wasted', () => {
  const labels = [deny('a.io:443 PUT'), 'container:weir.egress=web:8080 GET /'];
  const copies = new Container(labels)
    .resolve(WEB)
    .requests.filter(({ forGroup, port }) => forGroup !== undefined && port === 8080);
  assert.deepEqual(
    copies.map(({ peer, far, near }) => [peer, far?.kind, near?.kind]),
    [
      [0, undefined, undefined],
      [WEB.id, 'http', 'http'],
    ],
  );
});

test('a port inside a range has the denials of both, and the rest of the range only its own', () => {
  const labels = [deny('range.io:8000-8191 PUT, one.io:8100 PUT')];
  assert.deepEqual(outcomes(labels, 'host 8100:81', 'host 8101:81', 'host 8000:81'), [
    'http range.io one.io',
    'http range.io',
    'http range.io',
  ]);
});

test('a backend outside gets the denials of both ports, and keeps the rules for its address', () => {
  const filterTo = (port: number, ...labels: string[]): string => {
    const world = { id: RESERVED.world, labels: [] };
    const query = { direction: 'egress', peer: world, sameNetwork: false, protocol: 6, port } as const;
    const { requests } = new Container(labels).resolve();
    const filter = decideFilter(requests, { ...query, frontend: { kind: 'service', port: 443 } })!;
    const names = filter.denied!.map(({ match }) => `${match.name}${match.anyHost ? '!' : ''}`);
    return [filter.layers.flat().length, ...names].join(' ');
  };
  assert.equal(filterTo(8080, deny('a.io, b.io:8080 PUT')), '0 a.io b.io');
  assert.equal(filterTo(8080, deny('a.io'), 'container:weir.egress=world:8080 GET /'), '1 a.io');
  // The name may lead to the service, which therefore refuses other protocols than TLS.
  assert.equal(filterTo(443, deny('a.io:443')), '0 a.io!');
});
