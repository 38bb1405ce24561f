import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FakeDockerFolder, idOf } from './docker.test-support.ts';
import { readSandbox, readSandboxesOf } from './sandbox-record.ts';

const DATABASE = 'network/files/local-kv.db';
const [OWN, FORMER, OTHER] = ['aaaaaaaaaaaa', 'bbbbbbbbbbbb', 'cccccccccccc'];

const record = (name: string, container: string): string =>
  JSON.stringify({ ID: name.padEnd(64, '1'), Cid: idOf(container) });

test('finds a record wherever the parts in which the database is read divide it', () => {
  const folder = new FakeDockerFolder();
  const near = Array.from({ length: 160 }, (_, less) => 2 ** 17 - less);
  for (const offset of [0, ...near, 3 * 2 ** 17]) {
    folder.write(DATABASE, 'x'.repeat(offset) + record(OWN, 'web'));
    assert.equal(readSandbox(folder.path, OWN), idOf('web'), `at ${offset}`);
    assert.deepEqual([...readSandboxesOf(folder.path, [idOf('web')])], [[OWN, idOf('web')]], `at ${offset}`);
  }
});

test('takes no record of another namespace or container, nor a label that imitates one', () => {
  const folder = new FakeDockerFolder();
  const label = JSON.stringify({ label: record(OWN, 'db') });
  const endpoint = JSON.stringify({ ID: idOf('web'), Sid: OWN });
  folder.write(
    DATABASE,
    [label, endpoint, record(OTHER, 'db'), record(OWN, 'web'), record(FORMER, 'web')].join('\0'),
  );
  assert.deepEqual(
    [OWN, OWN.slice(1), '111111111111', ''].map((name) => readSandbox(folder.path, name)),
    [idOf('web'), undefined, undefined, undefined],
  );
  assert.deepEqual([...readSandboxesOf(folder.path, [idOf('web')]).keys()], [OWN, FORMER]);
});
