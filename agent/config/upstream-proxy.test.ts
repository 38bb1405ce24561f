import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { loadConfig, type Loaded } from './config.ts';
import { parseCredentials, proxyExceptions, proxyUrl } from '../../features/l7/settings.ts';

function load(argv: string[], file = ''): Loaded {
  return loadConfig(argv, { env: {}, readFile: () => file }) as Loaded;
}

function errorOf(work: () => unknown): string {
  try {
    work();
  } catch (error) {
    return describeError(error);
  }
  return assert.fail('it has not thrown');
}

test('reads the URL of a proxy as people write it', () => {
  assert.deepEqual(proxyUrl('HTTP://proxy:3128/'), { host: 'proxy', port: 3128 });
  assert.deepEqual(proxyUrl('[::1]:8080'), { host: '::1', port: 8080 });
  assert.equal(proxyUrl('http://CORP%5Cme:a%40b@proxy:1').credentials, 'CORP\\me:a@b');
  assert.equal(proxyUrl('http://me:1@0%#/@proxy:1').credentials, 'me:1@0%#/');
});

test('no error about the URL of a proxy quotes its password', () => {
  const urls = [
    'https://u:hush@p:1',
    'socks5://u:hush@p:1',
    'http://u:hush@p',
    'u:hush@p:1/x.pac',
    'http://u:hush',
  ];
  for (const url of urls) {
    const error = errorOf(() => load([], `upstream-proxy: ${url}`));
    assert.match(error, /weir\.yaml:1: upstream-proxy: /);
    assert.doesNotMatch(error, /hush/);
  }
});

test('the settings hide the credentials of a proxy, and the command line cannot have them', () => {
  const { settings } = load([], 'upstream-proxy: http://u:hu@sh@proxy:3128');
  assert.equal(settings.find(({ name }) => name === 'upstream-proxy')?.value, 'http://[hidden]@proxy:3128');
  assert.throws(() => load(['--upstream-proxy', 'http://u:hush@proxy:3128']), /read a command line/);
});

test('refuses settings of a proxy that contradict each other', () => {
  const file = ['--upstream-proxy-credentials', '/etc/weir/login'];
  assert.throws(() => load(file), /no effect without --upstream-proxy/);
  assert.throws(() => load(file, 'upstream-proxy: u:p@proxy:1'), /has credentials besides/);
  assert.throws(
    () => load(['--upstream-proxy-range', '10.210.0.0/20'], 'upstream-proxy: proxy:1'),
    /overlaps/,
  );
});

test('reads a file of credentials with a BOM, CRLF and comments, and refuses other content', () => {
  assert.equal(parseCredentials('\uFEFF# ours\r\n\r\nme:a b:#\r\n', 'f'), 'me:a b:#');
  for (const text of ['', 'hush', 'a:hush\nb:hush', 'm\0e\0:\0'])
    assert.doesNotMatch(
      errorOf(() => parseCredentials(text, 'f')),
      /hush/,
    );
});

test('reads exceptions in the syntax of NO_PROXY, and refuses ports and patterns', () => {
  assert.deepEqual(
    proxyExceptions('localhost,.A.example *.b.example., 10.1.2.3,10.0.0.0/8,[::1],fd00::/8,*,'),
    {
      domains: ['localhost', 'a.example', 'b.example', '*'],
      cidrs: ['10.1.2.3/32', '10.0.0.0/8', '::1/128', 'fd00::/8'],
    },
  );
  assert.throws(() => proxyExceptions('a.example:443'), /has a port/);
  for (const item of ['10.*', '10.1', 'a*.example', '<local>'])
    assert.throws(() => proxyExceptions(item), /is not a name/);
});
