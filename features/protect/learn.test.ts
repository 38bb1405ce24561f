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
  const { result } = countSteps(learn(sketchOf<Seen>(all), view, () => 0));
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

test('only an allowed name makes lookups need entries', () => {
  const [seen, lookups] = [[to('20.0.0.1')], [{ text: 'b.test' }]];
  assert.deepEqual(learned(seen, { lookups, known: ['deny a.test:443/tcp'] }), ['20.0.0.1:443/tcp']);
  assert.deepEqual(learned(seen, { lookups, known: ['allow a.test:443/tcp'] }), [
    '20.0.0.1:443/tcp',
    'b.test:53/udp',
  ]);
});

test('a service that may look up all names keeps the internet in place of further names', () => {
  assert.deepEqual(learned([toName('a.test')], { known: ['allow world:53'] }), [
    'internet:443/tcp',
    'world:53',
  ]);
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
