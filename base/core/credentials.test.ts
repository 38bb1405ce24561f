import assert from 'node:assert/strict';
import test from 'node:test';
import { labelWithoutCredentials, pathWithoutTokens } from './credentials.ts';

test('hides tokens in paths', () => {
  const paths = {
    '/bot123456:TOKEN/getMe': '/bot[secret]/getMe',
    '/bot123456%3AAAH-x_1/getMe?': '/bot[secret]/getMe?',
    '/cart;jsessionid=1A2B;v=1/pay': '/cart;jsessionid=[secret];v=1/pay',
    '/a;token=b%2Fc': '/a;token=[secret]%2F[secret]',
    '/services/T01/B02/xQ7rLp2VnKs9TbWm4ZcYhJd1': '/services/T01/B02/[secret]',
    '/verify/eyJhbGciOiJIUzI1NiJ9.e30.c2ln': '/verify/[secret]',
    '/reset/0123456789abcdef0123': '/reset/[secret]',
    '/x/ghp_aaaaaaaaaaaaaaaaaaaa': '/x/[secret]',
  };
  for (const [path, hidden] of Object.entries(paths))
    assert.deepEqual([pathWithoutTokens(path), pathWithoutTokens(hidden)], [hidden, hidden]);
});

test('keeps names and IDs in paths', () => {
  for (const path of [
    '/users/123e4567-e89b-12d3-a456-426614174000',
    '/v2/app/blobs/sha256:0123456789abcdef0123456789abcdef',
    '/s3.Storage/ListObjectsV2ByBucketName',
    '/users.Users/GetUserByIdAndOrgV2',
    '/blog/top-10-tips-for-2024-v2',
    '/oauth/token/introspection-endpoint',
    '/@scope%2Finternationalization',
  ])
    assert.equal(pathWithoutTokens(path), path);
});

test('hides credentials in labels, but no names of secrets', () => {
  const labels = {
    'traefik.http.middlewares.a.basicauth.users=bob:x': 'traefik.http.middlewares.a.basicauth.users=[secret]',
    'users=bob:$apr1$a$b': 'users=[secret]',
    'headers.X-Api-Key=1': 'headers.X-Api-Key=[secret]',
    'db=postgres://bob:pw@db/shop?password=1': 'db=postgres://[secret]@db/shop?[secret]',
    'weir.secrets=openai': 'weir.secrets=openai',
    'role=token-service': 'role=token-service',
  };
  for (const [label, hidden] of Object.entries(labels))
    assert.equal(labelWithoutCredentials(`container:${label}`), `container:${hidden}`);
});
