import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { createSecureContext } from 'node:tls';
import { type api, describeError } from '../../base/core/index.ts';
import { changedSecret, doubtsAbout } from './change.ts';
import { headerValue, type Secret, secretTexts } from './secret.ts';

const VALUE = 'sk-PLANTED-$&{}';
const BOUND = { value: VALUE, names: ['api.example.com'], header: 'Authorization: Bearer {}' };

function make(spec: api.SecretSpec, present?: Secret): Secret {
  return changedSecret('key', spec, present);
}

function refusal(spec: api.SecretSpec, present?: Secret): string {
  try {
    make(spec, present);
  } catch (error) {
    assert.equal((error as { code?: string }).code, 'SECRET_INVALID');
    assert.doesNotMatch(describeError(error), /planted/i);
    return describeError(error);
  }
  return assert.fail('it was accepted');
}

function keyPair(algorithm = 'ed25519'): { certificate: string; key: string } {
  const flags = `req -x509 -newkey ${algorithm} -nodes -subj /CN=site -keyout -`.split(' ');
  const both = String(execFileSync('openssl', flags, { stdio: 'pipe' }));
  const [key = '', certificate = ''] = both.split(/(?=-----BEGIN CERTIFICATE)/);
  return { certificate, key };
}

test('the value goes into the header as text, without the blanks around it', () => {
  for (const value of [VALUE, `${VALUE}\n`, `\ufeff ${VALUE}\r\n\r\n`, `\t\u00a0${VALUE}\u200b`])
    assert.equal(headerValue(make(BOUND).header!, make({ ...BOUND, value }).value!), `Bearer ${VALUE}`);
});

test('a new value keeps the names and the header; new names keep the header', () => {
  const present = make(BOUND);
  assert.deepEqual(make({ value: 'new' }, present), { ...present, value: 'new' });
  const names = ['b.example.com'];
  assert.deepEqual(make({ value: VALUE, names }, present), { ...present, names });
});

test('names are lists in any case, and may have a final dot or port 443', () => {
  const names = ['API.example.com.:443, *.example.co.uk\n', '**.a.example.org api.example.com'];
  assert.deepEqual(make({ ...BOUND, names }).names, [
    'api.example.com',
    '*.example.co.uk',
    '**.a.example.org',
  ]);
});

test('input that is not valid is refused without quoting it', () => {
  const cases: [api.SecretSpec, RegExp][] = [
    [{ value: ' \r\n' }, /is empty/],
    [{ value: `${VALUE}\n${VALUE}` }, /several lines/],
    [{ value: `${VALUE}\r${VALUE}` }, /several lines/],
    [{ value: VALUE.repeat(1000) }, /more than 8192/],
    [{ value: `a\0${VALUE}` }, /character 2 /],
    [{ value: `\u201c${VALUE}\u201d` }, /character 1 /],
    [{ value: '-----BEGIN PRIVATE KEY-----\nPLANTED' }, /--cert and --key/],
    [{ names: [' ,'] }, /needs 1 to 64/],
    [{ names: ['a.example.com', 'https://a.example.com/?k=PLANTED'] }, /entry 2 of --for is a URL/],
    [{ names: ['a.example.com:80'] }, /only in TLS/],
    [{ names: ['a.example.com:65536'] }, /no valid port/],
    [{ names: ['a.example.com:443 GET /a'] }, /entry 2 of --for is a method/],
    [{ names: ['a.example.com/'] }, /only a slash/],
    [{ names: ['a.example.com/v1/*'] }, /without a dot/],
    [{ names: ['a.example.com/{owner}/a'] }, /placeholder/],
    [{ names: ['a.example.com/a?k=PLANTED'] }, /has a query/],
    [{ names: ['a.example.com/a/../b'] }, /gets no secret/],
    [{ names: ['a.example.com/(PLANTED'] }, /not a valid regular expression/],
    [{ command: 'PLANTED' }, /needs --every/],
    [{ everySeconds: 60 }, /needs --from-command/],
    [{ command: 'PLANTED', everySeconds: 0 }, /between a second and a year/],
    [{ header: `Authorization: Bearer ${VALUE} {}` }, /\{\} once/],
    [{ header: 'Authorization: Bearer PLANTED' }, /\{\} once/],
    [{ header: 'Bearer PLANTED {}' }, /name and a colon/],
    [{ header: ':path: {}' }, /name and a colon/],
    [{ header: 'X-Key: {}\r\nX-Other: PLANTED' }, /one line/],
    [{ header: 'HOST: {}' }, /cannot hold a secret/],
    [{ header: 'Transfer-Encoding: {}' }, /cannot hold a secret/],
    [{ authority: 'PLANTED' }, /has no value/],
  ];
  for (const [spec, message] of cases) assert.match(refusal({ ...BOUND, ...spec }), message);
  assert.match(refusal({ value: VALUE, header: BOUND.header }), /--header, --basic and --query need --for/);
});

