import assert from 'node:assert/strict';
import { appendFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog } from '../../../base/core/index.ts';
import { ERRNO, MapFullError } from '../../../base/kernel/index.ts';
import { LearnedNames, RefusedNames } from './learned-names.ts';

const HOUR_MS = 3_600_000;

function rig() {
  const folder = temporaryFolder();
  const path = join(folder, 'names');
  const state = {
    now: 0,
    connected: new Set<string>(),
    running: new Set<string>(),
    whileReading: () => {},
    mapSize: Infinity,
    error: undefined as Error | undefined,
  };
  /** "NAME ADDRESS" of everything that is allowed. */
  const allowed = new Set<string>();
  /** The containers that have each of them. */
  const holders = new Map<string, Set<string>>();
  const open = (): LearnedNames =>
    new LearnedNames({
      path,
      named: {
        add: (container, name, addresses) => {
          if (state.error !== undefined) throw state.error;
          if (allowed.size + addresses.length > state.mapSize)
            throw new MapFullError('weir_named', 100, ERRNO.ENOSPC);
          for (const key of addresses.map((address) => `${name} ${address}`)) {
            allowed.add(key);
            holders.set(key, (holders.get(key) ?? new Set<string>()).add(container));
          }
        },
        remove: (removed) => {
          for (const { container, name, address } of removed) {
            const key = `${name} ${address}`;
            holders.get(key)?.delete(container);
            if (holders.get(key)?.size === 0) allowed.delete(key);
          }
        },
      },
      connected: () => {
        state.whileReading();
        return Promise.resolve(state.connected);
      },
      running: () => state.running,
      isInRules: (name) => name.endsWith('.example'),
      now: () => state.now,
      log: silentLog,
    });
  return { state, allowed, open, path };
}

/** Adds the address 198.51.100.1 of api.example, and writes it to the file. */
function addSaved(names: LearnedNames, container = 'bot', ttl = 60): void {
  names.add('api.example', ['198.51.100.1'], ttl, container);
  names.save();
}

test('removes only expired names of a container that has ended, also if another one is connected to the address', async () => {
  const { state, allowed, open } = rig();
  const names = open();
  names.add('short.example', ['198.51.100.1', '198.51.100.2'], 60, 'bot');
  names.add('long.example', ['198.51.100.1'], 7200, 'bot');
  state.now = HOUR_MS;
  state.connected = new Set(['198.51.100.2']);
  await names.collect();
  assert.deepEqual([...allowed], ['long.example 198.51.100.1']);
});

