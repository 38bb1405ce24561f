import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { changedSecret } from './change.ts';
import { BOUND, pairUntil } from './host.test-support.ts';
import { Secrets } from './secrets.ts';

function folderOf(): string {
  return join(temporaryFolder(), 'secrets');
}

function set(secrets: Secrets, name: string, value = 'PLANTED'): Promise<unknown> {
  return secrets.set(name, () => ({ name, value }));
}

test('secrets outlast a restart in files that only their owner can read', async () => {
  const folder = folderOf();
  const secrets = await Secrets.open(folder);
  await Promise.all([set(secrets, 'a'), set(secrets, 'shop/a', 'other'), set(secrets, 'b')]);
  await secrets.delete('b');
  writeFileSync(join(folder, 'b.json.12-3.tmp'), 'of an interrupted write');
  assert.deepEqual((await Secrets.open(folder)).list(), secrets.list());
  assert.deepEqual(readdirSync(folder), ['a.json', 'shop+a.json']);
  assert.deepEqual(
    [folder, join(folder, 'a.json')].map((path) => statSync(path).mode & 0o777),
    [0o700, 0o600],
  );
});

test('the files of secrets are written again after another program has deleted them', async () => {
  const folder = folderOf();
  const secrets = await Secrets.open(folder);
  await set(secrets, 'a');
  const [comparison, { signal }] = [secrets.compareFiles(), new AbortController()];
  assert.deepEqual(comparison.differences(signal), []);
  rmSync(folder, { recursive: true });
  assert.deepEqual(comparison.differences(signal), [`${folder}/a.json was deleted`]);
  await comparison.repair?.();
  assert.deepEqual((await Secrets.open(folder)).list(), secrets.list());
});

test('reads a file of format 1', async () => {
  const folder = folderOf();
  await set(await Secrets.open(folder), 'a');
  const header = { name: 'X-Key', template: '{}' };
  const secret = { names: ['a.example'], header, value: 'v', setAt: '2026-01-01T00:00:00.000Z' };
  writeFileSync(join(folder, 'a.json'), JSON.stringify({ format: 1, secret }));
  assert.deepEqual((await Secrets.open(folder)).list(), [{ ...secret, name: 'a' }]);
});

test('a rule gets the secret of its namespace, or else the one without a namespace', async () => {
  const secrets = await Secrets.open(folderOf());
  await Promise.all([set(secrets, 'a'), set(secrets, 'shop/a')]);
  const found = [{ namespace: 'shop' }, { namespace: 'blog' }, {}].map((of) =>
    secrets.get({ ...of, name: 'a' }),
  );
  assert.deepEqual(
    found.map((secret) => secret?.name),
    ['shop/a', 'a', 'a'],
  );
});

test('a change resolves after its listeners', async () => {
  const secrets = await Secrets.open(folderOf());
  const seen: unknown[] = [];
  secrets.onChanged.add((name) => setImmediate().then(() => void seen.push(secrets.get({ name })?.value)));
  await set(secrets, 'a');
  await secrets.delete('a');
  assert.deepEqual(seen, ['PLANTED', undefined]);
});

test('names that are no plain file names are refused without quoting them', async () => {
  const secrets = await Secrets.open(folderOf());
  for (const name of ['', '..', '../a', 'a/b/c', 'a+b', 'a b', 'a\n', 'x'.repeat(64)]) {
    await assert.rejects(set(secrets, name), { message: 'the name of the secret is not valid' });
    await assert.rejects(secrets.delete(name), { message: 'the name of the secret is not valid' });
  }
  await assert.rejects(secrets.delete('a'), { code: 'SECRET_NOT_FOUND' });
});

test('a damaged file affects only its secret, and stays until that is deleted', async () => {
  const folder = folderOf();
  await set(await Secrets.open(folder), 'a');
  const file = join(folder, 'shop+a.json');
  const stored = (secret: object, format = 1): string =>
    JSON.stringify({ format, secret: { setAt: '', ...secret } });
  for (const text of [
    ...[
      '',
      'null',
      'PLANTED',
      stored({}),
      stored({ value: 'PLANTED' }, 4),
      stored(
        { value: 'v', bindings: [{ names: ['a.example'], header: { name: '?PLANTED x', template: '{}' } }] },
        3,
      ),
      stored({ value: 'v', names: ['a.example/(PLANTED'] }, 2),
      stored({ value: 'v', renewal: { command: 'PLANTED' } }, 2),
      stored({ value: 'PLANTED\r\nX: y' }),
    ],
    ...[stored({ value: 'v', names: 'PLANTED' }), stored({ certificate: 'PLANTED', key: 'PLANTED' })],
  ]) {
    writeFileSync(file, text);
    const secrets = await Secrets.open(folder);
    assert.equal(secrets.get({ name: 'a' })?.value, 'PLANTED');
    assert.equal(secrets.get({ namespace: 'shop', name: 'a' }), undefined);
    assert.match(secrets.problems.join(), /^cannot read .*weir secret delete shop\/a/);
    assert.doesNotMatch(secrets.problems.join(), /PLANTED/);
    await assert.rejects(set(secrets, 'shop/a'), { code: 'SECRET_DAMAGED' });
    assert.equal(readFileSync(file, 'utf8'), text);
    await secrets.delete('shop/a');
    assert.deepEqual([secrets.problems, readdirSync(folder)], [[], ['a.json']]);
  }
});

