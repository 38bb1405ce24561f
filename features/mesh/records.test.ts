import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners, parseCidr } from '../../base/core/index.ts';
import * as fc from '../../base/core/random.test-support.ts';
import type { SharedContainer } from '../multi-host/index.ts';
import { Catalog, type CatalogOptions } from './catalog.ts';
import { readDeclaration } from './declaration.ts';
import { HOST_RECORD, recordOf } from './peer.test-support.ts';
import { type Change, readContainer, readHost } from './records.ts';

const RANGES = ['10.222.0.0/16', 'fd12:3456:789a::/48'].map((range) => parseCidr(range));
const read = (change: object, address = '10.222.0.2'): ReturnType<typeof readContainer> =>
  readContainer(address, recordOf(change), RANGES);

function accepted(change: object): Exclude<ReturnType<typeof readContainer>, string> {
  const record = read(change);
  assert.ok(typeof record === 'object', JSON.stringify(record));
  return record;
}

test('a container has one address in the range of its cluster, in the canonical form', () => {
  for (const address of ['10.222.255.254', 'fd12:3456:789a::9'])
    assert.deepEqual(read({}, address), recordOf());
  const others = [
    '10.221.0.2',
    '10.222.0.0/24',
    '010.222.0.2',
    '::ffff:10.222.0.2',
    'FD12:3456:789a::9',
    'fd12:3456:789a::9%eth0',
    '',
  ];
  for (const address of others)
    assert.equal(read({}, address), 'its address is not in the range of that cluster', address);
});

test('another cluster sets no label that weir sets, except that of a network', () => {
  const kept = ['container:app=api', 'k8s:tier=back', 'weir:network=shop'];
  const dropped = [
    'reserved:host',
    'weir:cluster=eu',
    'weir:name=db',
    'cidr:10.0.0.0/8',
    'any:app=x',
    'app=x',
    'container:a=\n',
    7,
  ];
  assert.deepEqual(accepted({ labels: [...dropped, ...kept.toReversed()] }).labels, kept);
  assert.deepEqual(accepted({ cluster: 'eu', host: '192.0.2.1', groups: [1] }), recordOf());
});

test('a record with a wrong type, a reserved identity or a control character is refused', () => {
  for (const identity of [1, 6, 255, 0x100_0001, 0x200_0100, -256, 256.5, '256', null])
    assert.equal(read({ identity }), 'its identity is not valid', String(identity));
  for (const labels of ['container:a=b', ['container:'], ['container:a b']])
    assert.equal(read({ labels }), 'its identity is not valid');
  for (const name of ['', 'a b', '\u001B[2J', 'a\u202Eb', '\uD800', 'a'.repeat(254), 7, ['a']])
    for (const field of ['name', 'node', 'network'])
      assert.equal(read({ [field]: name }), 'a name is not valid');
  assert.deepEqual(accepted({ aliases: ['api', '\n', 7], boot: Infinity }), recordOf({ aliases: ['api'] }));
  assert.match(
    JSON.stringify(read({ labels: [`container:a=${'x'.repeat(8_192)}`] })),
    /more than 8192 characters/,
  );
});

test('a nested value is not kept, and makes no backend', () => {
  const nested: unknown = JSON.parse('['.repeat(200_000) + ']'.repeat(200_000));
  const { backend } = accepted({
    other: nested,
    backend: { state: 'healthy', ports: nested, other: nested },
  });
  assert.deepEqual(backend, { ports: null, state: 'healthy' });
  assert.equal(readDeclaration(backend), 'its ports are not a text');
});

test('a host needs an address, and its problem is one short line', () => {
  assert.deepEqual(readHost('one', { ...HOST_RECORD, other: 1 }), HOST_RECORD);
  for (const address of ['example.com', '192.0.2.1:80', 7])
    assert.equal(readHost('one', { ...HOST_RECORD, address }), undefined);
  assert.equal(readHost('o\ne', HOST_RECORD), undefined);
  assert.deepEqual(
    readHost('one', { ...HOST_RECORD, publicKey: '--help', problem: '\u001B'.repeat(1_000) }),
    {
      address: HOST_RECORD.address,
      problem: '?'.repeat(300),
    },
  );
});

