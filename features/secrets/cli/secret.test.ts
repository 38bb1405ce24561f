import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { test } from 'node:test';
import { type Ran, withCommands } from '../../../base/command/fake-agent.test-support.ts';
import type { api } from '../../../base/core/index.ts';
import { addSecret } from './secret.ts';

const { fakeAgent, runWeir } = withCommands(addSecret);

const VALUE = 'sk-PLANTED';
const SECRET: api.Secret = {
  ...{ name: 'a', kind: 'value', names: ['a.example'], header: 'X-Key' },
  ...{ setAt: '2026-01-02T03:04:05.678Z', containers: ['agent'], rules: ['name=api'] },
};

/** Runs `weir secret set a WORDS`, and returns also what the agent has got. */
async function set(input: Readable, ...words: string[]): Promise<Ran & { body: unknown }> {
  await using agent = await fakeAgent({ 'PUT /v1/secrets/a': { secret: SECRET, warnings: [] } });
  const io = { env: { WEIR_SOCK: agent.socket }, openStdin: () => input };
  const ran = await runWeir(['secret', 'set', 'a', ...words], io);
  assert.doesNotMatch(ran.out + ran.err, /PLANTED/);
  return { ...ran, body: agent.requests[0]?.body };
}

function terminal(keys: string): Readable {
  const input = Object.assign(new PassThrough(), { isTTY: true });
  input.write(keys);
  return input;
}

test('secret set reads UTF-8 and UTF-16, with and without a byte order mark', async () => {
  for (const text of [VALUE, `\ufeff${VALUE}`])
    for (const bytes of [
      Buffer.from(text),
      Buffer.from(text, 'utf16le'),
      Buffer.from(text, 'utf16le').swap16(),
    ]) {
      const { body, out } = await set(Readable.from([bytes]), '--for', 'a.example', '--header', 'X-Key: {}');
      assert.deepEqual(body, { names: ['a.example'], header: 'X-Key: {}', value: VALUE });
      assert.equal(out, 'Set secret a: header X-Key for a.example\n');
    }
});

test('secret set asks on a terminal, where the line can be corrected or cancelled', async () => {
  const typed = await set(terminal(`${VALUE}x\u007f\r`));
  assert.deepEqual([typed.body, typed.err], [{ value: `${VALUE}\n` }, 'Value of a (not shown): \n']);
  assert.deepEqual((await set(terminal('one\rtwo\r'))).body, { value: 'one\ntwo\n' });
  const cancelled = await set(terminal(`${VALUE}\u0003`));
  assert.deepEqual([cancelled.code, cancelled.body], [1, undefined]);
});

test('secret set refuses a value on the command line with one line that does not quote it', async () => {
  const mistakes = [[VALUE], [`--value=${VALUE}`], ['--value', VALUE], [`-${VALUE}`]];
  for (const words of [...mistakes, ['--file', VALUE], ['--key', VALUE]]) {
    const { code, err, body } = await set(Readable.from([]), ...words);
    assert.match(err, /^weir: .*\n$/);
    assert.deepEqual([code > 0, body], [true, undefined]);
  }
});

test('secret set stops reading an endless file', async () => {
  assert.match((await set(Readable.from([]), '--file', '/dev/zero')).err, /more than 1 MiB/);
});

test('secret list and secret delete show the containers and rules of a secret', async () => {
  await using agent = await fakeAgent({ 'GET /v1/secrets': [SECRET], 'DELETE /v1/secrets/shop%2Fa': SECRET });
  const { out } = await agent.weir('secret list');
  assert.match(out, /\na +value +a.example +X-Key +2026-01-02T03:04:05Z +agent +name=api\n$/);
  assert.match(
    (await agent.weir('secret delete shop/a')).out,
    /cannot start again: agent\n.*rules.*: name=api\n$/,
  );
});
