/** The filters of the datapath, which the addresses of several names share where that allows no more. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { Grant } from '../requests/combine.ts';
import { usedRequestKinds } from '../requests/kinds.ts';
import { Container } from './container.test-support.ts';
import { sharedLayer } from './resolve-requests.ts';

const to = (name: string, more = '', port = 443): string =>
  `{toFQDNs: [{matchName: ${name}}], toPorts: [{ports: [{port: ${port}}], ${more}}]}`;
const GET = 'rules: {http: [{method: GET}]}';

/** Returns the patterns in the filter for `a.io`, whose requests are restricted, and the names that may stay unopened. */
function sharedWith(...items: string[]): string {
  const imported = [`egress: [${[to('a.io', GET), ...items].join()}]`];
  const filter = new Container([], { imported, sharesFilters: true }).filter('a.io:443');
  assert.equal(filter?.kind, 'tls');
  return `${filter.layers
    .flat()
    .map(({ match }) => match)
    .join()} ${JSON.stringify(filter.passthroughTo)}`;
}

test('opened names share a filter with one item of names that pass', () => {
  assert.equal(sharedWith(to('b.io', GET)), 'a.io,b.io [[]]');
  assert.equal(sharedWith(to('b.io')), 'a.io,b.io [["b.io"]]');
  assert.equal(sharedWith(to('b.io', 'serverNames: [b.io]')), 'a.io,b.io [["b.io"]]');
});

test('of several items of names that pass, a filter has only those of its address', () => {
  assert.equal(sharedWith(to('b.io'), to('c.io'), to('d.io', GET)), 'a.io,d.io undefined');
  assert.equal(sharedWith(to('b.io'), to('a.io')), 'a.io,a.io undefined');
});

test('no filter is shared with an item that allows other server names or another protocol', () => {
  for (const more of ['serverNames: [b.io, x.io]', 'rules: {kafka: [{}]}'])
    assert.equal(sharedWith(to('b.io', more), to('c.io', GET)), 'a.io undefined', more);
});

test('a secret for another port opens its names there, and the filter says which port that is', () => {
  const container = new Container(['weir:secret=s', 'weir:secret=lost'], {
    namesOfSecret: (name) => (name === 's' ? ['a.io:5000', 'b.io'] : undefined),
  });
  const filter = { kind: 'tls', layers: [], secrets: ['s'], missing: ['lost'] };
  assert.deepEqual(
    ['a.io:5000', 'b.io:443', 'a.io:443'].map((target) => container.filter(target)),
    [{ ...filter, secretPort: 5000 }, filter, undefined],
  );
});

test('a filter counts the layers that only restrict', () => {
  const limitsOf = (...labels: string[]): number | undefined =>
    new Container(labels).filter('a.io:443')?.limits;
  const [own, image] = ['container:weir.egress=a.io:443', 'weir:image-egress=a.io:443'];
  assert.deepEqual(
    [
      limitsOf(`${own} GET`, image),
      limitsOf(own, `${image} GET`),
      limitsOf(`${own} GET`, `${image} GET`),
      limitsOf(`${image} GET`),
    ],
    [undefined, 1, 1, 1],
  );
});

test('a denied name leaves rules for Kafka on a port of the web as they are', () => {
  const container = new Container(['container:weir.egress=world:80 produce', 'weir:egress-deny=a.io']);
  assert.deepEqual(container.filter('b.io:80'), {
    kind: 'kafka',
    layers: [[{ rule: 1, match: { role: 'produce' } }]],
  });
});

test('rules on requests, inspection and denied names each need their proxy', () => {
  const kindsOf = (label: string): string =>
    [...usedRequestKinds(new Container([label]).policy.rules.map(({ rule }) => rule))].join();
  const lists = ['a.io:80', 'a.io:80 GET', 'k:1 produce'].map((text) => `container:weir.egress=${text}`);
  assert.deepEqual([...lists, 'weir:inspect=all', 'weir:egress-deny=a.io'].map(kindsOf), [
    '',
    'http',
    'kafka',
    'tls',
    'tls',
  ]);
});

/** Returns a grant for a name: with interception, with a rule on server names alone, or without rules. */
function grant(name: string, kind: 'intercepted' | 'server name' | 'plain', isOnlyPublic = false): Grant {
  const requests = {
    intercepted: { intercepted: [] },
    'server name': { serverNames: [name] },
    plain: undefined,
  }[kind];
  return { rule: 1, names: [name], isOnlyPublic, requests: requests && { ports: [], ...requests } };
}

const namesIn = (own: Grant[], all: Grant[]): string =>
  sharedLayer(own, all)
    .grants.flatMap(({ names }) => names)
    .join();

test('an address shares a filter only if it passes the proxy anyway, and some name is intercepted', () => {
  const [opened, checked, plain] = [
    grant('a.io', 'intercepted'),
    grant('b.io', 'server name'),
    grant('c.io', 'plain'),
  ];
  assert.equal(namesIn([checked], [opened, checked]), 'a.io,b.io');
  assert.equal(namesIn([plain], [opened, plain]), 'c.io');
  assert.equal(namesIn([checked, plain], [opened, checked, plain]), 'b.io,c.io');
  assert.equal(namesIn([opened, plain], [opened, plain, grant('d.io', 'intercepted')]), 'a.io,c.io,d.io');
  assert.deepEqual(sharedLayer([checked], [checked]), { grants: [checked] });
});

test('a private address shares a filter without the grant for all public names', () => {
  const all = [grant('a.io', 'intercepted'), grant('b.io', 'intercepted'), grant('*', 'intercepted', true)];
  assert.equal(namesIn([all[0]!], all), 'a.io,b.io');
  assert.equal(namesIn([all[0]!, all[2]!], all), 'a.io,b.io,*');
});
