import assert from 'node:assert/strict';
import test from 'node:test';
import { type api, TCP, UDP } from '../../base/core/index.ts';
import { atOnce } from '../../base/core/turns.test-support.ts';
import { namedBy, type SeenConnection } from '../../observe/index.ts';
import { learnServices } from './learner.ts';
import { exactPeer, serviceId } from './peers.ts';
import { type SuggestionScope, suggestionsFor } from './suggestions.ts';

const WEB = namedBy('web', ['weir:network=net', 'weir:name=web']);
const SITE = ['2a00:1:2::/48'];

function to(peer: string, port: number, more: Partial<SeenConnection> = {}): SeenConnection {
  return { ...WEB, direction: 'egress', peer, port, protocol: TCP, lastSeen: 1, ...more };
}
const from = (peer: string, port: number, lan?: string): SeenConnection =>
  to(peer, port, { direction: 'ingress', ...(lan && { lan }) });
const named = (name: string, port = 443): SeenConnection => to(name, port, { address: '20.0.0.1' });
const times = (count: number, make: (at: number) => SeenConnection): SeenConnection[] =>
  Array.from({ length: count }, (_, at) => make(at + 1));
const vpn = (count: number, port: number, protocol = UDP): SeenConnection[] =>
  times(count, (at) => to(`20.0.0.${at}`, port, { protocol }));

function suggested(seen: SeenConnection[], scope: SuggestionScope = {}): api.PolicySuggestion {
  return atOnce(suggestionsFor)(seen, scope)[0]!;
}

const WIDER: [entry: string, seen: SeenConnection[], scope?: SuggestionScope][] = [
  ['*.cdn.example:443/tcp', times(3, (at) => named(`edge-${at}.cdn.example`))],
  ['internet:51820/udp', vpn(3, 51_820)],
  ['internet:1194/tcp', vpn(3, 1194, TCP)],
  ['internet:443/tcp', times(51, (at) => named(`www.site${at}.example`))],
  [
    '*:25/tcp',
    [named('mx.a.example', 25)],
    { lookups: [{ client: serviceId(WEB), text: 'a.example', isMail: true, lastSeen: 1 }] },
  ],
  [
    'world:21000-21010/tcp',
    times(3, (at) => from('world', 21_000 + at)),
    {
      portsOf: () =>
        Array.from({ length: 11 }, (_, at) => ({ port: 21_000 + at, protocol: 'TCP' }) as api.ContainerPort),
    },
  ],
];

test('each wider entry of a suggestion has its reason, and --exact declines it', () => {
  for (const [entry, seen, scope] of WIDER) {
    const { ingress, egress, notes = [] } = suggested(seen, scope);
    assert.deepEqual([...ingress, ...egress], [entry]);
    assert.ok(notes[0]?.startsWith(`${entry} is wider than what was used: `), entry);
    const exact = suggested(seen, { ...scope, isExact: true });
    assert.ok([...exact.ingress, ...exact.egress].length >= seen.length, entry);
    assert.doesNotMatch(JSON.stringify(exact), /\*|internet|wider|endPort/);
  }
});

test('two addresses, resolved ones, private ones and another port of TCP are no VPN', () => {
  for (const seen of [
    vpn(2, 51_820),
    vpn(3, 443, TCP),
    vpn(3, 123).map((each, at) => ({ ...each, peer: `ntp.pool${at}.example`, address: each.peer })),
    times(3, (at) => to(`10.0.0.${at}`, 51_820, { protocol: UDP })),
  ])
    assert.equal(suggested(seen).egress.length, seen.length);
});

test('a VPN client keeps its names, and needs no entry for its DNS server', () => {
  const query = to('10.0.0.53', 53, { protocol: UDP });
  assert.deepEqual(suggested([...vpn(3, 1194), query]).egress, ['internet:1194/udp']);
  assert.deepEqual(suggested([...vpn(3, 1194), query, named('api.example')]).egress, [
    'api.example:443',
    'internet:1194/udp',
  ]);
});

test('internet takes the place of IPv6 servers, but not of those of the site', () => {
  const seen = [...times(51, (at) => to(`[2a00:9::${at}]`, 443)), to('[2a00:1:2::5]', 445)];
  assert.deepEqual(suggested(seen, { site: SITE }).egress, ['[2a00:1:2::5]:445', 'internet:443/tcp']);
});

test('what an entry for the internet allows already is not learned again', () => {
  const seen = [named('a.example'), named('b.example', 8000)];
  const [service] = atOnce(learnServices)(seen, {
    isWanted: () => true,
    knownOf: () => ['internet:443/tcp'],
  });
  assert.deepEqual(service?.lists(exactPeer).egress, [{ text: 'b.example:8000/tcp' }]);
});

test('no wider entry lifts the rules on requests', () => {
  const limited = { ...named('edge-1.cdn.example', 80), requests: { http: [{ method: 'GET', path: '/a' }] } };
  const others = times(51, (at) => named(`edge-${at + 1}.cdn.example`, 80));
  const { egress } = suggested([limited, ...others]);
  assert.deepEqual([egress.length, egress.includes('edge-1.cdn.example:80 GET /a')], [52, true]);
});

test('a pattern under which strangers can get a name is only offered', () => {
  const { egress, notes } = suggested(times(3, (at) => named(`site${at}.github.io`)));
  assert.equal(egress.length, 3);
  assert.match(
    notes!.join(),
    /strangers can get such a name too; to allow them all, add \*\.github\.io:443\/tcp/,
  );
});

test('the LAN and hidden clients get entries of their own, unless the internet has used the port too', () => {
  const seen = [80, 81].flatMap((port) => [from('hidden', port), from('world', port, '10.0.0.0/8')]);
  assert.deepEqual(suggested([...seen, from('world', 81)]).ingress, [
    '10.0.0.0/8:80',
    'hidden:80',
    'world:81',
  ]);
});
