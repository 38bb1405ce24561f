import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { SyntheticAddresses } from './upstream-proxy.ts';

test('each name has its own address, which survives a restart and is freed only when it is unused', () => {
  const folder = temporaryFolder();
  const names = Array.from({ length: 254 }, (_, at) => `n${at}.example`);
  const first = new SyntheticAddresses(folder, '198.18.0.0/24');
  const addresses = names.map((name) => first.of(name));
  assert.equal(new Set(addresses).add('198.18.0.0').add('198.18.0.255').size, 256);
  const next = new SyntheticAddresses(folder, '198.18.0.0/24');
  assert.deepEqual(
    names.map((name) => next.of(name)),
    addresses,
  );
  assert.equal(next.of('new.example'), undefined);
  next.collect((name) => name !== names[7]);
  assert.equal(next.of('new.example'), addresses[7]);
  assert.match(new SyntheticAddresses(folder, '198.19.0.0/24').of('new.example') ?? '', /^198\.19\./);
  assert.equal(readdirSync(folder).length, 1);
});

test('addresses stay while half of the range is free, and a freed name gets an address again', () => {
  const folder = temporaryFolder();
  const addresses = new SyntheticAddresses(folder, '198.18.0.0/29');
  const first = ['a', 'b', 'c', 'a'].map((name) => addresses.of(name));
  addresses.collect(() => false);
  assert.deepEqual([first[3], readdirSync(folder).length], [first[0], 3]);
  addresses.of('d');
  addresses.collect(() => false);
  assert.deepEqual([addresses.of('a')], readdirSync(folder));
  assert.equal(statSync(folder).mode & 0o777, 0o755, 'the connector has a user of its own');
});
