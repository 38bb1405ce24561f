import assert from 'node:assert/strict';
import test from 'node:test';
import type { DeniedName } from '../rule.ts';
import { decideRequest } from './match.ts';
import type { HttpRequest } from './request.ts';

function isDenied(site: Partial<DeniedName>, request: Partial<HttpRequest>): boolean {
  const denied = [{ rule: 7, match: { text: '', name: 'a.io', ...site } }];
  const all: HttpRequest = { kind: 'http', method: 'GET', path: '/', host: 'a.io', headers: [], ...request };
  const { isAllowed, rule } = decideRequest({ kind: 'http', layers: [], denied }, all);
  assert.equal(rule, isAllowed ? 0 : 7);
  return !isAllowed;
}

/** A row has a pattern, the targets that it denies, and those that it leaves. */
function check(rows: [path: string, denied: string, left: string][]): void {
  for (const [path, denied, left] of rows) {
    const targets = `${denied} ${left}`.split(' ');
    assert.equal(targets.filter((each) => isDenied({ path }, { path: each })).join(' '), denied, path);
  }
}

test('a denial matches its name in any case, with a port and with a final dot', () => {
  const hosts = ['A.io', 'a.io:80', 'a.io.:', 'x.a.io', 'aXio'];
  assert.deepEqual(
    hosts.filter((host) => isDenied({}, { host })),
    hosts.slice(0, 3),
  );
});

test('a denied path matches each spelling that a server could read as the same', () => {
  check([
    [
      '/a/b',
      String.raw`/A/B /a/b/ //a//b /a%2Fb /a\b /a;x/b;y /a/b.json /a/b%20. /a/b?c`,
      '/a/bc /ab /a /a?/b',
    ],
    ['/a:b', '/a:b /a%3Ab', '/a%40b /a/b'],
    ['/a%40b', '/a@b /a%40b', '/a%3Ab'],
    ['/a[:@]b', '/a%3Ab /a%40b', '/acb /a/b'],
    ['/ab', '/ab', '/a%20 /%20b /a/'],
    ['/a.b', '/a%20b /a//b /acb', '/accb /a?b'],
    ['/a/[^/]+/b', '/a/%20/b /a/c;d/b', '/a/c/d/b'],
    ['/a[^/]{2}b', '/a%20%20b /accb', '/a%20cccb'],
    ['/a[a:]+b', '/aa%3Ab', '/acb'],
    ['^/a$', '/a', '/b'],
  ]);
});

test('a denied folder includes its own path', () => {
  check([
    ['/a/.*', '/a /a/ /a/b', '/ab /'],
    ['/a/.*|/b/.*', '/a /b /b/c', '/c'],
    ['/x/(a/.*|b)', '/x/a /x/b', '/x /x/ab'],
    ['/a/.+', '/a/b', '/a'],
    ['/ab?c.*', '/ac /abcd', '/a /ab'],
    ['(/a)?(/b)?', '/a /b', '/c'],
  ]);
});

test('a path that could stand for any other is denied by every entry with a path', () => {
  check([['/a', '/b/../c /b/./c /%62 /%252f /b%00 /%c0%af /b% /b#c /ä', '/b /b%20c /b?%62#']]);
  for (const name of ['X-Original-URL', 'x_rewrite_uri'])
    assert.ok(
      isDenied(
        { path: '/a' },
        {
          headers: [
            ['Accept', '*/*'],
            [name, '/b'],
          ],
        },
      ),
      name,
    );
  assert.ok(!isDenied({ path: '/a' }, { headers: [['X-Original-URL-2', '/a']] }));
});

test('a denied method matches in any case, and GET includes HEAD', () => {
  const methods = ['get', 'HEAD', 'PUT', 'PUTS', 'DELETE'];
  assert.deepEqual(
    ['GET|PUT', 'PUT'].map((denied) => methods.filter((method) => isDenied({ method: denied }, { method }))),
    [['get', 'HEAD', 'PUT'], ['PUT']],
  );
});

