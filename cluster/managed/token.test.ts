import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeToken, encodeToken, MESH_PREFIX, type Token } from './token.ts';

const TOKEN: Token = { cluster: 'shop', hosts: ['192.0.2.1:2481'], authority: 'ab12', secret: 'a-secret' };
const TEXT = encodeToken(TOKEN);

test('a join token is refused if it is cut off, has another prefix, or has an empty or wrong field', () => {
  assert.deepEqual(decodeToken(TEXT), TOKEN);
  const changes: object[] = [{ secret: '' }, { authority: 7 }, { hosts: [7] }, { hosts: 7 }];
  const texts = [
    TEXT.slice(0, -5),
    TEXT.replace('weir1', 'weir2'),
    ...changes.map((change) => encodeToken({ ...TOKEN, ...change })),
  ];
  for (const text of texts)
    assert.throws(() => decodeToken(text), { code: 'TOKEN_INVALID', message: 'this is not a join token' });
});

test('the token of a mesh is refused with the command that it is for', () => {
  assert.throws(() => decodeToken(`${MESH_PREFIX}abc`), {
    code: 'TOKEN_INVALID',
    message: /weir mesh connect/,
  });
});
