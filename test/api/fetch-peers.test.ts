/** Tests scripts/fetch in a copy with its own table, whose only source is a recipe that needs no network. */
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { attempt, type Result } from '../lab/run.ts';

const SCRIPTS = fileURLToPath(new URL('../../../scripts', import.meta.url));
const RECIPE = `from_words() {
  echo "$*" >>"$root/runs"
  mkdir -p "$dir"
  [[ $1 != broken ]] || refuse "the registry is gone"
  sleep 0.2
  echo "$*" >>"$dir/words"
}`;
let root: string;

beforeEach(() => {
  root = temporaryFolder();
  for (const folder of ['test', 'scripts/peers']) mkdirSync(join(root, folder), { recursive: true });
  for (const name of ['fetch', 'lib/say.sh']) cpSync(join(SCRIPTS, name), join(root, 'scripts', name));
  writeFileSync(join(root, 'scripts/peers/words.sh'), RECIPE);
});

const setTable = (...lines: string[]): void => writeFileSync(join(root, 'test/peers.txt'), lines.join('\n'));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

function fetchPeer(...words: string[]): Promise<Result> {
  return attempt([join(root, 'scripts/fetch'), ...words], { env: { WEIR_CACHE: join(root, 'cache') } });
}

test('the rows of a peer run once and in order, also if several tests ask at the same time', async () => {
  setTable('one words a # why', '  b', 'one words c', 'other words d');
  const results = [...(await Promise.all([fetchPeer('one'), fetchPeer('one')])), await fetchPeer('one')];
  for (const result of results)
    assert.deepEqual(result, { code: 0, stdout: `${root}/cache/one\n`, stderr: '' });
  assert.equal(read('runs'), 'a b\nc\n');
  assert.match((await fetchPeer()).stdout, /^one +present +words +a b\n.*\nother +- +words +d\n$/);
});

test('a peer is replaced when its pins change, but not when a comment or another row does', async () => {
  setTable('one words a', 'other words b');
  await fetchPeer('one');
  setTable('one   words   a # why', 'other words c');
  await fetchPeer('one');
  setTable('one words d');
  await fetchPeer('one');
  assert.deepEqual([read('runs'), read('cache/one/words')], ['a\nd\n', 'd\n']);
});

test('a recipe that fails gives its reason in one line, leaves no folder, and runs again the next time', async () => {
  setTable('one words broken', 'one words a');
  const { code, stdout, stderr } = await fetchPeer('one');
  assert.deepEqual([code, stdout, existsSync(join(root, 'cache/one'))], [1, '', false]);
  assert.match(stderr, /^.*one could not be fetched: the registry is gone.*\n$/);
  await fetchPeer('one');
  assert.equal(read('runs'), 'broken\nbroken\n');
});

test('an unknown name is refused with the names of the table', async () => {
  setTable('one words a', 'one words b', 'other words c');
  const { code, stderr } = await fetchPeer('on');
  assert.equal(code, 1);
  assert.match(stderr, /^.*unknown peer "on".*: one other.*\n$/);
});
