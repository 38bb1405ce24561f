import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, mkdtempSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { findStore } from './find-store.ts';
import { PodmanStore } from './store.ts';
import { readWorkload } from './workload.ts';

const folder = temporaryFolder();

const IMAGE = 'ab'.repeat(32);
const OF_IMAGE = { tier: 'front', 'weir.service': 'web:80', 'weir.egress': 'db:5432' };

/** Writes a store with the columns of Podman 5.4 that weir reads. The first container has the ID "0". */
function storeWith(containers: Record<string, unknown>[], more = ''): string {
  const root = mkdtempSync(join(folder, 'store-'));
  const image = join(root, 'overlay-images', IMAGE);
  mkdirSync(image, { recursive: true });
  writeFileSync(join(image, `=${btoa(`sha256:${IMAGE}`)}`), JSON.stringify({ config: { Labels: OF_IMAGE } }));
  const rows = containers.map(
    (
      config,
      id,
    ) => `INSERT INTO ContainerConfig VALUES ('${id}', CAST('${JSON.stringify({ id: `${id}`, name: `c${id}`, ...config })}' AS BLOB));
      INSERT INTO ContainerDependency VALUES ('${id}', '0');`,
  );
  const input = `
    CREATE TABLE DBConfig (SchemaVersion INTEGER, GraphRoot TEXT);
    CREATE TABLE ContainerConfig (ID TEXT PRIMARY KEY, JSON TEXT);
    CREATE TABLE ContainerDependency (ID TEXT, DependencyID TEXT);
    CREATE TABLE PodConfig (ID TEXT PRIMARY KEY, JSON TEXT);
    INSERT INTO DBConfig VALUES (1, '${root}');
    INSERT INTO PodConfig VALUES ('p', '{"name":"shop","labels":{"weir.egress":"none"}}');
    ${rows.join('')} ${more}`;
  execFileSync('sqlite3', [join(root, 'db.sql')], { input });
  return join(root, 'db.sql');
}

const read = (path: string, mode: 'count' | 'ignore' = 'count'): ReturnType<typeof readWorkload> =>
  readWorkload(new PodmanStore(path), '0', mode);

test('a container of Podman has its labels, the options of its networks, and its DNS settings', async () => {
  const newNetworks = { shop: { options: { 'weir.ingress': 'none' } }, podman: {} };
  const config = { labels: { role: 'größe' }, newNetworks, dnsServer: ['10.0.0.53'], dnsSearch: ['A.test.'] };
  assert.deepEqual(await read(storeWith([config])), {
    container: {
      id: '0',
      name: 'c0',
      labels: { role: 'größe', 'weir.ingress': 'none' },
      networks: ['shop', 'podman'],
    },
    dns: { servers: ['10.0.0.53'], searches: ['a.test'] },
  });
});

test("weir's labels in an image of Podman only restrict, and its others follow --image-labels", async () => {
  const path = storeWith([{ labels: { ...OF_IMAGE, role: 'web' }, rootfsImageID: IMAGE }]);
  const { container } = await read(path);
  assert.deepEqual(container.labels, { tier: 'front', role: 'web' });
  assert.deepEqual(container.ignoredLabels, ['weir.service']);
  assert.deepEqual(container.imageRules, { egress: 'db:5432' });
  assert.deepEqual((await read(path, 'ignore')).container.labels, { role: 'web' });
});

test('a pod has its own name and labels, and does not start if a member has other rules', async () => {
  const infra = { pause: true, pod: 'p' };
  const member = (egress: string): Record<string, unknown> => ({
    netNsCtr: '0',
    labels: { 'weir.egress': egress },
  });
  const { container } = await read(storeWith([infra, member('none')]));
  assert.deepEqual([container.name, container.labels], ['shop', { 'weir.egress': 'none' }]);
  await assert.rejects(read(storeWith([infra, member('db')])), { code: 'LABELS_OF_MEMBER' });
});

test('a container of Podman is refused if its labels cannot be read', async () => {
  const other = join(folder, 'other');
  writeFileSync(other, 'no database'.repeat(100));
  for (const [path, message] of [
    [storeWith([]), /lacks the container/],
    [storeWith([{}], 'UPDATE DBConfig SET SchemaVersion = 2;'), /has schema 2/],
    [storeWith([{}], 'DROP TABLE ContainerConfig;'), /no such table/],
    [storeWith([{ labels: OF_IMAGE, rootfsImageID: 'cd'.repeat(32) }]), /image cdcdcdcdcdcd/],
    [join(folder, 'missing'), /unable to open/],
    [other, /not a database/],
  ] as const)
    await assert.rejects(read(path), { code: 'LABELS_UNKNOWN', message });
});

test("a read of Podman's database waits for the transaction that has locked it", async () => {
  const path = storeWith([{}]);
  const writer = spawn('sqlite3', [path]);
  writer.stdin.write(`BEGIN EXCLUSIVE; UPDATE ContainerConfig SET JSON = '{"name":"new"}'; SELECT 1;\n`);
  await once(writer.stdout, 'data');
  const reading = read(path);
  writer.stdin.end('COMMIT;\n');
  assert.equal((await reading).container.name, 'new');
});

test("Podman's database is the one that an ancestor of the caller has open", async () => {
  const path = storeWith([]);
  const [fd, child] = [openSync(path, 'r'), spawn('cat')];
  await once(child, 'spawn');
  const found = findStore(child.pid);
  closeSync(fd);
  child.stdin.end();
  assert.equal(found, path);
  assert.equal(findStore(0), '/var/lib/containers/storage/db.sql');
});
