/**
 * bbolt 1.3.10 has written bolt.test.db.gz in two transactions, of which the second deletes two records. The bucket
 * `libnetwork` has invented records in Docker's form, for the endpoints web, build, unjoined and deleted.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { readBucket } from './bolt.ts';
import { BridgeDatabase } from './bridge-records.ts';
import { FakeDockerFolder } from './docker.test-support.ts';
import { DATABASE } from './sandbox-record.ts';

const FILE = gunzipSync(readFileSync(new URL('../../../driver/files/bolt.test.db.gz', import.meta.url)));
const META_PAGES = 2 * 4096;

function database(content = FILE): BridgeDatabase {
  const folder = new FakeDockerFolder();
  folder.write(DATABASE, '');
  const opened = new BridgeDatabase(folder.path);
  writeFileSync(opened.path, content);
  return opened;
}

test('reads inline buckets, long values and branch pages, but no deleted record', () => {
  const { path } = database();
  const read = (name: string): string[][] => [...readBucket(path, name)].map((record) => record.map(String));
  const keys = Array.from({ length: 100 }, (_, at) => String(100 + at)).filter((key) => key !== '150');
  assert.deepEqual(read('inline'), [['a', '1']]);
  assert.deepEqual(read('large'), [['a', 'x'.repeat(10_000)]]);
  assert.ok(FILE.includes('150'.repeat(50)));
  assert.deepEqual(
    read('many'),
    keys.map((key) => [key, key.repeat(50)]),
  );
  assert.deepEqual(read('missing'), []);
});

test('refuses a damaged database, and does not answer from an earlier read', () => {
  database().read();
  assert.throws(() => database(FILE.subarray(0, META_PAGES)).read(), /cut short/);
  assert.throws(() => database(Buffer.alloc(0)).read(), /no database/);
  assert.throws(() => database(Buffer.from(FILE).fill(0, META_PAGES)).read(), /unknown kind/);
});

test("lists Docker's bridges with the endpoints that have joined a network namespace", () => {
  const {
    bridges,
    endpoints: [build, web, ...others],
  } = database().read();
  const bridge = {
    id: 'n1',
    name: 'shop',
    device: 'br-n1',
    options: {},
    internal: false,
    prefixes: ['172.18.0.1/16'],
  };
  assert.deepEqual([bridges, others], [[bridge], []]);
  assert.deepEqual([build?.name, build?.containerId, build?.ports], ['build', undefined, []]);
  assert.deepEqual(web, {
    id: 'web',
    name: 'web',
    bridge,
    addresses: { ipv4: '172.18.0.2' },
    mac: '02:00:00:00:00:02',
    peerName: 'veth0',
    options: {},
    sandbox: '1'.repeat(12),
    containerId: 'c'.repeat(64),
    ports: [{ protocol: 6, hostAddress: '0.0.0.0', hostPort: 8080, address: '172.18.0.2', port: 80 }],
  });
});
