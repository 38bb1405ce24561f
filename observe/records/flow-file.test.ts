import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, silentLog } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { toHubbleFlow } from '../hubble/flow.ts';
import { FlowFile } from './flow-file.ts';

const flowAt = (length: number): api.Flow =>
  ({
    length,
    node: 'one',
    protocol: 'TCP',
    direction: 'unknown',
    reasonCode: 0,
    rule: 0,
    source: { ip: '' },
    destination: { ip: '' },
  }) as api.Flow;

/** Has the fields of weir, and those that Hubble reads. */
function lineAt(length: number): string {
  const flow = flowAt(length);
  return JSON.stringify({ ...flow, flow: toHubbleFlow(flow), node_name: flow.node });
}

function setUp(t: TestContext, limitBytes = 100e6, lostBefore = () => 0) {
  const folder = temporaryFolder();
  const path = join(folder, 'flows.jsonl');
  const file = new FlowFile({ path, limitBytes, lostBefore, log: silentLog });
  t.after(() => file.close());
  let next = 0;
  const add = (count: number): void => {
    for (let left = count; left > 0; left--) file.add(flowAt(next++));
  };
  const lines = (name = 'flows.jsonl'): string[] =>
    readFileSync(join(folder, name), 'utf8').trimEnd().split('\n');
  return { folder, path, file, add, lines };
}

test('rotated files are private, stay below the limit together, and have the newest flows in order', async (t) => {
  const { folder, path, file, add, lines } = setUp(t, 20_000);
  writeFileSync(`${path}.1`, 'x'.repeat(50_000));
  for (const count of [1, 299]) {
    add(count);
    await file.flush();
    assert.ok(
      readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0) <= 20_000,
    );
  }
  const names = readdirSync(folder).toSorted().toReversed();
  assert.deepEqual(
    names.map((name) => statSync(join(folder, name)).mode & 0o777),
    Array(5).fill(0o600),
  );
  const numbers = names.flatMap((name) => lines(name)).map((line) => JSON.parse(line).length);
  assert.deepEqual(
    numbers,
    numbers.map((_, index) => 300 - numbers.length + index),
  );
});

test('a torn last line does not spoil the next one', async (t) => {
  const { path, file, add, lines } = setUp(t);
  writeFileSync(path, '{"len', { mode: 0o644 });
  add(1);
  await file.close();
  assert.deepEqual(lines(), ['{"len', lineAt(0)]);
  assert.equal(statSync(path).mode & 0o777, 0o600);
});

test('flows that cannot be written are counted, and noted when the file works again', async (t) => {
  const { path, file, add, lines } = setUp(t);
  mkdirSync(path);
  add(3);
  await file.flush();
  assert.equal(file.status().state, 'warning');
  assert.match(file.status().message, /^cannot write flows to .*, 3 skipped: EISDIR/);
  rmSync(path, { recursive: true });
  add(1);
  await file.flush();
  assert.deepEqual(lines(), ['{"type":"lost","count":3}', lineAt(3)]);
});

test('flows that arrive faster than they are written are noted with the lost events', async (t) => {
  const { file, add, lines } = setUp(t, 100e6, () => 5);
  add(16_384 + 10);
  await file.flush();
  assert.equal(lines()[0], '{"type":"lost","count":15}');
  assert.deepEqual(file.status().details, { flowsWritten: 16_384, flowsSkipped: 10 });
});

test('a link in place of the file is not followed', async (t) => {
  const { folder, path, file, add, lines } = setUp(t);
  writeFileSync(join(folder, 'other'), 'mine');
  symlinkSync('other', path);
  add(1);
  await file.flush();
  assert.deepEqual([lines('other'), file.status().state], [['mine'], 'warning']);
});

test('flows are written without a call of flush, also those that arrive during a write', async (t) => {
  const { file, add, lines } = setUp(t);
  add(1);
  await eventually(() => assert.deepEqual(lines(), [lineAt(0)]));
  await file.flush();
  const writing = file.flush();
  add(1);
  await writing;
  await eventually(() => assert.deepEqual(lines(), [lineAt(0), lineAt(1)]));
});

test('closing writes the flows that have arrived during the last write, and no timer writes afterwards', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { path, file, add, lines } = setUp(t);
  void file.flush();
  add(2);
  await file.close();
  assert.deepEqual(lines(), [lineAt(0), lineAt(1)]);
  const flush = t.mock.method(file, 'flush');
  add(1);
  t.mock.timers.tick(60_000);
  assert.deepEqual([flush.mock.callCount(), file.status().message], [0, `2 flows written to ${path}`]);
});

test('a file that fails is tried again by itself, and the status warns for a minute if flows were skipped', async (t) => {
  const { path, file, add, lines } = setUp(t);
  mkdirSync(path);
  await file.flush();
  rmSync(path, { recursive: true });
  await file.flush();
  assert.equal(file.status().state, 'ok', 'no flow was skipped');
  rmSync(path);
  mkdirSync(path);
  add(2);
  await eventually(() => assert.equal(file.status().state, 'warning'));
  await file.flush();
  rmSync(path, { recursive: true });
  await eventually(() =>
    assert.match(file.status().message, /^0 flows written .*, 2 skipped while the disk/),
  );
  assert.deepEqual([lines(), file.status().state], [['{"type":"lost","count":2}'], 'warning']);
  const later = performance.now() + 60_000;
  t.mock.method(performance, 'now', () => later);
  assert.equal(file.status().state, 'ok');
});

test('without flows and failures, no timer writes', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { file } = setUp(t);
  await file.flush();
  const flush = t.mock.method(file, 'flush');
  t.mock.timers.tick(60_000);
  assert.equal(flush.mock.callCount(), 0);
});

test('flows share one timer, and start none during a write', async (t) => {
  const { file, add } = setUp(t);
  const timers = t.mock.method(globalThis, 'setTimeout');
  const written = file.flush();
  add(1);
  assert.equal(timers.mock.callCount(), 0);
  await written;
  const before = timers.mock.callCount();
  add(10);
  assert.ok(timers.mock.callCount() - before <= 1);
});
