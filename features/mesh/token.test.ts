import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeToken, encodeToken, type Token } from './token.ts';

const TOKEN: Token = {
  name: 'eu',
  cidr: '10.221.0.0/16',
  id: '0123abcd',
  secret: 'a-secret',
  expires: 1_900_000_000_000,
  addresses: ['192.0.2.1', '2001:db8::1'],
};
const TEXT = encodeToken(TOKEN);

test('a token is found in the printed line, also with line breaks and further text', () => {
  const wrapped = TEXT.replace(/.{20}/g, '$& \\\r\n  ');
  for (const pasted of [TEXT, `    weir mesh connect ${TEXT}\n`, wrapped, `"${TEXT}" faded 123`])
    assert.deepEqual(decodeToken(pasted), TOKEN);
});

test('a token that is cut off or has a changed character is refused', () => {
  for (const pasted of [TEXT.slice(0, -1), TEXT.slice(0, 40), `${TEXT.slice(0, 30)}_${TEXT.slice(31)}`])
    assert.throws(() => decodeToken(pasted), { code: 'TOKEN_INVALID', message: /incomplete or changed/ });
});

test('a join token is refused with the command that it is for', () => {
  assert.throws(() => decodeToken(`weir1-${'a'.repeat(80)}`), { message: /weir cluster join/ });
});

test('a token with a right checksum and invalid fields is refused', () => {
  for (const fields of [
    { name: 'a b' },
    { cidr: '0.0.0.0/0' },
    { id: 'a b' },
    { addresses: ['host'] },
    { expires: 1e20 },
  ])
    assert.throws(() => decodeToken(encodeToken({ ...TOKEN, ...fields })), { code: 'TOKEN_INVALID' });
});

test('a token with a right checksum and a field of another type is refused', () => {
  const changes: object[] = [{ id: 7 }, { secret: 7 }, { expires: '2030-01-01' }, { addresses: [] }];
  for (const fields of changes)
    assert.throws(() => decodeToken(encodeToken({ ...TOKEN, ...fields })), { code: 'TOKEN_INVALID' });
});

test('a token with valid fields and the checksum of another one is refused', () => {
  const other = encodeToken({ ...TOKEN, secret: 'b-secret' });
  assert.throws(() => decodeToken(other.slice(0, -8) + TEXT.slice(-8)), { message: /incomplete or changed/ });
});

test('other text is refused as no token at all', () => {
  assert.throws(() => decodeToken('hello'), {
    code: 'TOKEN_INVALID',
    message: 'this is not a token of a mesh',
  });
});
