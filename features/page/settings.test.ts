import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pageSettings } from './settings.ts';

const { pageUrl, pageProxies } = pageSettings.topics['The web page']!;

test('page-url gets a final slash, and is refused with anything but a host and a plain path', () => {
  assert.equal(pageUrl!.read('HTTPS://Example.com:443/a/weir'), 'https://example.com/a/weir/');
  assert.equal(pageUrl!.read('http://[2001:db8::1]:8480'), 'http://[2001:db8::1]:8480/');
  const paths = ['?a', '#a', 'a b', 'a//b', 'a&b', 'v1', 'login/a', 'a'.repeat(200)];
  for (const text of [
    'example.com',
    'ftp://a',
    'https://user:word@a',
    ...paths.map((path) => `https://a/${path}`),
  ])
    assert.throws(() => pageUrl!.read(text), { code: 'CONFIG_INVALID' }, text);
});

test('page-proxies takes addresses and subnets, but not all addresses', () => {
  assert.deepEqual(pageProxies!.read('::1, 172.18.0.0/16'), ['::1', '172.18.0.0/16']);
  for (const text of ['0.0.0.0/0', 'traefik']) assert.throws(() => pageProxies!.read(text));
});
