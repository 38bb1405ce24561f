import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type api, DROP_HOST_POLICY_DENIED } from '../../../base/core/index.ts';
import { CLUSTER_LABEL } from '../../../base/identity/index.ts';
import { DB_OUT, DB_WEB, enforcedSite, manyServers, Site, WEB_DB } from '../site.test-support.ts';
import { denialBy, findChoices, isUndecided } from './choices.ts';
import { fold, type Sighting, toSighting } from './sighting.ts';

const PING = { protocol: 'ICMPv4', icmp: { type: 8, code: 0, name: '' } };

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
  const ping = sightingOf(PING);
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

test('a ping to a container is denied by that container', async () => {
  const { sightingOf, choicesOf } = await denied(DB_WEB);
  const ping = sightingOf(PING);
  assert.ok(choicesOf(ping).lines.includes('deny egress web@shop/icmp'));
});

test('a server in another cluster or in a pod gets no line, because it has rules of its own', async () => {
  const { flow, sightingOf, choicesOf } = await denied(DB_WEB);
  const { destination } = flow;
  const remote = { ...destination, labels: [...destination.labels, `${CLUSTER_LABEL}=us`] };
  const pod = { ...destination, containerName: 'shop/web-0', labels: ['weir:name=shop/web-0'] };
  assert.equal(sightingOf({ destination: remote }).server, 'shop/web@us');
  for (const server of [remote, pod]) {
    const { lines } = choicesOf(sightingOf({ destination: server, direction: 'ingress' }));
    assert.deepEqual(
      lines.map((line) => line.split(' ', 2).join(' ')),
      ['allow egress', 'deny egress'],
    );
  }
});

test('a client with the internet gets a private server by its address, and a refused lookup needs no decision', async () => {
  const site = await enforcedSite([...manyServers('feeds', 51), 'feeds a.example 443'], new Site(['feeds']));
  site.expect([], ['feeds nas.lan 445']);
  const flow = site.protector.entries.list().find(({ kind }) => kind === 'denied')!.flow!;
  const view = site.protector.view();
  const [connection, lookup] = [flow, { ...flow, dnsName: 'nas.lan' }].map((each) =>
    toSighting(each, 'denied')!,
  );
  assert.equal(findChoices(view, connection!).allow[0]?.entry, '192.168.1.9:445/tcp');
  assert.equal(findChoices(view, lookup!).allow[0]?.entry, 'nas.lan');
  assert.deepEqual([isUndecided(view, connection!), isUndecided(view, lookup!)], [true, false]);
});

test('a rule for the LAN decides nothing about a client that Docker hides', async () => {
  const site = await enforcedSite();
  site.connect('192.168.1.5 shop/web 80');
  const flow = site.protector.entries.list().find(({ kind }) => kind === 'denied')!.flow!;
  await site.decide('allow', 'denied 192.168.0.0/16 shop/web 80/tcp');
  const isOpen = (source: api.FlowPeer): boolean =>
    isUndecided(site.protector.view(), toSighting({ ...flow, source }, 'denied')!);
  assert.deepEqual([isOpen(flow.source), isOpen({ ...flow.source, hidden: true })], [false, true]);
});

test("the client's rules do not count as denying a query that a DNS server has refused", async () => {
  const { view, sightingOf } = await denied('shop/db shop/web 5353');
  assert.notEqual(denialBy(view, sightingOf(), 'egress'), undefined);
  assert.equal(denialBy(view, sightingOf({ dnsName: 'a.test', direction: 'ingress' }), 'egress'), undefined);
});

test('allowing a new connection leaves the label of its server alone', async () => {
  const site = new Site(['shop/web']);
  site.run('shop/db', 'container:weir.ingress=web:5432');
  await site.protect('learn');
  site.expect([WEB_DB]);
  const flow = { ...site.protector.entries.list()[0]!.flow!, direction: 'ingress' as const };
  const { allow } = findChoices(site.protector.view(), toSighting(flow, 'new')!);
  assert.deepEqual(
    allow.map(({ action, direction }) => `${action} ${direction}`),
    ['allow egress'],
  );
});

test('denying a request that a label has refused does not close its port', async () => {
  const site = await enforcedSite();
  site.run('shop/web', 'container:weir.ingress=db:80 GET /a');
  site.expect([], [`${DB_WEB} POST /b`]);
  const { denies = [] } = (await site.entries()).get(`denied ${DB_WEB}/tcp`)!;
  assert.deepEqual(
    denies.map(({ action }) => action),
    ['ignore'],
  );
  await site.decide('deny', `denied ${DB_WEB}/tcp`);
  site.connect(`${DB_WEB} POST /b`);
  assert.deepEqual(await site.open(), []);
});

test('the folded entry of a client that only its label restricts can only be hidden', async () => {
  const site = new Site([]);
  site.run('feeds', 'container:weir.egress=none');
  site.connect(...manyServers('feeds', 51));
  const { allows, denies = [] } = (await site.entries()).get('denied feeds internet')!;
  assert.deepEqual([allows, denies.map(({ action }) => action)], [[], ['ignore']]);
});

