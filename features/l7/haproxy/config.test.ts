import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { haproxyConfig } from './config.ts';
import { findHaproxy } from './find.ts';

function configOf(options: Partial<Parameters<typeof haproxyConfig>[0]>): string {
  const host = { version: '2.6.12', hasIpv6: true, maxFiles: 65_536, threads: 2, recordsValues: false };
  return haproxyConfig({
    ...host,
    changedNames: [],
    tls: { lists: 1, certificates: [], origins: [] },
    ...options,
  });
}

test('each version of HAProxy gets only the keywords and workarounds that are for it', () => {
  const words = [
    'accept-invalid-http',
    'str(unframed)',
    'http_first_req',
    'sess.requests,0',
    'hot-size',
    'max-rules-at-once',
  ];
  const expected = {
    '2.6.12': 'xxx...',
    '3.0.8': 'xx.xx.',
    '3.0.9': 'x..xx.',
    '3.1.7': '.x.xx.',
    '3.2.0': '...xxx',
  };
  for (const [version, marks] of Object.entries(expected)) {
    const config = configOf({ version });
    assert.equal(words.map((word) => (config.includes(word) ? 'x' : '.')).join(''), marks, version);
  }
});

test('a host without IPv6 gets no listener for it, and a single thread stays alone', () => {
  assert.doesNotMatch(configOf({ hasIpv6: false }), /\[::1\]/);
  assert.deepEqual(
    [1, 2, 40].map((threads) => /nbthread (\d+)/.exec(configOf({ threads }))?.[1]),
    ['1', '4', '64'],
  );
});

test('the map that DNS answers change comes before all other maps and conditions', () => {
  assert.match(/^.*(?:\bacl |\bmap_|\{ ).*$/m.exec(configOf({}))?.[0] ?? '', /^ +acl .*\/names\.map\)/);
});

test('a secret in a query replaces its parameter and no header, and is removed from redirects and links', () => {
  const rules = configOf({ changedNames: ['?key', 'x-key'] }).matchAll(
    /http-(?:request|response) (\w+-(?:query|header) \S+?)[ =].*txn\.changes\) -m \w+ \/[^c]/g,
  );
  assert.deepEqual([...new Set(Array.from(rules, ([, action = '']) => action))].toSorted(), [
    ...['add-header x-key', 'del-header x-key'],
    ...['content-location', 'link', 'location', 'x-key'].map((name) => `set-header ${name}`),
    'set-query key',
  ]);
});

test('the first file named haproxy counts, and is examined again after a problem or a change', () => {
  const [first, second] = [temporaryFolder(), temporaryFolder()];
  const path = join(second, 'haproxy');
  const install = (text: string): void => writeFileSync(path, `#!/bin/sh\n${text}`, { mode: 0o755 });
  const find = (): unknown => findHaproxy(['', join(first, 'none'), first, second]);
  mkdirSync(join(first, 'haproxy'));
  install(`cat ${first}/version`);
  assert.match(JSON.stringify(find()), /does not print its version; install HAProxy 2.6 or newer/);
  const versionText = (version: string): string => `HAProxy version ${version}\nBuilt with PCRE2 version 10`;
  writeFileSync(join(first, 'version'), versionText('3.0.1'));
  assert.deepEqual(find(), { path, version: '3.0.1' });
  writeFileSync(join(first, 'haproxy', 'haproxy'), `#!/bin/sh\necho '${versionText('3.2.1')}'`, {
    mode: 0o755,
  });
  assert.deepEqual(findHaproxy([join(first, 'haproxy')]), {
    path: join(first, 'haproxy/haproxy'),
    version: '3.2.1',
  });
});