test('an item of --for has a port and a path, as in a URL or as in a rule', () => {
  const names = ['A.example.com:5000/v2/Token', 'b.example.com:443 /a/.*, /b{1,2},c.example.com.:443'];
  assert.deepEqual(make({ ...BOUND, names }).names, [
    ...['a.example.com:5000/v2/Token', 'b.example.com/a/.*', 'b.example.com/b{1,2}', 'c.example.com'],
  ]);
  assert.deepEqual(doubtsAbout(make({ ...BOUND, names })), []);
  assert.match(
    doubtsAbout(make({ ...BOUND, names: ['a.example.com/v1/'] })).join(),
    /write a.example.com.v1.\.\* for/,
  );
});

test('names must be DNS names below one domain', () => {
  const refused = (name: string): string => refusal({ ...BOUND, names: [name] });
  for (const name of [
    '*',
    '**',
    '*.com',
    '**.com',
    '*.*',
    '*example.com',
    'api.*.com',
    'a.example.*',
    '*.co.uk',
    '*.github.io',
    '**.s3.amazonaws.com',
    'shop-*.herokuapp.com',
    '*.compute.amazonaws.com',
  ])
    assert.match(refused(name), /sites of other owners/, name);
  for (const name of ['192.0.2.1', '192.0.2.0/24', '[2001:db8::1]', '2001:db8::1'])
    assert.match(refused(name), /is an address/, name);
  for (const name of [
    'world',
    'sk-PLANTED',
    'a..example.com',
    'bü cher.example',
    'a.example.com..',
    'a=b.example',
  ])
    assert.match(refused(name), /not a DNS name/, name);
});

test('values that were probably copied with something around them get a warning', () => {
  const doubts = (value: string): string => doubtsAbout(make({ ...BOUND, value })).join();
  assert.match(doubts(`"${VALUE}"`), /in quotes/);
  assert.match(doubts(`export OPENAI_API_KEY=${VALUE}`), /NAME=VALUE/);
  assert.match(doubts(`Bearer ${VALUE}`), /sent twice/);
  assert.deepEqual([doubts(VALUE), doubts('QUJD_REVG==')], ['', '']);
  assert.match(doubtsAbout(make({ ...BOUND, names: ['*.example.com'] })).join(), /anyone who can run a site/);
});

test('one file with chain and key, in any order and with any line ends, gives the same secret', () => {
  const [own, other] = [keyPair(), keyPair()];
  const plain = make({ certificate: own.certificate + other.certificate, key: own.key });
  const all = `Bag Attributes\n${other.certificate}${own.key}${own.certificate}`;
  for (const text of [all, all.replaceAll('\n', '\r\n  '), JSON.stringify(all)])
    assert.deepEqual(make({ certificate: text, key: text }), plain);
  assert.equal(plain.certificate, own.certificate + other.certificate);
  createSecureContext({ cert: plain.certificate, key: plain.key });
  assert.deepEqual(make({ authority: all }, plain), {
    ...plain,
    authority: other.certificate + own.certificate,
  });
});

test('certificates and keys that TLS cannot use are refused', () => {
  const own = keyPair();
  const encryption = { type: 'pkcs8', format: 'pem', cipher: 'aes-128-cbc', passphrase: 'x' } as const;
  const cases: [api.SecretSpec, RegExp][] = [
    [{ certificate: own.certificate }, /belong together/],
    [{ ...own, key: keyPair().key }, /does not belong/],
    [{ ...own, key: own.certificate }, /no private key/],
    [{ ...own, key: own.key.slice(0, 50) }, /--key is damaged/],
    [{ ...own, key: createPrivateKey(own.key).export(encryption) }, /passphrase/],
    [keyPair('rsa:1024'), /too weak/],
    [{ authority: own.key }, /--ca contains no certificate/],
    [{ authority: own.certificate + own.certificate.slice(0, 200) }, /certificate 2 of --ca is damaged/],
  ];
  for (const [spec, message] of cases) assert.match(refusal(spec), message);
  assert.match(refusal(own, make(BOUND)), /contains a value/);
  assert.match(refusal(BOUND, make(own)), /contains certificates/);
});