test('no value makes a check throw, and a checked record passes again from the local copy', async () => {
  const fields = fc.constantFrom(
    'name',
    'labels',
    'identity',
    'aliases',
    'boot',
    'backend',
    'address',
    'problem',
    'session',
  );
  const property = fc.property(fields, fc.jsonValue(), (field, value) => {
    const [record, host] = [read({ [field]: value }), readHost('one', { ...HOST_RECORD, [field]: value })];
    if (typeof record === 'object')
      assert.equal(JSON.stringify(read(JSON.parse(JSON.stringify(record)))), JSON.stringify(record));
    if (host !== undefined) assert.deepEqual(readHost('one', host), host);
  });
  await fc.assert(property, { numRuns: 1_000 });
});

function openCatalog() {
  const [own, others] = [new Map<string, SharedContainer>(), new Map<string, SharedContainer>()];
  const containers: CatalogOptions['containers'] = {
    others,
    ownRecords: () => new Map(own),
    onOthers: new Listeners(),
    onPublishing: new Listeners(),
  };
  const catalog = new Catalog({ node: 'one', containers });
  catalog.setHosts(new Map([['two', HOST_RECORD]]));
  const sent: Change[] = [];
  catalog.onChange.add((changes) => sent.push(...changes));
  /** Returns the changes that other clusters get. */
  const refresh = (): Change[] => {
    catalog.refresh();
    return sent.splice(0);
  };
  return { own, others, refresh };
}

const LOCAL: SharedContainer = {
  name: 'api',
  network: 'private',
  identity: 256,
  labels: [],
  host: '192.0.2.1',
};
const SHARED = { ...LOCAL, network: 'shop', mesh: ['shop'] };

test('the catalog has no other networks, no rules, and no labels of weir', () => {
  const { own, others, refresh } = openCatalog();
  const labels = [
    'container:app=api',
    'container:weir.ingress=db:5432',
    'container:weir.egress=none',
    'weir:name=api',
    'weir:network=private',
  ];
  own.set('10.210.0.2', { ...LOCAL, labels }).set('10.221.0.2', { ...SHARED, labels });
  others.set('two/10.210.1.2', LOCAL);
  assert.deepEqual(refresh(), [['container/10.221.0.2', recordOf()]]);
  assert.deepEqual(refresh(), []);
  own.set('10.221.0.2', LOCAL);
  assert.deepEqual(refresh(), [['container/10.221.0.2', undefined]]);
});

test('the catalog replaces a record that would not fit into a message', () => {
  const { own, refresh } = openCatalog();
  own.set('10.222.0.2', { ...SHARED, labels: [`container:note=${'x'.repeat(1 << 20)}`] });
  const [[, record] = []] = refresh();
  assert.ok(JSON.stringify(record).length < 100);
  assert.match(JSON.stringify(readContainer('10.222.0.2', record, RANGES)), /more than 8192 characters/);
});

test('an address that two hosts have claimed stays in the catalog when one releases it', () => {
  const { own, others, refresh } = openCatalog();
  own.set('10.221.0.2', SHARED);
  others.set('two/10.221.0.2', SHARED);
  refresh();
  own.clear();
  assert.deepEqual(refresh(), [
    ['container/10.221.0.2', recordOf({ node: 'two', labels: ['weir:network=shop'] })],
  ]);
});

test('a host whose key or session is no text has no key', () => {
  for (const change of [{ publicKey: [HOST_RECORD.publicKey] }, { session: 7 }])
    assert.deepEqual(readHost('one', { ...HOST_RECORD, ...change }), {
      address: HOST_RECORD.address,
      problem: 'it has no key',
    });
});

test('a backend that is no object becomes null', () => {
  assert.equal(accepted({ backend: 'web:80' }).backend, null);
});

test('a container keeps only a whole number as its boot, and a backend only the fields that it has', () => {
  assert.deepEqual([accepted({ boot: 7 }).boot, 'boot' in accepted({ boot: 7.5 })], [7, false]);
  assert.deepEqual(accepted({ backend: { state: 'healthy' } }).backend, { state: 'healthy' });
  assert.equal(accepted({ backend: null }).backend, null);
});
