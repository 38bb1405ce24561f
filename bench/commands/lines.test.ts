import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { LINES, UNTIMED, VIEWS } from './lines.ts';

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const isWithin = (line: string, command: string): boolean => `${line} `.startsWith(`${command} `);

test('the table of commands times each command of weir, or has the reason why not', () => {
  // The gate keeps this list equal to the program's.
  const all: string[] =
    read('test/interfaces/snapshots/commands.txt').match(
      /(?<=^weir )[a-z][a-z -]*?(?=( \[unreleased\])?$)(?<! -.*)/gm,
    ) ?? [];
  const untimed = Object.values(UNTIMED).flat();
  const isGroup = (name: string): boolean => all.some((other) => other.startsWith(`${name} `));
  const isCovered = (name: string): boolean =>
    LINES.some((line) => isWithin(line, name)) || untimed.some((each) => isWithin(name, each));
  assert.deepEqual(
    all.filter((name) => !isGroup(name) && !isCovered(name)),
    [],
  );
  assert.deepEqual(
    untimed.filter((name) => !all.includes(name)),
    [],
  );
  assert.deepEqual(
    LINES.filter((line) => !all.some((name) => isWithin(line, name))),
    [],
  );
});

test('the table of commands times each view and each tab of the page', () => {
  const timed = Object.keys(VIEWS).map((fragment) => new URLSearchParams(fragment));
  for (const [key, path] of Object.entries({ view: 'ui/app.tsx', tab: 'ui/views/rules.tsx' })) {
    const names = [...read(path).matchAll(/name: '(\w*)',\s+title:/g)].map(([, name]) => name);
    assert.deepEqual(new Set(timed.map((values) => values.get(key) ?? '')), new Set(names));
  }
});
