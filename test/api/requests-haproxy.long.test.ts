/** Runs the tests of the HTTP proxy with HAProxy 3.0, the version of Debian 13. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { findHaproxy } from '../../l7/index.ts';
import { CHECKOUT } from '../lab/host.ts';

const folder = execFileSync(join(CHECKOUT, 'scripts/fetch-haproxy'), ['trixie'], { encoding: 'utf8' }).trim();

for (const name of ['http', 'tls', 'rules', 'process'])
  test(`the tests of requests-${name} pass with HAProxy 3.0`, () => {
    assert.match(JSON.stringify(findHaproxy([folder])), /"version":"3\.0\./);
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, WEIR_TEST_HAPROXY: folder };
    const file = join(CHECKOUT, `dist/test/api/requests-${name}.test.js`);
    const { status, stdout, stderr } = spawnSync(process.execPath, [file], { env, encoding: 'utf8' });
    assert.equal(status, 0, stdout + stderr);
  });
