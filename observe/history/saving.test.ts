/** When the history is written, and what it says about the time that it covers. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { DAY, Host, HOUR, MINUTE, named } from './history.test-support.ts';

/** Returns whether `action` writes a file of the history. */
async function writes(host: Host, name: string, action: () => Promise<void>): Promise<boolean> {
  const path = join(host.folder, `${name}.gz`);
  rmSync(path, { force: true });
  await action();
  return existsSync(path);
}

function storeConnections(host: Host, count: number): void {
  for (let port = 1; port <= count; port++) {
    const ends = { ...named(`c${port % 50}`), peer: 'a.example', direction: 'egress' } as const;
    host.connections.store({ ...ends, protocol: 6, port, lastSeen: host.now });
  }
}

const gapsOf = async (host: Host): Promise<string[]> =>
  ((await host.coverage(DAY)).gaps ?? []).map(({ reason, seconds }) => `${reason} ${seconds}`);

test('an idle host writes only its timeline, every ten minutes, and at once after a change or at its end', async () => {
  const host = await new Host().start();
  const writesAfter = (ms: number): Promise<boolean> => writes(host, 'timeline', () => host.pass(ms));
  assert.deepEqual([await writesAfter(9 * MINUTE), await writesAfter(MINUTE)], [false, true]);
  assert.deepEqual(readdirSync(host.folder, { recursive: true, encoding: 'utf8' }).toSorted(), [
    'allowed',
    'denied',
    'timeline.gz',
  ]);
  const changes = [
    () => host.history.missed(),
    () => host.count({}),
    () => host.drop(),
    () => storeConnections(host, 1),
  ];
  for (const change of changes) {
    change();
    assert.deepEqual([await writesAfter(MINUTE), await writesAfter(MINUTE)], [true, false]);
  }
  assert.equal(await writes(host, 'timeline', () => host.history.save(true)), true);
});

test('many connections are written less often, with a gap after a kill, but always at the end', async () => {
  const host = await new Host().start();
  const writesAfter = (ms: number): Promise<boolean> => writes(host, 'connections', () => host.pass(ms));
  await host.pass(HOUR);
  storeConnections(host, 4_000);
  assert.equal(host.history.isDue, false);
  assert.deepEqual([await writesAfter(MINUTE), await writesAfter(MINUTE)], [false, true]);
  storeConnections(host, 1);
  assert.equal(await writes(host, 'connections', () => host.history.save(true)), true);
  storeConnections(host, 1);
  host.count({});
  await host.pass(MINUTE);
  assert.deepEqual(await gapsOf(await host.start()), ['stopped 60']);
});

test('events that are missed make a gap, which outlasts a restart until it expires', async () => {
  const host = await new Host().start({ days: 1 });
  await host.pass(MINUTE);
  host.connections.onMissed.emit();
  await host.pass(MINUTE);
  assert.deepEqual(await gapsOf(await host.start({ days: 1 })), ['overload 2']);
  for (let half = 0; half < 3; half++) await host.pass(DAY / 2);
  await host.start();
  assert.deepEqual((await host.coverage(9 * DAY)).gaps, []);
});

test('the first save is due at once, but a disk that fails is tried once a minute and logged once', async () => {
  const [host, warnings] = [new Host(), [] as string[]];
  const log = { ...silentLog, warn: (text: string) => void warnings.push(text) };
  await host.open({ log });
  assert.equal(host.history.isDue, true);
  mkdirSync(join(host.folder, 'timeline.gz'));
  await host.history.save();
  assert.equal(host.history.isDue, false);
  await host.pass(MINUTE);
  assert.equal(warnings.length, 1);
});

test('a save is due at once after a start, also if the last agent has just saved', async () => {
  const host = await new Host().start();
  await host.open();
  assert.equal(host.history.isDue, true);
});

test('the last save joins and deletes nothing, so that the agent ends soon', async () => {
  const host = await new Host().start({ days: 0.5 });
  for (let minute = 0; minute < 2; minute++) {
    host.count({ sent: 1 });
    await host.pass(MINUTE);
  }
  const files = (): number => readdirSync(join(host.folder, 'allowed')).length;
  host.now += 20 * HOUR;
  await host.history.save(true);
  assert.equal(files(), 2);
  await host.history.save();
  assert.equal(files(), 0);
});

