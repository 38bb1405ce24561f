import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { test } from 'node:test';
import type { Io } from '../../base/command/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { readPassword } from './read-password.ts';

function typing(keys: string, shown: string[] = []): Io {
  return sketchOf<Io>({
    openStdin: () => Object.assign(Readable.from([keys]), { isTTY: true }),
    err: (text) => void shown.push(text),
    interrupted: new AbortController().signal,
  });
}

test('a terminal asks twice for the password, and does not show it', async () => {
  const shown: string[] = [];
  assert.equal(await readPassword(typing('secret\nsecret\n', shown)), 'secret');
  assert.equal(shown.join(''), 'New password: \nRepeat it: \n');
});

test('a password is refused if its repetition differs or is missing', async () => {
  await assert.rejects(readPassword(typing('secret\nsecert\n')), /differ/);
  await assert.rejects(readPassword(typing('secret\n')), /interrupted/);
});

test('the terminal shows input again after the password', async () => {
  const modes: boolean[] = [];
  const input = Object.assign(new PassThrough(), {
    isTTY: true,
    setRawMode: (isRaw: boolean) => modes.push(isRaw),
  });
  input.write('secret\nsecret\n');
  await readPassword({ ...typing(''), openStdin: () => input });
  assert.deepEqual(modes, [true, false]);
});
