import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../base/core/index.ts';
import { parseCredentials, proxyExceptions, proxySettings, proxyUrl, syntheticRange } from './settings.ts';

function errorOf(work: () => unknown): string {
  try {
    return `accepted ${JSON.stringify(work())}`;
  } catch (error) {
    return describeError(error);
  }
}

test('the URL of a proxy needs a host, plain HTTP and a port, and a user may come without a password', () => {
  const results = {
    'me@proxy:65535': /^accepted .*"port":65535,"credentials":"me:"/,
    'proxy:65536': /needs a port/,
    'proxy:0': /needs a port/,
    '[::g]:1': /is not the URL/,
    'https://proxy:1': /only plain HTTP/,
  };
  for (const [text, result] of Object.entries(results))
    assert.match(
      errorOf(() => proxyUrl(text)),
      result,
    );
});

test('the range of synthetic addresses has a length from 12 to 24', () => {
  const accepted = [11, 12, 24, 25].map((length) =>
    errorOf(() => syntheticRange(`10.0.0.0/${length}`)).startsWith('accepted'),
  );
  assert.deepEqual(accepted, [false, true, true, false]);
});

test('credentials have a user, and no control character', () => {
  for (const text of [':hush', 'me:hu\tsh'])
    assert.match(
      errorOf(() => parseCredentials(text, 'f')),
      /f has no credentials/,
    );
});

test('an exception may be a star for all names, and one with a port has an error of its own', () => {
  assert.deepEqual(proxyExceptions(' *, '), { domains: ['*'], cidrs: [] });
  assert.match(
    errorOf(() => proxyExceptions('a.example:80')),
    /has a port/,
  );
  assert.match(
    errorOf(() => proxyExceptions('a*.example')),
    /is not a name/,
  );
});

test('the number of threads is automatic, or at most 64', () => {
  const { read } = proxySettings.topics['L7 proxy']!['proxyThreads']!;
  assert.deepEqual([read('auto'), read('64')], ['auto', 64]);
  assert.throws(() => read('65'), { code: 'CONFIG_INVALID' });
});

test("the range may overlap the cluster's without an upstream proxy, which may have a file of credentials", () => {
  const ranges = { upstreamProxyRange: '198.18.0.0/16', clusterCidr: '198.18.0.0/15' };
  const withFile = { upstreamProxy: proxyUrl('proxy:1'), upstreamProxyCredentials: '/login' };
  const resultOf = (config: object): string =>
    errorOf(() => proxySettings.check?.(config as never, () => ''));
  for (const config of [ranges, { ...ranges, ...withFile, clusterCidr: '10.0.0.0/8' }])
    assert.match(resultOf(config), /^accepted/);
  assert.match(resultOf({ ...ranges, ...withFile }), /overlaps --cluster-cidr/);
});
