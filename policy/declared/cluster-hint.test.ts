import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Denial, denialHint } from './denial-hint.ts';

const apiOn = (network: string): string[] => [
  'weir:name=api',
  'container:role=db',
  'weir:cluster=us',
  `weir:network=${network}`,
];

function hintFor(ingress: string, denial: Partial<Denial> = {}): string | undefined {
  const all = { names: [], port: 80, labels: ['weir:network=shop'], peer: apiOn('shop'), ...denial };
  return denialHint([`weir:from=weir.ingress=${ingress}`], all);
}

function added(ingress: string, denial?: Partial<Denial>): string | undefined {
  return /\(add (.*)\)$/.exec(hintFor(ingress, denial) ?? '')?.[1];
}

test('an item with a wrong cluster gets the right one', () => {
  assert.equal(hintFor('api@usa:80'), '"api@usa:80": it names usa, not cluster us (add api@us:80)');
  assert.equal(added('weir:cluster=usa+role=db:80'), 'weir:cluster=us+role=db:80');
  assert.equal(added('weir:cluster=usa'), 'weir:cluster=us');
  assert.equal(added('weir:network=shop+api@usa'), 'weir:network=shop+api@us');
  assert.equal(added('role=db@US'), 'weir:cluster=us+role=db');
  for (const item of ['web@usa:80', 'api@usa:81']) assert.equal(hintFor(item), undefined);
});

test('a range with the address of the container gets its cluster', () => {
  const peerAddress = '10.222.0.2';
  assert.equal(
    hintFor('10.222.0.0/16', { peerAddress }),
    '"10.222.0.0/16": addresses never match containers of cluster us (add weir:cluster=us)',
  );
  assert.equal(added('[fd00::]/8:80/tcp', { peerAddress: 'fd12::2' }), 'weir:cluster=us:80/tcp');
  assert.equal(added('10.222.0.0/16, api:80', { peerAddress }), 'api@us:80');
  for (const item of ['10.223.0.0/16', '10.222.0.0/16:81', '[fd00::]/8'])
    assert.equal(hintFor(item, { peerAddress }), undefined);
});

test('without an address, only a private range gets the cluster', () => {
  assert.equal(added('10.222.0.0/16:80'), 'weir:cluster=us:80');
  assert.equal(hintFor('203.0.113.0/24'), undefined);
});

test('a container on no common network gets an item with its network', () => {
  const peer = apiOn('billing');
  assert.equal(
    hintFor('api:80, api@us:80', { peer }),
    '"api@us:80": the container of cluster us is on no common network (add weir:network=billing+api@us:80)',
  );
  assert.match(hintFor('api:80', { peer }) ?? '', /not include cluster us, and .* no common network/);
  assert.equal(added('api:80', { peer }), 'weir:network=billing+api@us:80');
  assert.equal(added('10.222.0.0/16', { peer }), 'weir:network=billing+weir:cluster=us');
});

test('a rule that includes the container has no hint', () => {
  assert.equal(hintFor('api:80, api@us:80'), undefined);
  assert.equal(hintFor('api@us, weir:network=billing+api@us', { peer: apiOn('billing') }), undefined);
});

test('a hint does not repeat an invalid network name of another cluster', () => {
  assert.match(
    hintFor('api@us', { peer: apiOn('x,all,y') }) ?? '',
    /no common network \(connect both to mesh networks of the same name\)$/,
  );
});

test('an item for a protocol or a range of ports gets a hint only for its ports', () => {
  assert.deepEqual(
    ['api/tcp', 'api:79-80', 'api:81-82', 'api:78-79', 'cluster:80'].map((item) => added(item)),
    ['api@us/tcp', 'api@us:79-80', undefined, undefined, 'weir:cluster=us:80'],
  );
});

test('one common network is enough, and a container of this cluster gets no hint', () => {
  assert.equal(added('api', { peer: [...apiOn('billing'), 'weir:network=shop'] }), 'api@us');
  assert.equal(hintFor('api', { peer: ['weir:name=api', 'weir:network=billing'] }), undefined);
});
