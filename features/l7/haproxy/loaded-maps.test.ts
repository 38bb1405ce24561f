import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LoadedMaps } from './loaded-maps.ts';
import { Runtime } from './runtime.test-support.ts';

type Maps = Record<string, string[]>;

function load(runtime: Runtime, loaded: LoadedMaps, maps: Maps): Promise<string[]> {
  const change = loaded.write(runtime, new Map(Object.entries(maps)));
  return runtime.control((control) => change.load(control));
}

test('the process and the files get the lines of each change, in their order where that matters', async (context) => {
  const [runtime, loaded] = [await Runtime.start(context), new LoadedMaps()];
  for (const text of ['a b', 'a b c', 'a c b', 'd a c b', 'd c', 'd e', '', 'a']) {
    const lines = text.split(' ').filter(Boolean);
    await load(runtime, loaded, { 'http1.map': lines, 'patterns.map': lines, 'names.map': lines });
    assert.deepEqual([runtime.maps.get('http1.map'), runtime.maps.get('patterns.map')], [lines, lines]);
    assert.deepEqual(runtime.maps.get('names.map')?.toSorted(), lines.toSorted());
    assert.deepEqual(
      new Set(Object.values(runtime.files)),
      new Set([lines.map((line) => `${line}\n`).join('')]),
    );
  }
});

test('new rules come before the index that leads to them, and old ones go when no thread can need them', async (context) => {
  const runtime = await Runtime.start(context);
  let loaded = new LoadedMaps();
  await load(runtime, loaded, { 'slots.map': ['a'], 'http1.map': ['a'] });
  for (const [old, next] of ['ab', 'bc']) {
    const states: string[] = [];
    runtime.onStep = (command) => {
      const state = ['slots.map', 'http1.map'].map((name) => runtime.maps.get(name)?.join('')).join(' to ');
      states.push(command === 'show fd 0' ? 'threads' : state);
    };
    await load(runtime, loaded, { 'slots.map': [next!], 'http1.map': [next!] });
    const both = `${next}${old}`;
    assert.deepEqual(
      [...new Set(states)],
      [`${old} to ${old}`, `${old} to ${both}`, `${next} to ${both}`, 'threads', `${next} to ${next}`],
    );
    loaded = new LoadedMaps(); // the next agent finds the old lines in the files
  }
});

test('an unchanged map takes no command, and further lines take one, because DNS answers wait for them', async (context) => {
  const [runtime, loaded] = [await Runtime.start(context), new LoadedMaps()];
  await load(runtime, loaded, { 'names.map': ['b'], 'http1.map': ['a'] });
  assert.deepEqual(await load(runtime, loaded, { 'names.map': ['b'], 'http1.map': ['a'] }), []);
  assert.deepEqual(await load(runtime, loaded, { 'names.map': ['a', 'b'], 'http1.map': ['a', 'b'] }), [
    'add map http1.map',
    'add map names.map',
    'show fd 0',
  ]);
});

test('further names do not stop the threads, and the next other change waits for them first', async (context) => {
  const [runtime, loaded] = [await Runtime.start(context), new LoadedMaps()];
  await load(runtime, loaded, { 'names.map': [], 'patterns.map': [] });
  for (const names of [['a'], ['b', 'a']])
    assert.deepEqual(await load(runtime, loaded, { 'names.map': names }), ['add map names.map']);
  assert.deepEqual(await load(runtime, loaded, { 'names.map': ['b', 'a'] }), []);
  const added = ['add map patterns.map', 'show fd 0'];
  assert.deepEqual(await load(runtime, loaded, { 'patterns.map': ['a'] }), ['show fd 0', ...added]);
  assert.deepEqual(await load(runtime, loaded, { 'patterns.map': ['a', 'b'] }), added);
  assert.equal((await load(runtime, loaded, { 'names.map': ['a'] })).at(-1), 'show fd 0');
});

test('a map is replaced as a whole after a change has failed, and in a process that is not known', async (context) => {
  const [runtime, loaded] = [await Runtime.start(context), new LoadedMaps()];
  await load(runtime, loaded, { 'http1.map': ['a'], 'slots.map': [] });
  runtime.refused = /slots/;
  await assert.rejects(load(runtime, loaded, { 'http1.map': ['a', 'b'], 'slots.map': ['b'] }), {
    code: 'PROXY_FAILED',
  });
  await load(runtime, loaded, { 'http1.map': ['a'] });
  assert.deepEqual(runtime.maps.get('http1.map'), ['a']);
  runtime.maps.clear();
  loaded.forget();
  await load(runtime, loaded, { 'http1.map': ['a'] });
  assert.deepEqual(runtime.maps.get('http1.map'), ['a']);
});

test('only the file of the names is written later, because a restarted agent reads the others', async (context) => {
  const runtime = await Runtime.start(context);
  const { mock } = context.mock.method(runtime, 'writeLater');
  await load(runtime, new LoadedMaps(), { 'names.map': ['a'], 'http1.map': ['a'] });
  assert.deepEqual(
    mock.calls.map(({ arguments: [name] }) => name),
    ['names.map'],
  );
});
