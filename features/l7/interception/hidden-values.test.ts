import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Request } from '../../../policy/index.ts';
import { HiddenValues } from './hidden-values.ts';

const END = { address: '10.0.0.1', port: 1 };
const RECORD = {
  time: 0,
  client: END,
  server: END,
  verdict: 'allowed',
  direction: 'egress',
  rule: 1,
} as const;

test('hides present and former values in all texts of a request, also encoded or in another case', () => {
  const values = new HiddenValues();
  values.set(['Former']);
  values.set(['a+b/C', 'a+b/C-longer']);
  const hide = (request: Request): Request => values.hide({ ...RECORD, request }).request;
  const sent = { method: 'GET', path: '/A?k=a%2Bb%2FC&l=Former', host: 'Former.example' };
  assert.deepEqual(hide({ kind: 'http', ...sent, headers: [['x', 'İ a+b/C-longer a+b/C']] }), {
    ...{ kind: 'http', method: 'GET', path: '/A?k=[secret]&l=[secret]', host: '[secret].example' },
    headers: [['x', `${'İ'.toLowerCase()} [secret] [secret]`]],
  });
  assert.deepEqual(hide({ kind: 'tls', serverName: 'former.example' }), {
    kind: 'tls',
    serverName: '[secret].example',
  });
});

test('leaves values of fewer than four characters, and forgets a value after a hundred later ones', () => {
  const values = new HiddenValues();
  const hide = (serverName: string): Request =>
    values.hide({ ...RECORD, request: { kind: 'tls', serverName } }).request;
  values.set(['oldest', 'former']);
  for (let round = 0; round < 200; round++) values.set(['abc', 'abcd']);
  assert.deepEqual(hide('abc.abcd.oldest'), { kind: 'tls', serverName: 'abc.[secret].[secret]' });
  values.set(Array.from({ length: 98 }, (_, at) => `value-${at}`));
  values.set([]);
  assert.deepEqual(hide('oldest.former'), { kind: 'tls', serverName: 'oldest.[secret]' });
});

test('hides a value that only one of several headers has', () => {
  const values = new HiddenValues();
  values.set(['hush']);
  const requestWith = (value: string): Request => ({
    ...{ kind: 'http', method: 'GET', host: 'a', path: '/' },
    headers: [
      ['a', 'b'],
      ['c', value],
    ],
  });
  assert.deepEqual(values.hide({ ...RECORD, request: requestWith('hush') }).request, requestWith('[secret]'));
});

test('hides a value that only one operation in a body has, and leaves a record without any as it is', () => {
  const values = new HiddenValues();
  values.set(['hush']);
  const recordWith = (...operations: string[]) => {
    const request: Request = {
      ...{ kind: 'http', method: 'POST', host: 'a.example', path: '/', headers: [['name', 'value']] },
      body: { kind: 'mcp', operations },
    };
    return { ...RECORD, request };
  };
  assert.deepEqual(values.hide(recordWith('search', 'get_hush')), recordWith('search', 'get_[secret]'));
  const plain = recordWith('search');
  assert.equal(values.hide(plain), plain);
});

test('hides a value in the path of a request whose body is unreadable', () => {
  const values = new HiddenValues();
  values.set(['hush']);
  const requestTo = (path: string): Request => ({
    ...{ kind: 'http', method: 'POST', host: 'a.example', path, headers: [] },
    body: { problem: 'too large' },
  });
  assert.deepEqual(values.hide({ ...RECORD, request: requestTo('/hush') }).request, requestTo('/[secret]'));
});