test('an address stays allowed as long as a container that has resolved it runs', async () => {
  const { state, allowed, open } = rig();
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

test('a running container keeps its latest expired addresses, and those to which it is connected', async () => {
  const { state, allowed, open } = rig();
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

test('keeps a name that is resolved again while expired ones are collected', async () => {
  const { state, allowed, open } = rig();
  const names = open();
  names.add('api.example', ['198.51.100.1'], 60, 'bot');
  state.now = HOUR_MS;
  state.whileReading = () => names.add('api.example', ['198.51.100.1'], 60, 'bot');
  await names.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  assert.equal(names.list().length, 1);
});

test('an address stays allowed for the whole time to live of each answer', async () => {
  const { state, allowed, open } = rig();
  const names = open();
  names.add('api.example', ['198.51.100.1'], 3600, 'bot');
  state.now = 2_000_000;
  names.add('api.example', ['198.51.100.1'], 3600, 'bot');
  state.now = 5_599_000;
  await names.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
});

test('an expired address stays allowed after a restart until its container has ended', async () => {
  const { state, allowed, open } = rig();
  addSaved(open());
  allowed.clear();
  state.now = HOUR_MS;
  state.running = new Set(['bot']);
  const restarted = open();
  restarted.load();
  await restarted.collect();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  state.running = new Set();
  await restarted.collect();
  assert.deepEqual([...allowed], []);
});

test('a container cannot fill the maps of the host with addresses', async () => {
  const { state, allowed, open } = rig();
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

test('the file does not grow while the same names are resolved again and again', async () => {
  const { state, open, path } = rig();
  const names = open();
  addSaved(names);
  const { size } = statSync(path);
  for (let hour = 1; hour < 100; hour++) {
    state.now = hour * HOUR_MS;
    addSaved(names);
    await names.collect();
  }
  assert.ok(statSync(path).size < 4 * size);
});

test('the file does not grow with containers that have ended while another one is connected', async () => {
  const { state, allowed, open, path } = rig();
  const names = open();
  state.connected = new Set(['198.51.100.1']);
  state.running = new Set(['job']);
  addSaved(names, 'job');
  const { size } = statSync(path);
  for (let hour = 1; hour < 100; hour++) {
    addSaved(names, `job${hour}`);
    state.now = hour * HOUR_MS;
    await names.collect();
  }
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
  assert.ok(statSync(path).size < 4 * size);
});

test('allows the names that were known before a restart, except for an incomplete line', () => {
  const { allowed, open, path } = rig();
  addSaved(open());
  appendFileSync(path, '{"name":"torn.exa');
  allowed.clear();
  open().load();
  assert.deepEqual([...allowed], ['api.example 198.51.100.1']);
});

/** Resolves a name to a new address each millisecond. Returns the addresses that were refused. */
function rotate(
  names: LearnedNames,
  state: { now: number },
  name: string,
  range: [number, number],
): string[] {
  return Array.from({ length: range[1] - range[0] }, (_, at) => at + range[0]).flatMap((at) => {
    state.now += 1;
    return names.add(name, [`198.18.${at >> 8}.${at & 0xff}`], 60, 'bot');
  });
}

test('at the limit of a container, the oldest expired addresses of its largest name make room', async () => {
  const { state, allowed, open } = rig();
  const names = open();
  state.connected = new Set(['198.18.0.1']);
  names.add('once.example', ['198.51.100.1'], 1, 'bot');
  assert.deepEqual(rotate(names, state, 'bucket.example', [0, 8191]), []);
  await names.collect();
  state.now += 61_000;
  names.add('bucket.example', ['198.18.0.2'], 60, 'bot');
  assert.deepEqual(rotate(names, state, 'bucket.example', [8191, 9000]), []);
  const isAllowed = (at: string): boolean => allowed.has(`bucket.example 198.18.${at}`);
  assert.deepEqual(['0.0', '0.3'].filter(isAllowed), [], 'the oldest');
  for (const at of ['0.1', '0.2', '16.0', '35.39'])
    assert.ok(isAllowed(at), `connected, repeated or newer: ${at}`);
  assert.ok(allowed.has('once.example 198.51.100.1'));
  assert.ok(allowed.size <= 8192);
  names.save();
  const before = [...allowed];
  allowed.clear();
  open().load();
  assert.deepEqual([...allowed].sort(), before.sort(), 'after a restart');
});

test('a name is refused while no address has expired, and allowed again afterwards', () => {
  const { state, open } = rig();
  const names = open();
  state.running = new Set(['bot']);
  assert.deepEqual(rotate(names, state, 'bucket.example', [0, 8193]), ['198.18.32.0']);
  assert.deepEqual(names.add('in-no-rule.test', ['198.51.100.1'], 60, 'bot'), []);
  assert.deepEqual(
    names.refused().map(({ name, address }) => `${name} ${address}`),
    ['bucket.example 198.18.32.0'],
  );
  state.now += 60_000;
  assert.deepEqual(rotate(names, state, 'bucket.example', [8192, 8193]), []);
  assert.deepEqual(names.refused(), []);
});

test('addresses of names in no rule make room before they expire', () => {
  const { state, open } = rig();
  const names = open();
  rotate(names, state, 'crawled.test', [0, 8192]);
  assert.deepEqual(names.add('api.example', ['198.51.100.1'], 60, 'bot'), []);
  assert.ok(names.has({ name: 'api.example', address: '198.51.100.1', container: 'bot' }));
});

test('in a full map, expired addresses of all containers make room', () => {
  const { state, open } = rig();
  const names = open();
  Object.assign(state, { mapSize: 100, running: new Set(['bot', 'other']) });
  rotate(names, state, 'bucket.example', [0, 100]);
  assert.deepEqual(names.add('api.example', ['198.51.100.1'], 60, 'other'), ['198.51.100.1']);
  assert.match(names.refused()[0]!.reason, /weir_named/);
  state.now += 61_000;
  assert.deepEqual(names.add('api.example', ['198.51.100.1'], 60, 'other'), []);
});

test('a name has an address until the last container has lost it', async () => {
  const { state, open } = rig();
  const names = open();
  names.add('api.example', ['198.51.100.2', '198.51.100.1'], 60, 'job');
  names.add('api.example', ['198.51.100.2'], 7200, 'bot');
  names.add('api.example', ['198.51.100.1'], 1000, 'job');
  for (const [hours, ...expected] of [
    [0, '198.51.100.1', '198.51.100.2'],
    [1, '198.51.100.2'],
    [3],
  ] as const) {
    state.now = hours * HOUR_MS;
    await names.collect();
    assert.deepEqual(names.addressesOf('api.example'), expected);
  }
  const restarted = open();
  restarted.load();
  assert.deepEqual(restarted.all(), []);
});

test('a repeated answer is not written again, and one after an incomplete line is not lost', () => {
  const { open, path } = rig();
  appendFileSync(path, '{"name":"torn.exa');
  const names = open();
  names.load();
  addSaved(names);
  const { size } = statSync(path);
  addSaved(names, 'bot', 120);
  assert.equal(statSync(path).size, size);
  const restarted = open();
  restarted.load();
  assert.deepEqual(restarted.all(), [
    { name: 'api.example', address: '198.51.100.1', expires: 660_000, container: 'bot' },
  ]);
});

test('at its limit, a container can renew its addresses, but neither uses those of others nor takes room from them', () => {
  const { state, open } = rig();
  const names = open();
  names.add('old.example', ['198.51.100.1'], 1, 'other');
  state.now = 2_000;
  const addresses = Array.from({ length: 8192 }, (_, at) => `198.18.${at >> 8}.${at & 0xff}`);
  names.add('bucket.example', addresses, 60, 'bot');
  assert.deepEqual(names.add('old.example', ['198.51.100.1'], 60, 'bot'), ['198.51.100.1']);
  assert.deepEqual(names.add('bucket.example', ['198.18.0.0', '198.19.0.0'], 7200, 'bot'), ['198.19.0.0']);
  assert.deepEqual(names.list().at(-1), {
    name: 'bucket.example',
    address: '198.18.0.0',
    expires: 7_802_000,
  });
  assert.equal(names.all().length, 8193);
});

test('a crowded container keeps the addresses to which it is connected, also before the first collection', async () => {
  const { state, allowed, open } = rig();
  const names = open();
  state.connected = new Set(['198.18.0.0']);
  names.add(
    'bucket.example',
    Array.from({ length: 8192 }, (_, at) => `198.18.${at >> 8}.${at & 0xff}`),
    1,
    'bot',
  );
  await setImmediate();
  state.now = 2_000;
  assert.deepEqual(names.add('api.example', ['198.51.100.1'], 60, 'bot'), []);
  assert.deepEqual(
    ['0.0', '0.1'].map((at) => allowed.has(`bucket.example 198.18.${at}`)),
    [true, false],
  );
});

test('a repeated answer keeps an address from making room, and a full map allows the new one afterwards', () => {
  const { state, allowed, open } = rig();
  const names = open();
  state.mapSize = 2;
  names.add('api.example', ['198.51.100.1', '198.51.100.2'], 60, 'bot');
  state.now = 61_000;
  names.add('api.example', ['198.51.100.1'], 60, 'bot');
  assert.equal(allowed.size, 2);
  names.add('new.example', ['198.51.100.3'], 60, 'other');
  assert.deepEqual([...allowed], ['api.example 198.51.100.1', 'new.example 198.51.100.3']);
});

test('another error than a full map refuses the address, and removes none', () => {
  const { state, allowed, open } = rig();
  const names = open();
  names.add('api.example', ['198.51.100.1'], 60, 'bot');
  Object.assign(state, { now: 61_000, error: new Error('no memory'), running: new Set(['bot']) });
  assert.deepEqual(names.add('new.example', ['198.51.100.2'], 60, 'bot'), ['198.51.100.2']);
  assert.deepEqual([[...allowed], names.refused()[0]?.reason], [['api.example 198.51.100.1'], 'no memory']);
});

test('the latest 1,000 refusals are listed while they are valid and their container runs, and one a minute is logged', () => {
  let now = 0;
  const logged: number[] = [];
  const log = { ...silentLog, warn: () => void logged.push(now) };
  const refused = new RefusedNames({ log, now: () => now, running: () => new Set(['bot']) });
  const add = (name: string, container = 'bot'): void =>
    refused.add({ name, container, address: '198.51.100.1', expires: now + 60_000, reason: 'full' });
  const names = Array.from({ length: 999 }, (_, at) => `n${at}.example`);
  for (const name of names) add(name);
  add('ended.example', 'job');
  now = 59_999;
  for (const name of ['n0.example', 'new.example']) add(name);
  const listed = (): string[] => refused.list().map(({ name }) => name);
  assert.deepEqual(listed(), [...names.slice(2), 'n0.example', 'new.example']);
  now = 60_000;
  add('last.example');
  assert.deepEqual(
    [listed(), logged],
    [
      ['n0.example', 'new.example', 'last.example'],
      [0, 60_000],
    ],
  );
});

test('an address that is only renewed does not take the last free place of a container', () => {
  const names = rig().open();
  const addresses = Array.from({ length: 8191 }, (_, at) => `198.18.${at >> 8}.${at & 0xff}`);
  names.add('bucket.example', addresses, 60, 'bot');
  assert.deepEqual(names.add('bucket.example', ['198.18.0.0', '198.19.0.0'], 7200, 'bot'), []);
});

test('a single address that was removed does not come back after a restart', async () => {
  const { state, allowed, open } = rig();
  const names = open();
  names.add('long.example', ['198.51.100.1'], 7200, 'bot');
  names.add('short.example', ['198.51.100.2'], 60, 'bot');
  state.now = HOUR_MS;
  await names.collect();
  open().load();
  assert.deepEqual([...allowed], ['long.example 198.51.100.1']);
});