test('each limit and each option of a scheme is checked on its own', () => {
  const plain = { value: VALUE, names: BOUND.names };
  const cases: [api.SecretSpec, RegExp][] = [
    [{ names: Array.from({ length: 65 }, (_, at) => `n${at}.example.com`) }, /needs 1 to 64/],
    [{ names: ['https://a.example.com'] }, /^--for is a URL/],
    [{ names: ['PLANTED@a.example.com'] }, /^--for is a URL/],
    [{ names: ['/v1'] }, /not a DNS name/],
    [{ names: ['a.example.com:0'] }, /no valid port/],
    [{ names: [`${`${'a'.repeat(60)}.`.repeat(5)}example.com`] }, /not a DNS name/],
    [{ names: [`a.example.com/${'a'.repeat(1024)}`] }, /too large/],
    [{ header: `X-Key: ${'a'.repeat(1024)} {}` }, /at most 1024/],
    [{ header: BOUND.header, basic: 'me' }, /only one of/],
    [{ basic: 'me', query: 'key' }, /only one of/],
    [{ basic: 'me:PLANTED' }, /not the name of a user/],
    [{ query: 'key=PLANTED' }, /not the name of a parameter/],
    [{ names: ['@github'], basic: 'me' }, /its own names and headers/],
    [{ command: ' ', everySeconds: 60 }, /needs a shell command/],
    [{ command: 'a'.repeat(8193), everySeconds: 60 }, /needs a shell command/],
    [{ command: 'a\0', everySeconds: 60 }, /needs a shell command/],
    [{ command: 'a', everySeconds: 367 * 86_400 }, /between a second and a year/],
  ];
  for (const [spec, message] of cases) assert.match(refusal({ ...plain, ...spec }), message);
  assert.match(refusal({ key: 'PLANTED' }), /belong together/);
  assert.deepEqual(make({ ...plain, names: [' @GitHub,'] }), make({ ...plain, names: ['@github'] }));
});

test('a value is sent as it is, as a password or in the query, and each of these forms is known', () => {
  const forms = (scheme: api.SecretSpec): unknown[] => {
    const secret = make({ value: 'a&b', names: BOUND.names, ...scheme });
    const { header } = secret;
    return [header?.name, header && headerValue(header, 'a&b'), new Set(secretTexts(secret))];
  };
  const password = btoa('me:a&b');
  assert.deepEqual(forms({ header: 'X-Key: {}' }), ['X-Key', 'a&b', new Set(['a&b'])]);
  assert.deepEqual(forms({ basic: 'me' }), [
    'Authorization',
    `Basic ${password}`,
    new Set(['a&b', password]),
  ]);
  assert.deepEqual(forms({ query: 'key' }), ['?key', 'a%26b', new Set(['a&b', 'a%26b'])]);
  assert.deepEqual(secretTexts({ name: 'ca', authority: 'PEM' }), []);
});

test('a value in the query gets a warning; one that starts like a prefix without a space does not', () => {
  const doubts = (spec: api.SecretSpec): string[] =>
    doubtsAbout(make({ value: 'key=v', names: BOUND.names, ...spec }));
  assert.match(doubts({ query: 'key' }).join(), /prefer a header$/);
  assert.deepEqual([doubts({ header: 'Cookie: key={}' }), doubts({ header: 'X-Key: {}' })], [[], []]);
});

test('a new certificate keeps the authority, and a key that cannot sign in TLS is refused', () => {
  const [first, second] = [keyPair(), keyPair()];
  const authority = first.certificate;
  assert.deepEqual(make(second, make({ ...first, authority })), { name: 'key', ...second, authority });
  const key = generateKeyPairSync('x25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
  assert.match(refusal({ ...first, key }), /too weak/);
});