test('a request that could override its method is denied by every entry with a method', () => {
  const post = (...types: string[]): Partial<HttpRequest> => ({
    method: 'post',
    headers: [['Accept', 'multipart/mixed'], ...types.map((type) => ['Content-Type', type] as const)],
  });
  const denies = (request: Partial<HttpRequest>): boolean => isDenied({ method: 'DELETE' }, request);
  for (const request of [
    { headers: [['X-HTTP-Method-Override', 'GET'] as const] },
    { path: '/?a=1&_method=GET' },
    { path: '/?%5Fmethod=GET' },
    post(),
    post(''),
    post('Multipart/form-data'),
    post('application/x-www-form-urlencoded; charset=utf-8'),
    post('application/json', 'application/json'),
  ])
    assert.ok(denies(request), JSON.stringify(request));
  for (const request of [post('application/json'), { path: '/?method=DELETE' }, { method: 'PUT' }])
    assert.ok(!denies(request), JSON.stringify(request));
});

test('an entry with a method and a path needs both', () => {
  const requests = [{ method: 'PUT', path: '/a' }, { method: 'PUT' }, { path: '/a' }];
  assert.deepEqual(
    requests.map((request) => isDenied({ method: 'PUT', path: '/a' }, request)),
    [true, false, false],
  );
});

test('a denied operation also matches what the checker cannot read, at any path of its server', () => {
  const graphql = { path: '/graphql', body: { kind: 'graphql' as const, operations: ['mutation'] } };
  const post = (type: string, name = 'Content-Type'): Partial<HttpRequest> => ({
    method: 'POST',
    headers: [[name, type]],
  });
  for (const [request, expected] of [
    [{ path: '/other?query=%7Bme%7D' }, true],
    [{ path: '/other?page=2' }, false],
    [{ path: '/graphql?page=2' }, true],
    [{ headers: [['content-length', '5']] }, true],
    [post('application/grpc+proto'), true],
    [post('application/json'), false],
    [post('application/grpc', 'Accept'), false],
    [{ method: 'POST', path: '/graphql' }, false],
    [{ method: 'POST', body: { problem: 'too large' } }, true],
    [{ method: 'POST', body: { kind: 'graphql', operations: ['query'] } }, false],
    [{ method: 'POST', path: '/?a', body: { kind: 'graphql', operations: ['query'] } }, true],
  ] as [Partial<HttpRequest>, boolean][])
    assert.equal(isDenied(graphql, request), expected, JSON.stringify(request));
});

test('a query does not make a request match a denied tool of MCP, whose calls are only in bodies', () => {
  const mcp = { path: '/mcp', body: { kind: 'mcp' as const, operations: ['delete'] } };
  assert.equal(isDenied(mcp, { path: '/mcp?query=%7Bme%7D' }), false);
});

test('a denied push matches only at its own path, because another path is another repository', () => {
  const body = { kind: 'git' as const, operations: ['push refs/heads/main'] };
  assert.deepEqual(
    ['/a', '/b'].map((path) => isDenied({ path: '/a', body }, { method: 'POST', path, body })),
    [true, false],
  );
});

test('at another path, a denied tool matches its calls and streams, but no body of another kind', () => {
  const body = { kind: 'mcp' as const, operations: ['tool delete'] };
  const grpc = ['Content-Type', 'application/grpc'] as const;
  for (const [request, expected] of [
    [{ method: 'POST', body }, true],
    [{ method: 'POST', path: '/?a', body: { kind: 'mcp', operations: ['tool read'] } }, false],
    [{ method: 'POST', body: { kind: 'graphql', operations: ['query'] } }, false],
    [{ method: 'POST', headers: [['Accept', '*/*'], grpc] }, true],
    [{ method: 'PUT', headers: [grpc] }, false],
    [{ method: 'PUT', headers: [['Content-Length', '5']] }, false],
    [{}, false],
  ] as [Partial<HttpRequest>, boolean][])
    assert.equal(isDenied({ path: '/mcp', body }, request), expected, JSON.stringify(request));
});

test('at its own path, a denied operation matches another method only if that has a body', () => {
  const site = { path: '/a', body: { kind: 'json' as const, operations: ['field state'] } };
  const put = { method: 'PUT', path: '/a' };
  assert.ok(isDenied(site, { ...put, headers: [['Content-Length', '5']] }));
  assert.ok(!isDenied(site, put));
  assert.ok(!isDenied(site, { method: 'POST', path: '/a', headers: [['Content-Length', '5']] }));
});
