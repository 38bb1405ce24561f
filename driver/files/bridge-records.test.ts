/** Docker's records of bridges, in databases that the tests write. bolt.test.ts reads one that bbolt has written. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { BridgeDatabase, type BridgeRecords } from './bridge-records.ts';
import { FakeDockerFolder, idOf } from './docker.test-support.ts';

const PAGE_SIZE = 4096;

function leafPage(records: [string, Buffer][]): Buffer {
  const head = Buffer.alloc(16 + 16 * records.length);
  head.writeUInt16LE(2, 8);
  head.writeUInt16LE(records.length, 10);
  let end = head.length;
  for (const [index, [key, value]] of records.entries()) {
    const at = 16 + 16 * index;
    for (const [field, size] of [0, end - at, key.length, value.length].entries())
      head.writeUInt32LE(size, at + 4 * field);
    end += key.length + value.length;
  }
  return Buffer.concat([head, ...records.flatMap(([key, value]) => [Buffer.from(key), value])]);
}

/** Returns a database whose root page has the bucket `libnetwork` inline. */
function boltFile(records: [string, Buffer][]): Buffer {
  const meta = Buffer.alloc(PAGE_SIZE);
  for (const [at, value] of Object.entries({ 16: 0xed0c_daed, 24: PAGE_SIZE, 32: 2, 56: 3 }))
    meta.writeUInt32LE(value, Number(at));
  const root = leafPage([['libnetwork', Buffer.concat([Buffer.alloc(16), leafPage(records)])]]);
  return Buffer.concat([meta, meta, root], 3 * PAGE_SIZE);
}

const WEB = {
  'bridge/n/': { ID: 'n', BridgeName: 'br-n', Internal: false, AddressIPv4: '172.18.0.1/16' },
  'network/n/': { name: 'shop' },
  'bridge-endpoint/e/': { id: 'e', nid: 'n', Addr: '172.18.0.2/16', Addrv6: '<nil>', PortMapping: null },
  'endpoint/n/e/': { name: 'web', sandbox: 's' },
  'sandbox/s/': { Cid: idOf('web') },
};

/** Returns a function that stores the records of `WEB` with a change, and reads them. Null is an empty record. */
function reader() {
  const database = new BridgeDatabase(new FakeDockerFolder().path);
  let last = 0;
  return (change: Record<string, object | null | undefined> = {}, version = ++last): BridgeRecords => {
    const records = Object.entries<object | null | undefined>({ ...WEB, ...change })
      .filter(([, record]) => record !== undefined)
      .map(([key, record]): [string, Buffer] => [
        `docker/network/v1.0/${key}`,
        Buffer.concat([Buffer.alloc(8, version), Buffer.from(record ? JSON.stringify(record) : '')]),
      ]);
    writeFileSync(database.path, boltFile(records));
    return database.read();
  };
}

test("reads only weir's options of a network and of an endpoint", () => {
  const options = { 'weir.egress': 'none', 'com.docker.network.driver.mtu': '1400' };
  const { bridges, endpoints } = reader()({
    'network/n/': { name: 'shop', generic: { 'com.docker.network.generic': options } },
    'endpoint/n/e/': { name: 'web', sandbox: 's', generic: options },
  });
  const own = { 'weir.egress': 'none' };
  assert.deepEqual([bridges[0]?.options, endpoints[0]?.options], [own, own]);
});

test('an endpoint has an address only of the families for which Docker has stored one', () => {
  const read = reader();
  assert.deepEqual(read().endpoints[0]?.addresses, { ipv4: '172.18.0.2' });
  const onlySix = { ...WEB['bridge-endpoint/e/'], Addr: '<nil>', Addrv6: 'fd00::2/64' };
  assert.deepEqual(read({ 'bridge-endpoint/e/': onlySix }).endpoints[0]?.addresses, { ipv6: 'fd00::2' });
});

test('an endpoint is listed only when all records that belong to it exist', () => {
  const read = reader();
  assert.equal(read().endpoints.length, 1);
  for (const key of Object.keys(WEB)) assert.deepEqual(read({ [key]: undefined }).endpoints, [], key);
});

test('the empty records of folders, which older versions of Docker store, are skipped', () => {
  const read = reader();
  assert.deepEqual(read({ 'bridge/': null, 'bridge-endpoint/': null }), read());
});

test('a record is parsed again when its version changes or it is created anew, and only then', () => {
  const read = reader();
  const nameAfter = (name: string | undefined, version: number): string | undefined =>
    read({ 'network/n/': name === undefined ? undefined : { name } }, version).bridges[0]?.name;
  assert.deepEqual([nameAfter('a', 1), nameAfter('b', 1), nameAfter('c', 2)], ['a', 'a', 'c']);
  assert.deepEqual([nameAfter(undefined, 2), nameAfter('d', 2)], ['', 'd']);
});
