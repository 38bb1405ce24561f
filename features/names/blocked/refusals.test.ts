import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UDP } from '../../../base/core/index.ts';
import {
  describeResponse,
  encodeName,
  queryFor,
  record,
  responseTo,
  TYPE,
} from '../proxy/dns.test-support.ts';
import { responseCode } from '../proxy/message.ts';
import { BlockedQueries } from './refusals.ts';

const ENDS = {
  client: { address: '10.0.0.2', port: 999 },
  server: { address: '192.0.2.53', port: 53 },
  protocol: UDP,
} as const;

function open({ isPod = false, isActive = true } = {}) {
  const lists: string[] = [];
  const names = new BlockedQueries({
    isActive: () => isActive,
    findList: (name, alias) => (name === 'ads.test' && alias !== 'exempt.test' ? 'ads' : undefined),
    isPod: () => isPod,
    onBlocked: (_name, list) => lists.push(list),
  });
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
  assert.equal(result('exempt.test', 'ads.test'), 'exempt.test 192.0.2.9');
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
  const { names } = open({ isPod: true });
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

test('without lists nothing is refused', () => {
  const { names } = open({ isActive: false });
  assert.equal(names.refuse(queryFor('ads.test'), ENDS), undefined);
  assert.equal(describeResponse(names.filter(chain('shop.test', 'ads.test'), ENDS)), 'shop.test 192.0.2.9');
});

test('a response without a readable question passes', () => {
  const response = Buffer.alloc(12);
  assert.equal(open().names.filter(response, ENDS), response);
});
