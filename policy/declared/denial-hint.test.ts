import assert from 'node:assert/strict';
import test from 'node:test';
import { type Denial, denialHint } from './denial-hint.ts';

function hintFor(egress: string, denial: Partial<Denial>): string | undefined {
  const all = { names: ['a.io'], port: 443, labels: [], ...denial };
  return denialHint([`weir:from=weir.egress=${egress}`], all)?.replace(/^.* \((?=write|add)(.*)\)$/, '$1');
}

const get = (path: string): Partial<Denial> => ({ request: { method: 'GET', path } });

test('a denied request gets the spelling that would have allowed it', () => {
  for (const [typed, path, meant] of [
    ['/repos/acme/*', '/repos/acme/x', '/repos/acme/.*'],
    ['/repos/{owner}/x', '/repos/acme/x?', '/repos/[^/]+/x'],
    ['/search?q=a', '/search?', String.raw`/search\?q=a`],
    ['/repos/', '/repos/a', '/repos/.*'],
    ['/repos', '/repos/a', '/repos(/.*)?'],
    ['/repos', '/repos/', '/repos/?'],
    ['/repos/', '/repos', '/repos/?'],
    ['/repos/.*', '/repos', '/repos(/.*)?'],
  ] as const)
    assert.equal(hintFor(`b.io:443, a.io:443 GET ${typed}`, get(path)), `write a.io:443 GET ${meant}`);
});

test('a denial that no spelling would have changed has no hint', () => {
  const egress = 'a.io:443 GET /repos/*, a.io:443 GET /ok/.*, @pypi';
  for (const denial of [
    get('/admin'),
    get('/ok/../admin'),
    { ...get('/repos/a'), port: 80 },
    { ...get('/repos/a'), names: ['b.io'] },
    { request: { method: 'POST', path: '/repos/a' } },
  ])
    assert.equal(hintFor(egress, denial), undefined);
});

test('a denied name gets a hint if a listed one differs only in its subdomains', () => {
  const query = (name: string): Partial<Denial> => ({ names: [name], port: undefined });
  assert.equal(hintFor('*.a.io:443 GET', query('a.io')), 'add a.io:443 GET');
  assert.equal(hintFor('*.a.io:443', query('x.y.a.io')), 'write **.a.io:443');
  assert.equal(hintFor('a.io', query('www.a.io')), 'add www.a.io');
  assert.equal(hintFor('a.io', query('nota.io')), undefined);
  assert.equal(hintFor('*.a.io:443, a.io:80', query('a.io')), undefined);
  assert.equal(hintFor('a.io/s?q=1', query('a.io')), String.raw`write a.io:443 /s\?q=1`);
});

test('TLS to a port with rules for plain HTTP gets a hint', () => {
  const request = { method: '', path: '' };
  assert.match(hintFor('world:443 GET', { request }) ?? '', /^write world:443 for all requests/);
  for (const port of [8443, 5000])
    assert.equal(hintFor(`a.io:${port} GET`, { request, port }), `write a.io:${port} for TLS`);
});

test('another port of a name without a port gets a hint only with inspection', () => {
  assert.equal(hintFor('a.io', { port: 22, labels: ['weir:inspect=all'] }), 'add a.io:22');
  assert.equal(hintFor('a.io', { port: 22 }), undefined);
});

test('the ports of the web, a DNS query and another name get no hint about inspection', () => {
  const labels = ['container:a=b', 'weir:inspect=all'];
  for (const denial of [{ port: 80 }, { port: undefined }, { port: 22, names: ['b.io'] }])
    assert.equal(hintFor('a.io', { labels, ...denial }), undefined);
  assert.equal(hintFor('a.io:80', { labels, port: 22 }), undefined);
  assert.equal(hintFor('a.io', { labels, port: 22, names: ['b.io', 'a.io'] }), 'add a.io:22');
  assert.equal(hintFor('a.io', { labels: labels.slice(0, 1), port: 22 }), undefined);
});

test('a hint is only for the item, the port and the request that it would have allowed', () => {
  const other = { request: { method: '', path: '' } };
  const cases: [string, Partial<Denial>][] = [
    ['a.io:80 GET', { ...other, port: 80 }],
    ['a.io:443 GET', other],
    ['a.io:443 GET /a', {}],
    ['a.io:443 GET /a', get('/a')],
    ['a.io:443 GET /a|/b', get('/b/')],
    ['a.io:443 GET /a/*', { ...get('/a/b'), port: undefined }],
    ['a.io:8443 GET /a', { ...get('/b'), port: 8443 }],
    ['b.io/s?q=1, db, x:y:z', {}],
  ];
  for (const [egress, denial] of cases) assert.equal(hintFor(egress, denial), undefined, egress);
  assert.equal(hintFor('web:80 /a', { ...get('/a/'), port: 80, names: [] }), 'write web:80 /a/?');
});

test('a certain mistake is named before a likely one, and only labels of rules count', () => {
  assert.equal(hintFor('a.io:443 /a, a.io:443 /a/*', get('/a/b')), 'write a.io:443 /a/.*');
  const denial = { names: ['www.a.io'], port: 443, labels: [] };
  assert.equal(denialHint(['container:other=a.io'], denial), undefined);
  assert.match(denialHint(['container:app=a', 'weir:image-egress=a.io'], denial) ?? '', /add www\.a\.io/);
});

test('a mistake in a path is certain without a request only on the port of HTTPS', () => {
  assert.equal(hintFor('web:8080 GET /a/*', { port: 8080, names: [] }), undefined);
});

test('the hints stay right after more lists than are kept', () => {
  for (let at = 0; at < 260; at++)
    assert.equal(hintFor(`n${at}.io`, { names: [`a.n${at}.io`] }), `add a.n${at}.io`);
});

test('another protocol on the port of a denied request gets that entry, also for another server', () => {
  const origins = ['weir:egress-deny=c.io:9443, host:7002 DELETE, a.io:8443 PUT /.*, .a.io:9443 PUT /.*'];
  const hintAt = (port: number, method = '') =>
    denialHint(origins, { names: ['b.io'], labels: [], port, request: { method, path: '' } });
  assert.match(hintAt(9443) ?? '', /^".a.io:9443 PUT .* only plain HTTP.*deny all of .a.io:9443 instead/);
  assert.match(hintAt(7002) ?? '', /only plain HTTP, at this host/);
  assert.deepEqual([hintAt(9443, 'GET'), hintAt(9444), hintAt(8443)], [undefined, undefined, undefined]);
});
