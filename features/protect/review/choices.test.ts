import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type api, DROP_HOST_POLICY_DENIED } from '../../../base/core/index.ts';
import { DB_WEB, enforcedSite } from '../site.test-support.ts';
import { findChoices, isUndecided } from './choices.ts';
import { fold, type Sighting, toSighting } from './sighting.ts';

/** Returns the denied flow of a connection in an enforced project, and what can be decided about variants of it. */
async function denied(connection: string) {
  const site = await enforcedSite();
  site.expect([], [connection]);
  const flow = site.protector.entries.list().findLast(({ kind }) => kind === 'denied')!.flow!;
  const view = site.protector.view();
  const sightingOf = (change: Partial<api.Flow> = {}) => toSighting({ ...flow, ...change }, 'denied')!;
  const choicesOf = (sighting: Sighting) => {
    const { allow, deny, note } = findChoices(view, sighting);
    const lines = [...allow, ...deny].map(
      ({ action, direction, entry }) => `${action} ${direction} ${entry}`,
    );
    return { lines, note: note ?? '' };
  };
  return { flow, view, sightingOf, choicesOf };
}

test('an entry that no line can describe can only be ignored, and its note says why', async () => {
  const { flow, sightingOf, choicesOf } = await denied(DB_WEB);
  const labels = flow.destination.labels.map((label) => label.replace('service=web', 'service=a,b'));
  for (const [sighting, reason] of [
    [sightingOf({ reasonCode: DROP_HOST_POLICY_DENIED }), /host firewall denies/],
    [
      sightingOf({ protocol: 'ICMPv4', icmp: { type: 13, code: 0, name: '' } }),
      /only a label or a policy file/,
    ],
    [sightingOf({ destination: { ...flow.destination, labels } }), /no rule can name/],
    [fold(sightingOf(), 'all'), /past the limit/],
  ] as const) {
    const { lines, note } = choicesOf(sighting);
    assert.match(lines.join('\n'), /^ignore ingress .*$/);
    assert.match(note, reason);
  }
});

test('a ping to a name is allowed by the name, and denied by the address', async () => {
  const { sightingOf, choicesOf } = await denied('shop/db mq.test 5672');
  const ping = sightingOf({ protocol: 'ICMPv4', icmp: { type: 8, code: 0, name: '' } });
  assert.deepEqual(choicesOf(ping).lines, ['allow egress mq.test/icmp', 'deny egress 198.51.100.1/icmp']);
  assert.deepEqual(choicesOf(sightingOf()).lines, [
    'allow egress mq.test:5672/tcp',
    'deny egress mq.test:5672/tcp',
  ]);
});

test('if a DNS server refuses a query, only that server gets a line, and no port is guessed', async () => {
  const { sightingOf, choicesOf } = await denied('shop/db shop/web 53');
  assert.deepEqual(choicesOf(sightingOf({ dnsName: 'a.test', direction: 'ingress' })), {
    lines: ['allow ingress db@shop:53/tcp', 'deny ingress db@shop:53/tcp'],
    note: '',
  });
});

test('a denial that the rules of containers do not explain stays open, although they allow the connection', async () => {
  const { flow, view, sightingOf } = await denied(DB_WEB);
  const allowed = { source: flow.destination, destination: { ...flow.source, port: 5432 } };
  assert.equal(isUndecided(view, sightingOf(allowed)), false);
  for (const change of [{ reasonCode: DROP_HOST_POLICY_DENIED }, { direction: 'unknown' as const }])
    assert.equal(isUndecided(view, sightingOf({ ...allowed, ...change })), true);
});

test('a client that sends no name gets an entry without the check of names, which can be allowed but only ignored', async () => {
  const { sightingOf, choicesOf } = await denied('shop/db mq.test 443');
  const { lines, note } = choicesOf(sightingOf({ request: { kind: 'tls', serverName: '' } }));
  assert.deepEqual(lines, [
    'allow egress mq.test:443/tcp any-name',
    'ignore egress mq.test:443/tcp any-name',
  ]);
  assert.match(note, /^it sends another server name or none, so allowing also opens/);
});

test('a refused lookup stays open until its name is allowed', async () => {
  const { view, sightingOf } = await denied('shop/web mq.test 443');
  const isOpen = (dnsName: string): boolean => isUndecided(view, sightingOf({ dnsName }));
  assert.deepEqual([isOpen('mq.test'), isOpen('api.example')], [true, false]);
});

test('a refused lookup is allowed on the port 443, and the note says that this is a guess', async () => {
  const { sightingOf, choicesOf } = await denied('shop/web mq.test 443');
  const { lines, note } = choicesOf(sightingOf({ dnsName: 'mq.test' }));
  assert.equal(lines[0], 'allow egress mq.test:443/tcp');
  assert.match(note, /^a refused lookup shows no port/);
  assert.doesNotMatch(choicesOf(sightingOf()).note, /guess/);
});

test('a ping to a container is denied by that container', async () => {
  const { sightingOf, choicesOf } = await denied(DB_WEB);
  const ping = sightingOf({ protocol: 'ICMPv4', icmp: { type: 8, code: 0, name: '' } });
  assert.ok(choicesOf(ping).lines.includes('deny egress web@shop/icmp'));
});