test('a secret that cannot be written stays as it was; an unreadable folder is a problem', async () => {
  const folder = folderOf();
  const secrets = await Secrets.open(folder);
  await set(secrets, 'a');
  rmSync(folder, { recursive: true });
  writeFileSync(folder, '');
  await assert.rejects(set(secrets, 'a', 'new'), { code: 'STORE_WRITE' });
  assert.equal(secrets.require('a').value, 'PLANTED');
  assert.match((await Secrets.open(folder)).problems.join(), /cannot read the secrets/);
});

test('each field of a file that was changed by hand is checked, and the problem says which', async () => {
  const folder = temporaryFolder();
  const [names, header] = [['a.example'], { name: 'X', template: '{}' }];
  const cases: [secret: object, reason: string, format?: unknown][] = [
    [{}, 'a newer version', 4],
    [{}, 'contains no secret', '4'],
    [{}, 'contains no secret', 0],
    [{ setAt: 7 }, 'contains no secret'],
    [{ value: 7 }, 'contains no secret'],
    [{ names: [7] }, 'contains no secret'],
    [{ names: 'a.example' }, 'contains no secret'],
    [{ header: { name: 'X' } }, 'contains no secret'],
    [{ header: { name: 'X', template: '{}\n' } }, 'value or header'],
    [{ authority: 'text' }, '--ca contains no certificate'],
    [{ names: ['a.example:0'] }, 'ports or paths'],
    [{ names: ['a.example:65536'] }, 'ports or paths'],
    [{ renewal: { command: 7, everySeconds: 60 } }, 'its command'],
    [{ bindings: {} }, 'its recipe'],
    [{ variables: 'A' }, 'its recipe'],
    [{ variables: ['A', 7] }, 'its recipe'],
    [{ bindings: [{ header }] }, 'its recipe'],
    [{ bindings: [{ names }] }, 'its recipe'],
    [{ bindings: [{ names: [7], header }] }, 'its recipe'],
    [{ bindings: [{ names: ['a.example:0'], header }] }, 'ports or paths'],
  ];
  for (const [fields, reason, format = 3] of cases) {
    writeFileSync(
      join(folder, 'a.json'),
      JSON.stringify({ format, secret: { setAt: '', value: 'v', ...fields } }),
    );
    const secrets = await Secrets.open(folder);
    assert.throws(() => secrets.require('a'), { code: 'SECRET_DAMAGED', message: new RegExp(reason) });
  }
});

test('each kind of secret is read again from its file', async () => {
  const folder = temporaryFolder();
  const [pair, plain] = [await pairUntil('2040-01-01'), { value: 'v', names: ['a.example'] }];
  const specs = [
    pair,
    { authority: pair.certificate },
    BOUND,
    { ...plain, names: ['a.example', 'b.example:5000'] },
    { ...plain, basic: 'me' },
    { ...plain, query: 'key' },
    { ...plain, names: ['@npm'] },
  ];
  const secrets = await Secrets.open(folder);
  for (const [at, spec] of specs.entries())
    await secrets.set(`s${at}`, () => changedSecret('', spec, undefined));
  assert.deepEqual((await Secrets.open(folder)).list(), secrets.list());
});

test('a folder that others could read becomes private, and its other files are left alone', async () => {
  const folder = temporaryFolder();
  chmodSync(folder, 0o755);
  writeFileSync(join(folder, 'notes.txt'), '');
  const secrets = await Secrets.open(folder);
  await set(secrets, 'a');
  assert.deepEqual(
    [secrets.problems, statSync(folder).mode & 0o777, readdirSync(folder).toSorted()],
    [[], 0o700, ['a.json', 'notes.txt']],
  );
});

test('a secret whose file cannot be deleted stays', async () => {
  const folder = temporaryFolder();
  const secrets = await Secrets.open(folder);
  await set(secrets, 'a');
  rmSync(join(folder, 'a.json'));
  mkdirSync(join(folder, 'a.json'));
  await assert.rejects(secrets.delete('a'), { code: 'STORE_WRITE' });
  assert.equal(secrets.require('a').value, 'PLANTED');
});

test('no secret can be set or used after a start with an unreadable folder', async () => {
  const folder = folderOf();
  writeFileSync(folder, '');
  const secrets = await Secrets.open(folder);
  rmSync(folder);
  const error = { code: 'SECRET_DAMAGED', message: /^cannot read the secrets/, hint: /repair the folder/ };
  assert.throws(() => secrets.require('a'), error);
  await assert.rejects(set(secrets, 'a'), error);
});

test('a rule without a namespace does not get a secret of the namespace "undefined"', async () => {
  const secrets = await Secrets.open(folderOf());
  await set(secrets, 'undefined/a');
  assert.equal(secrets.get({ name: 'a' }), undefined);
});