test('expired periods are deleted also if nothing can be written', async () => {
  const host = await new Host().start({ days: 0.5 });
  host.count({ sent: 1 });
  await host.pass(MINUTE);
  rmSync(join(host.folder, 'timeline.gz'));
  mkdirSync(join(host.folder, 'timeline.gz'));
  await host.pass(20 * HOUR);
  assert.deepEqual([host.history.status().state, readdirSync(join(host.folder, 'allowed'))], ['warning', []]);
});

test('a start deletes temporary files, and a folder that a user deletes is made again', async () => {
  const host = await new Host().start();
  const temporary = join(host.folder, 'timeline.gz.1-1.tmp');
  writeFileSync(temporary, '');
  await host.start();
  assert.equal(existsSync(temporary), false);
  rmSync(host.folder, { recursive: true });
  await host.pass(HOUR);
  assert.deepEqual(host.history.status(), {
    state: 'ok',
    message: 'since 2026-03-01T00:00:00Z, 0.0 of 100 MB',
  });
});

test('an answer has the traffic of this moment, and for the last seconds only that of two tables', async () => {
  const host = await new Host().start();
  for (const sent of [1, 2]) {
    host.count({ sent });
    host.now += 6_000;
    host.history.turn();
  }
  host.count({ sent: 4 });
  const sentIn = async (ms: number) => [
    (await host.edges(ms))[0]?.sentBytes,
    (await host.coverage(ms)).seconds,
  ];
  assert.deepEqual(
    [await sentIn(5_000), await sentIn(MINUTE)],
    [
      [6, 6],
      [7, 12],
    ],
  );
  await host.history.save();
  assert.deepEqual(await sentIn(5_000), [6, 6]);
});

test('denials are the newest that match in the time asked for, from files and from memory, the oldest first', async () => {
  const host = await new Host().start();
  const start = host.now;
  for (const destinationPort of [1, 2, 3]) {
    host.drop({ destinationPort });
    await host.pass(MINUTE);
  }
  host.drop({ destinationPort: 4 });
  const portsIn = async (from: number, end: number, count: number, except = 0) => {
    const flows = await host.history.denials(
      { start: from, end },
      count,
      (flow) => flow.destination.port !== except,
    );
    return flows.map(({ destination }) => destination.port);
  };
  assert.deepEqual(await portsIn(start, host.now, 9), [1, 2, 3, 4]);
  assert.deepEqual(await portsIn(start, host.now, 2, 3), [2, 4]);
  assert.deepEqual(await portsIn(start + MINUTE, start + 2 * MINUTE, 9), [2, 3]);
});

test('totals that are counted during a write that fails are kept with the others', async () => {
  const host = await new Host().start();
  const allowed = join(host.folder, 'allowed');
  rmSync(allowed, { recursive: true });
  writeFileSync(allowed, '');
  let sent = 0;
  const count = (): void => {
    host.count({ sent: 1 });
    host.history.turn();
    sent++;
  };
  count();
  const saving = { isDone: false };
  void host.history.save().then(() => (saving.isDone = true));
  while (!saving.isDone) await new Promise(setImmediate).then(count);
  host.now += MINUTE;
  assert.equal((await host.edges(DAY))[0]?.sentBytes, sent);
});

test('an edge that was last used before the time asked for is left out, although its period reaches into it', async () => {
  const host = await new Host().start();
  host.count({ sent: 1 });
  await host.pass(MINUTE);
  assert.deepEqual([(await host.edges(MINUTE)).length, await host.edges(MINUTE / 2)], [1, []]);
});

test('a save joins the files of old periods', async () => {
  const host = await new Host().start();
  for (let minute = 0; minute < 3; minute++) {
    host.count({ sent: 1 });
    await host.pass(MINUTE);
  }
  await host.pass(DAY / 2);
  assert.equal(readdirSync(join(host.folder, 'allowed')).length, 1);
});

test('denials are sorted by their time, and no file is read if memory has enough of them', async () => {
  const host = await new Host().start();
  host.drop();
  await host.pass(MINUTE);
  for (const destinationPort of [81, 82, 83, 82]) {
    host.now++;
    host.drop({ destinationPort });
  }
  let matched = 0;
  const flows = await host.history.denials({ start: 0, end: host.now }, 3, () => ++matched > 0);
  assert.deepEqual([flows.map(({ destination }) => destination.port), matched], [[81, 83, 82], 3]);
});
