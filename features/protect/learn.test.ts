import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TCP, UDP } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { countSteps } from '../../base/core/turns.test-support.ts';
import { namedBy, type SeenConnection } from '../../observe/index.ts';
import { type Seen, serviceId } from '../suggest/index.ts';
import { learn } from './learn.ts';
import type { PolicyView } from './policy-view.ts';

const named = (name: string) => namedBy(name, ['weir:network=net', `weir:name=${name}`]);
const WEB = named('web');

function to(peer: string, port = 443, more: Partial<SeenConnection> = {}): SeenConnection {
  return { ...WEB, direction: 'egress', peer, port, protocol: TCP, lastSeen: 1, ...more };
}
const toName = (name: string): SeenConnection => to(name, 443, { address: '20.0.0.1' });
const many = (peerAt: (at: number) => string): SeenConnection[] =>
  Array.from({ length: 51 }, (_, at) => to(peerAt(at + 1)));

/** Returns the entries that `web` learns. `known` has its lines, such as `allow a.test:443/tcp`. */
function learned(
  seen: SeenConnection[],
  { known = [] as string[], lookups = [] as object[] } = {},
): string[] {
  const lines = known.map((line) => ({ action: line.split(' ')[0], entry: line.split(' ')[1] }));
  const all = {
    ...{ seen, running: [] },
    lookups: lookups.map((each) => ({ client: serviceId(WEB), lastSeen: 1, ...each })),
  };
  const view = sketchOf<PolicyView>({ list: () => lines as never });
  const { result } = countSteps(learn(sketchOf<Seen>(all), view, { sinceOf: () => 0 }));
  return result.lines
    .map(({ direction, entry }) => (direction === 'egress' ? entry : `from ${entry}`))
    .toSorted();
}

test('beside a name, the other names that were looked up stay resolvable, but no server and nothing that is no name', () => {
  const lookups = [
    { text: 'a.test' },
    { text: 'b.test' },
    { text: 'dns.test', isServer: true },
    { text: '10.0.0.1' },
  ];
  const seen = [toName('a.test'), to('c.test', 53, { protocol: UDP, isLookup: true })];
  assert.deepEqual(learned(seen, { lookups }), ['a.test:443/tcp', 'b.test:53/udp', 'c.test:53/udp']);
});

test('a service that only looks names up gets these, and not its whole DNS server', () => {
  const seen = [to('20.0.0.1'), to('10.0.0.53', 53, { protocol: UDP })];
  assert.deepEqual(learned(seen, { lookups: [{ text: 'b.test' }, { text: 'db' }] }), [
    '20.0.0.1:443/tcp',
    'b.test:53/udp',
  ]);
  assert.deepEqual(
    learned(seen, { lookups: [{ text: 'db' }] }),
    ['20.0.0.1:443/tcp'],
    'a sibling that was starting',
  );
  // Without the names, or with one that no rule can have, only the server keeps it working.
  for (const lookups of [[], [{ text: 'a b.test' }]])
    assert.deepEqual(learned(seen, { lookups }), [
      '10.0.0.53:53/tcp',
      '10.0.0.53:53/udp',
      '20.0.0.1:443/tcp',
    ]);
});

test('clients of the LAN open a port only to their range, unless the internet has used it too', () => {
  const from = (port: number, lan?: string): SeenConnection =>
    to('world', port, { direction: 'ingress', ...(lan && { lan }) });
  assert.deepEqual(
    learned([from(9090, '10.0.0.0/8'), from(9090, 'fc00::/7'), from(80, '10.0.0.0/8'), from(80)]),
    ['from 10.0.0.0/8:9090/tcp', 'from [fc00::]/7:9090/tcp', 'from world:80/tcp'],
  );
});

test('a service that finds mail servers by MX records may send to any, and one with a relay may not', () => {
  const smtp = (name: string): SeenConnection => to(name, 25, { address: '20.0.0.1' });
  const lookups = [{ text: 'alice.test', isMail: true }, { text: 'mx.alice.test' }];
  assert.deepEqual(learned([smtp('mx.alice.test'), toName('api.test')], { lookups }), [
    '*:25/tcp',
    'api.test:443/tcp',
  ]);
  assert.deepEqual(learned([smtp('relay.test')], { lookups: [{ text: 'relay.test' }] }), [
    'relay.test:25/tcp',
  ]);
  assert.deepEqual(learned([], { lookups }), []);
  assert.deepEqual(learned([toName('api.test')], { lookups }), [
    'alice.test:53/udp',
    'api.test:443/tcp',
    'mx.alice.test:53/udp',
  ]);
});

test('a service that may look up all names keeps the internet in place of further names', () => {
  assert.deepEqual(learned([toName('a.test')], { known: ['allow world:53'] }), ['internet:443/tcp']);
});

test('many private servers or many clients do not open the internet', () => {
  const clients = many((at) => `20.0.0.${at}`).map((each) => ({ ...each, direction: 'ingress' as const }));
  for (const seen of [many((at) => `10.0.0.${at}`), clients])
    assert.doesNotMatch(learned(seen).join(), /internet/);
});

test('very many IPv6 servers get no entries, and the LAN and a container that serves DNS keep theirs', () => {
  const seen = [...many((at) => `[2a00::${at}]`), to('10.0.0.1', 22), to('dns', 53, { other: named('dns') })];
  assert.deepEqual(learned(seen), ['10.0.0.1:22/tcp', 'internet:443/tcp', 'weir:name=dns:53/tcp']);
});
