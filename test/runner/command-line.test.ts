import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCommandLine } from './command-line.ts';

const parse = (line: string): ReturnType<typeof parseCommandLine> =>
  parseCommandLine(line.split(' ').filter(Boolean));

for (const [line, expected] of Object.entries({
  '': ['default', undefined, undefined, ''],
  'lab ipv6': ['default', undefined, 'lab', 'ipv6'],
  'dist/policy/parse/document.test.js': ['default', undefined, undefined, 'policy/parse/document.test.ts'],
  '--long api engines': ['long', undefined, 'api', 'engines'],
  '--dockerd=28 published': ['dockerd', '28', undefined, 'published'],
  '--release long secrets': ['release', 'long', undefined, 'secrets'],
  '--changed': ['changed', undefined, undefined, ''],
  '--changed lab': ['changed', undefined, 'lab', ''],
  '--changed HEAD~2 lab': ['changed', 'HEAD~2', 'lab', ''],
}))
  test(`"scripts/test ${line}" selects its mode, value, part and word`, () => {
    const { mode, value, part, word } = parse(line);
    assert.deepEqual([mode, value, part, word], expected);
  });

for (const [line, message] of Object.entries({
  'labs ipv6': /too many arguments: labs ipv6; the parts are/,
  '--long --plugin': /two modes/,
  '--long --shard 9/8': /names no shard/,
  '--rotation soon': /no number of minutes/,
  '--dockerd=27': /26 or 28/,
  '--lnog': /Unknown option '--lnog'/,
}))
  test(`"scripts/test ${line}" is refused`, () => assert.throws(() => parse(line), message));