test('a refused lookup is folded into the internet, and a container with a public address is not', async () => {
  const { flow, sightingOf } = await denied(DB_WEB);
  const destination = { ...flow.destination, ip: '20.0.0.1' };
  assert.equal(fold(sightingOf({ dnsName: 'mq.test' }), 'this').server, 'internet');
  assert.equal(fold(sightingOf({ destination }), 'this').server, '(others)');
});

test('traffic of a protocol without ports stays open while no rule allows it', async () => {
  const { flow, view, sightingOf } = await denied(DB_WEB);
  const destination = { ...flow.destination, port: 0 };
  assert.equal(isUndecided(view, sightingOf({ protocol: '47', destination })), true);
});

test('a ping that has passed while learning is allowed afterwards, and a denied one is not', async () => {
  const site = new Site(['shop/db']);
  await site.protect('learn');
  site.connect(DB_OUT);
  const flow = site.protector.entries.list()[0]!.flow!;
  const entryOf = (ip: string, kind: Sighting['kind']) => ({
    ...toSighting({ ...flow, ...PING, destination: { ...flow.destination, ip } }, kind)!,
    ...{ firstSeen: site.now, lastSeen: site.now, count: 1 },
  });
  const entries = [entryOf('20.0.0.1', 'new'), entryOf('20.0.0.2', 'denied')];
  site.hosts.set('two', async () => ({ entries, members: [], format: 2 }));
  const { added } = await site.protect('enforce');
  assert.deepEqual(
    added.map(({ entry }) => entry).filter((entry) => entry.endsWith('icmp')),
    ['20.0.0.1/icmp'],
  );
});

test('an entry has a note only on what its lines allow beyond the connection', async () => {
  const { view, sightingOf } = await denied('shop/db 203.0.113.9 22');
  assert.equal('note' in findChoices(view, sightingOf()), false);
  const site = await enforcedSite();
  site.run('shop/web', 'container:weir.ingress=db:80 GET /a');
  site.connect(DB_WEB);
  await site.decide('allow', `denied ${DB_WEB}/tcp`);
  assert.deepEqual(await site.open(), []);
  site.connect(`${DB_WEB} POST /b`);
  assert.match(
    (await site.entries()).get(`denied ${DB_WEB}/tcp`)?.note ?? '',
    /^allowing adds only POST \/b/,
  );
});

test('a connection that both ends list already can only be hidden', async () => {
  const { flow, sightingOf, choicesOf } = await denied(DB_WEB);
  const listed = sightingOf({
    source: flow.destination,
    destination: { ...flow.source, port: 5432 },
    direction: 'unknown',
  });
  const { lines, note } = choicesOf(listed);
  assert.deepEqual(lines, ['ignore ingress shop/web -> shop/db:5432/tcp']);
  assert.match(note, /^no further rule would help/);
});

test('a refused lookup gets no line at the DNS server, and is open until the name is allowed', async () => {
  const { view, sightingOf, choicesOf } = await denied(DB_WEB);
  assert.deepEqual(choicesOf(sightingOf({ dnsName: 'mq.test' })).lines, [
    'allow egress mq.test',
    'deny egress mq.test',
  ]);
  const { flow } = sightingOf();
  assert.equal(isUndecided(view, sightingOf({ source: flow!.destination, dnsName: 'api.example' })), false);
});

test('a request to an address gets no entry for any name, and a plain denial at a label closes the port', async () => {
  const { sightingOf, choicesOf } = await denied(DB_OUT);
  const { lines } = choicesOf(sightingOf({ request: { kind: 'tls', serverName: 'a.test' } }));
  assert.equal(lines[0], 'allow egress 203.0.113.9:443/tcp');
  const site = await enforcedSite();
  site.run('shop/web', 'container:weir.ingress=none');
  site.connect(DB_WEB);
  assert.equal((await site.entries()).get(`denied ${DB_WEB}/tcp`)?.denies?.[0]?.action, 'deny');
});

test('a denied broadcast is allowed for its sender and its receiver, and denied only for its sender', async () => {
  const site = await enforcedSite();
  site.connect(DB_WEB);
  const { flow } = site.protector.entries.list().find(({ kind }) => kind === 'denied')!;
  const sighting = toSighting({ ...flow!, protocol: 'UDP', broadcast: true }, 'denied')!;
  const { allow, deny } = findChoices(site.protector.view(), sighting);
  const texts = [allow, deny].map((lines) =>
    lines.map(({ direction, entry }) => `${direction} ${entry.split(':')[0]}`),
  );
  assert.deepEqual(texts, [['egress broadcast', 'ingress broadcast'], ['egress broadcast']]);
  await site.protect('add', { names: ['shop/db'], entries: ['broadcast'] });
  assert.equal(denialBy(site.protector.view(), sighting, 'egress'), undefined);
});
