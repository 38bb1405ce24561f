import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { silentLog } from '../../base/index.ts';
import { LearnedNames } from './learned-names.ts';

const HOUR_MS = 3_600_000;

function rig(t: { after: (end: () => void) => void }) {
  const folder = mkdtempSync(join(tmpdir(), 'weir-names-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'names');
  const state = { now: 0, connected: new Set<string>(), running: new Set<string>(), whileReading: () => {} };
  /** "NAME ADDRESS" of everything that is allowed. */
  const allowed = new Set<string>();
  const open = (): LearnedNames =>
    new LearnedNames({
      path,
      enforcement: {
        addNames: (name, addresses) => {
          for (const address of addresses) allowed.add(`${name} ${address}`);
        },
        removeNames: (removed) => {
          for (const { name, address } of removed) allowed.delete(`${name} ${address}`);
        },
      },
      connected: () => {
        state.whileReading();
        return Promise.resolve(state.connected);
      },
      running: () => state.running,
      now: () => state.now,
      log: silentLog,
    });
  return { state, allowed, open, path };
}

test('removes only expired names of an address, and none to which a container is connected', async (t) => {
  const { state, allowed, open } = rig(t);
  const names = open();
  names.add('short.example', ['198.51.100.1', '198.51.100.2'], 60, 'bot');
  names.add('long.example', ['198.51.100.1'], 7200, 'bot');
  state.now = HOUR_MS;
  state.connected = new Set(['198.51.100.2']);
  await names.collect();
  assert.deepEqual([...allowed], ['short.example 198.51.100.2', 'long.example 198.51.100.1']);
});

test('an address stays allowed as long as a container that has resolved it runs', async (t) => {
  const { state, allowed, open } = rig(t);
  const names = open();
  for (const container of ['job', 'nginx', 'cron']) names.add('api.example', ['198.51.100.1'], 60, container);
  names.add('other.example', ['198.51.100.2'], 60, 'job');
  state.running = new Set(['nginx']);
  state.now = 1000 * HOUR_MS;
  await names.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  const restarted = open();
  restarted.load();
  await restarted.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  state.running = new Set();
  await restarted.collect();
  assert.deepEqual([...allowed], []);
});

test('a running container keeps its latest expired addresses, and those to which it is connected', async (t) => {
  const { state, allowed, open } = rig(t);
  const names = open();
  state.running = new Set(['bot']);
  for (let at = 0; at < 3000; at++) {
    state.now = at;
    names.add('bucket.example', [`198.51.${at >> 8}.${at & 0xff}`], 60, 'bot');
  }
  state.now = HOUR_MS;
  state.connected = new Set(['198.51.0.7']);
  await names.collect();
  assert.equal(allowed.size, 1001);
  for (const address of ['198.51.0.7', '198.51.11.183', '198.51.7.208'])
    assert.ok(allowed.has(`bucket.example ${address}`), address);
});

test('keeps a name that is resolved again while expired ones are collected', async (t) => {
  const { state, allowed, open } = rig(t);
  const names = open();
  names.add('api.example', ['198.51.100.1'], 60, 'bot');
  state.now = HOUR_MS;
  state.whileReading = () => names.add('api.example', ['198.51.100.1'], 60, 'bot');
  await names.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  assert.equal(names.list().length, 1);
});

test('an address stays allowed for the whole time to live of each answer', async (t) => {
  const { state, allowed, open } = rig(t);
  const names = open();
  names.add('api.example', ['198.51.100.1'], 3600, 'bot');
  state.now = 2_000_000;
  names.add('api.example', ['198.51.100.1'], 3600, 'bot');
  state.now = 5_599_000;
  await names.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
});

test('an expired address stays allowed after a restart until no container is connected to it', async (t) => {
  const { state, allowed, open } = rig(t);
  open().add('api.example', ['198.51.100.1'], 60, 'bot');
  allowed.clear();
  state.now = HOUR_MS;
  state.connected = new Set(['198.51.100.1']);
  const restarted = open();
  restarted.load();
  await restarted.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  state.connected = new Set();
  await restarted.collect();
  assert.deepEqual([...allowed], []);
});

test('a container cannot fill the maps of the host with addresses', async (t) => {
  const { state, allowed, open } = rig(t);
  const names = open();
  const addresses = Array.from({ length: 300 }, (_, at) => `198.51.${at >> 8}.${at & 0xff}`);
  for (let at = 0; at < 100; at++) names.add(`n${at}.example`, addresses, 60, 'bot');
  const limit = allowed.size;
  assert.ok(limit > 1000 && limit < 10_000, String(limit));
  names.add('api.example', ['198.51.100.1'], 60, 'other');
  assert.ok(allowed.has('api.example 198.51.100.1'));
  state.now = HOUR_MS;
  await names.collect();
  names.add('new.example', ['198.51.100.1'], 60, 'bot');
  assert.deepEqual([...allowed], ['new.example 198.51.100.1']);
});

test('the file does not grow while the same names are resolved again and again', async (t) => {
  const { state, open, path } = rig(t);
  const names = open();
  names.add('api.example', ['198.51.100.1'], 60, 'bot');
  const { size } = statSync(path);
  for (let hour = 1; hour < 100; hour++) {
    state.now = hour * HOUR_MS;
    names.add('api.example', ['198.51.100.1'], 60, 'bot');
    await names.collect();
  }
  assert.ok(statSync(path).size < 4 * size);
});

test('the file does not grow with containers that have ended while another one is connected', async (t) => {
  const { state, allowed, open, path } = rig(t);
  const names = open();
  state.connected = new Set(['198.51.100.1']);
  names.add('api.example', ['198.51.100.1'], 60, 'job');
  const { size } = statSync(path);
  for (let hour = 1; hour < 100; hour++) {
    names.add('api.example', ['198.51.100.1'], 60, `job${hour}`);
    state.now = hour * HOUR_MS;
    await names.collect();
  }
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  assert.ok(statSync(path).size < 4 * size);
});

test('allows the names that were known before a restart, except for an incomplete line', (t) => {
  const { allowed, open, path } = rig(t);
  open().add('api.example', ['198.51.100.1'], 60, 'bot');
  appendFileSync(path, '{"name":"torn.exa');
  allowed.clear();
  open().load();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
});
