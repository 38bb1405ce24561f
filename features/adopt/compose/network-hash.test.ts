import assert from 'node:assert/strict';
import test from 'node:test';
import { network } from '../container.test-support.ts';
import { CONFIG_HASH } from '../docker.ts';
import { withNewHash } from './network-hash.ts';

const LABELS = { z: 'a<b&$c', 10: 'x', 9: 'y' };
const DEFINITION = { name: 'shop_default', driver: 'weir', ipam: {}, labels: { ...LABELS, z: 'a<b&$$c' } };
/** The labels that Compose 5.5.1 has given this network: without a driver, and with weir's. */
const ON_BRIDGE = 'ff5f2565c81a7bf6d78a68c0b19df46acf3079c1236a9c48635018e741ed57b2';
const ON_WEIR = '61af253c1cb32b738e685146fe43fa274d6420e6dbf3858e4dc16bc03d3e1ff6';

function moved(
  source: Parameters<typeof withNewHash>[1],
  hash?: string,
  Driver = 'weir',
): string | undefined {
  const before = network('shop_default', { Labels: { ...LABELS, ...(hash && { [CONFIG_HASH]: hash }) } });
  return withNewHash({ before, after: { ...before, Driver } }, source).Labels?.[CONFIG_HASH];
}

test('a moved network gets the hash that Compose would give it, also if its files cannot be read', () => {
  assert.deepEqual([moved(DEFINITION, ON_BRIDGE), moved('unreadable', ON_BRIDGE)], [ON_WEIR, ON_WEIR]);
  assert.equal(moved({ ...DEFINITION, driver: undefined }, ON_WEIR, 'bridge'), ON_BRIDGE);
});

test('a network keeps its hash if its files have changed, so that Compose applies the change', () => {
  assert.equal(moved({ ...DEFINITION, ipam: { driver: 'weir' } }, ON_BRIDGE), ON_BRIDGE);
});

test('a network gets no hash if it had none, or if its definition is unknown', () => {
  for (const hash of [moved(DEFINITION), moved('down', ON_BRIDGE), moved('unreadable', 'other')])
    assert.equal(hash, undefined);
});
