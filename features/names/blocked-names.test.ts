import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UDP } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { BlockedNames } from './blocked-names.ts';
import {
  describeResponse,
  encodeName,
  queryFor,
  record,
  responseTo,
  TYPE,
} from './proxy/dns.test-support.ts';
import { responseCode } from './proxy/message.ts';

const ENDS = {
  client: { address: '10.0.0.2', port: 999 },
  server: { address: '192.0.2.53', port: 53 },
  protocol: UDP,
} as const;

function open(isPod = false) {
  const lists: (string | undefined)[] = [];
  const endpoint = { addresses: [ENDS.client.address], owner: { identity: 300, labels: [], isPod } };
  const names = new BlockedNames({
    datapath: { endpoints: { withAddress: () => endpoint } } as never,
    publish: ({ blockList }) => lists.push(blockList),
  });
  names.use((name) => (name === 'ads.test' ? 'ads' : undefined));
  return { names, lists };
}

/** Returns the response for the first name, where each is an alias of the next one. */
function chain(...names: string[]): Buffer {
  const aliases = names
    .slice(1)
    .map((name, at) => record(TYPE.CNAME, encodeName(name), encodeName(names[at]!)));
  return responseTo(queryFor(names[0]!), [...aliases, record(TYPE.A, Buffer.of(192, 0, 2, 9))]);
}

test('a response is refused and reported if a blocked name is anywhere among its aliases', () => {
  const { names, lists } = open();
  const result = (...each: string[]): string => describeResponse(names.filter(chain(...each), ENDS));
  assert.equal(result('shop.test', 'cdn.test'), 'shop.test 192.0.2.9');
  assert.equal(result('shop.test', 'a.test', 'ads.test', 'cdn.test'), 'shop.test NXDOMAIN');
  assert.deepEqual(lists, ['ads']);
});

test('a query with a name that weir cannot read is refused, and another protocol is not', () => {
  const { names } = open();
  const header = queryFor('a').subarray(0, 12);
  const compressed = Buffer.concat([header, Buffer.of(0xc0, 18, 0, 1, 0, 1), encodeName('ads.test')]);
  assert.equal(responseCode(names.refuse(compressed, ENDS)!), 5);
  assert.equal(names.refuse(Buffer.from('a VPN says hello'), ENDS), undefined);
});

test('lists do not apply to pods', () => {
  const { names } = open(true);
  assert.equal(names.refuse(queryFor('ads.test'), ENDS), undefined);
  assert.equal(describeResponse(names.filter(chain('shop.test', 'ads.test'), ENDS)), 'shop.test 192.0.2.9');
});

test('a query for a blocked name gets NXDOMAIN and is reported, unless a container or service has the name', () => {
  const { names, lists } = open();
  assert.equal(names.refuse(queryFor('shop.test'), ENDS), undefined);
  assert.equal(
    names.refuse(queryFor('ads.test'), ENDS, () => true),
    undefined,
  );
  assert.equal(describeResponse(names.refuse(queryFor('ads.test'), ENDS, () => false)!), 'ads.test NXDOMAIN');
  assert.deepEqual(lists, ['ads']);
});

test('without lists nothing is refused, and only the first and the last list are announced', () => {
  const { names } = open();
  const seen: boolean[] = [];
  names.onChange.add(() => void seen.push(names.isActive));
  names.use(() => 'all');
  names.use(undefined);
  assert.equal(names.refuse(queryFor('ads.test'), ENDS), undefined);
  assert.equal(describeResponse(names.filter(chain('shop.test', 'ads.test'), ENDS)), 'shop.test 192.0.2.9');
  names.use(() => 'all');
  assert.deepEqual(seen, [false, true]);
});

test('a response without a readable question passes', () => {
  const response = Buffer.alloc(12);
  assert.equal(open().names.filter(response, ENDS), response);
});

test('a blocked name is refused without a report if its client has ended', () => {
  const names = new BlockedNames(
    sketchOf<ConstructorParameters<typeof BlockedNames>[0]>({
      datapath: { endpoints: { withAddress: () => undefined } },
      publish: () => assert.fail('a flow needs an endpoint'),
    }),
  );
  names.use(() => 'ads');
  assert.equal(describeResponse(names.refuse(queryFor('ads.test'), ENDS)!), 'ads.test NXDOMAIN');
});
