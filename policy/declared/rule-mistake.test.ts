import assert from 'node:assert/strict';
import test from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { checkPolicyTexts, ruleMistake } from '../index.ts';

const PATHS = {
  '/repos/acme/*': '/repos/acme/.*',
  '/repos/*/issues': '/repos/[^/]+/issues',
  '/repos/acme*': '/repos/acme.*',
  '/repos/acme-*/x': '/repos/acme-[^/]*/x',
  '/files/*.json': String.raw`/files/[^/]*\.json`,
  '/repos/{owner}/{repo}/*': '/repos/[^/]+/[^/]+/.*',
  '/users/:id': '/users/[^/]+',
  '/users/<int:id>/x': '/users/[^/]+/x',
  '/files/{path...}': '/files/.*',
  '/search?q=weir': String.raw`/search\?q=weir`,
  '/search?q=*': String.raw`/search\?q=.*`,
  '/search?q={text}&a=1': String.raw`/search\?q=[^&]*&a=1`,
  '/docs#intro': '/docs',
  '/v[12]/*': '/v[12]/.*',
};

test('a path as shells and routers spell it gets its regular expression as the hint', () => {
  for (const [typed, meant] of Object.entries(PATHS)) {
    assert.equal(ruleMistake(`a.io:443 GET ${typed}`)?.hint, `write a.io:443 GET ${meant}`);
    assert.equal(ruleMistake(`a.io:443 GET ${meant}`), undefined, meant);
    checkPolicyTexts({ egress: `a.io:443 GET ${typed}, a.io:443 GET ${meant}` }, 'label');
  }
});

test('correct items and refused ones have no mistake', () => {
  const paths = String.raw`/ /v2/ /.* /a/[^/]*/b /a/\d* /(a|b)* /a{1,3} /a/? /items?/.* /a\* /v1/x:run /[*?=]`;
  const others = [
    'world:443',
    'world:80 GET',
    'a.io:443 get',
    'role=a/b',
    'k:9092 produce a',
    '@pypi',
    'a:b:c',
    '',
  ];
  for (const item of [...paths.split(' ').map((path) => `a.io:443 GET ${path}`), ...others])
    assert.equal(ruleMistake(item), undefined, item);
});

test('HTTP rules on port 443 need a DNS name', () => {
  for (const peer of ['world', 'all', '192.0.2.1', '[fd00::]/8'])
    assert.equal(
      ruleMistake(`${peer}:443 GET /a/*`)?.hint,
      `write ${peer}:443 for all requests, or the site's name as in example.com:443 GET /a/.*`,
    );
});

test('a URL with a query is not taken for a label', () => {
  assert.equal(ruleMistake('a.io/search?q=x')?.hint, String.raw`write a.io:443 /search\?q=x`);
  assert.equal(ruleMistake('https://a.io/search?q=x')?.hint, String.raw`write a.io:443 /search\?q=x`);
});

test('a URL or a request in another form is refused with the whole corrected item', () => {
  const items = {
    'https://a.io/repos/acme/*': 'a.io:443 /repos/acme/.*',
    'http://a.io:8080/': 'a.io:8080',
    'GET https://a.io/users/{id}': 'a.io:443 GET /users/[^/]+',
    'https://a.io GET /x': 'a.io:443 GET /x',
    'get a.io/x': 'a.io:443 GET /x',
    'a.io/api': 'a.io:443 /api',
    'a.io:443/v1/*': 'a.io:443 /v1/.*',
    'a.io GET /x': 'a.io:443 GET /x',
    'web GET /x': 'web:80 GET /x',
    'a.io:443 GET /x/**': 'a.io:443 GET /x/.*',
    'a.io:443 GET /x/**/y': 'a.io:443 GET /x/(.*/)?y',
    'a.io:443 GET x/y': 'a.io:443 GET /x/y',
    'a.io:443 GET *': 'a.io:443 GET',
    'a.io:443 * /x': 'a.io:443 /x',
    'a.io:443 GET POST /x': 'a.io:443 GET|POST /x',
    'a.io:443 GET https://a.io/x': 'a.io:443 GET /x',
  };
  for (const [egress, meant] of Object.entries(items))
    assert.throws(
      () => checkPolicyTexts({ egress }, 'label'),
      (error) => describeError(error).endsWith(`(write ${meant})`) || assert.fail(describeError(error)),
    );
});
