/**
 * Tests the store with kill -9 and a full disk. Acknowledged writes must survive; rejected writes must not be visible.
 */
import { test } from 'node:test';
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import { Random, SEED } from '../support/random.ts';

const ROUNDS = sized(3, 3, 100);

const root = temporaryFolder();
const WRITER = fileURLToPath(new URL('ipam-store-writer.js', import.meta.url));

/** Write number `n` of one of several concurrent writers. */
interface Write {
  lane: number;
  n: number;
}

/** Starts the writer process, kills it after `ms`, and returns the acknowledged writes. */
async function writeAndKill(file: string, salt: string, ms: number): Promise<Write[]> {
  const child = spawn(process.execPath, [WRITER, 'run', file, salt], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => (text += chunk.toString()));
  await once(child.stdout, 'data');
  await new Promise((resolve) => setTimeout(resolve, ms));
  child.kill('SIGKILL');
  await once(child, 'close');
  const whole = text.slice(0, text.lastIndexOf('\n'));
  return whole.split('\n').map((line) => JSON.parse(line) as Write);
}

type Contents = Map<string, string | undefined>;

function keyOf({ lane, n }: Write): string {
  return `lane${lane}/${n % 40}`;
}

/** Returns the expected value after a write. Every seventh write is a deletion. */
function effectOf(write: Write, salt: string): string | undefined {
  return write.n % 7 === 3 ? undefined : `${salt} ${write.n}`;
}

async function read(file: string): Promise<Contents> {
  const store = await openEmbeddedStore({ file, log: silentLog });
  const entries = await store.list('');
  await store.close();
  return new Map(
    entries.map(({ key, value }) => [
      key,
      `${(value as { salt: string }).salt} ${(value as { n: number }).n}`,
    ]),
  );
}

/** Asserts that only acknowledged writes are visible, and at most one unacknowledged write per writer. */
function assertKept(found: Contents, expected: Contents, underWay: Write[], salt: string): void {
  for (const [key, value] of expected) {
    const next = underWay.find((write) => keyOf(write) === key);
    const isNext = next !== undefined && found.get(key) === effectOf(next, salt);
    assert.ok(found.get(key) === value || isNext, `${key}: acknowledged ${value}, found ${found.get(key)}`);
  }
}

test(`loses no acknowledged write when the process is killed at least ${ROUNDS} times`, async () => {
  const file = path.join(root, 'killed', 'store.json');
  let contents: Contents = new Map();
  const random = new Random(SEED);
  let writes = 0;
  // a slow machine needs more rounds for the same number of writes
  for (let round = 0; round < ROUNDS || writes <= 300; round++) {
    const salt = `round${round}`;
    const acknowledged = await writeAndKill(file, salt, 5 + random.below(250));
    writes += acknowledged.length;
    for (const write of acknowledged) contents.set(keyOf(write), effectOf(write, salt));
    const underWay = [0, 1, 2, 3].map((lane) => ({
      lane,
      n: acknowledged.filter((write) => write.lane === lane).length,
    }));
    const found = await read(file);
    assertKept(found, contents, underWay, salt);
    for (const key of found.keys())
      if (!key.endsWith('/twin'))
        assert.equal(found.get(`${key}/twin`), found.get(key), `${key} was written only partly`);
    contents = new Map([...found].filter(([key]) => !key.endsWith('/twin')));
  }
  assert.deepEqual(readdirSync(path.dirname(file)).toSorted(), ['store.json', 'store.json.journal']);
});

test('a write that fails on a full disk is not visible, and writing works again after space was freed', () => {
  const folder = path.join(root, 'full');
  const script =
    'mkdir -p "$1" && mount -t tmpfs -o size=700k tmpfs "$1" && exec "$2" "$3" fill "$1/store.json"';
  const output = execFileSync(
    'unshare',
    ['--mount', 'sh', '-c', script, 'sh', folder, process.execPath, WRITER],
    { encoding: 'utf8' },
  );
  const lines = output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  const after = Number(lines[0]?.['after']);
  assert.ok(after > 20, output);
  assert.deepEqual(lines, [
    { failed: 'STORE_WRITE', cause: lines[0]?.['cause'], after },
    { visible: after },
    { again: after + 1 },
    { reopened: after + 1 },
  ]);
  assert.match(String(lines[0]?.['cause']), /ENOSPC/);
});
