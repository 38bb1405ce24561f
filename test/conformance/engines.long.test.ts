/**
 * The other files of this folder say what every engine must do. By default they run on the installed HAProxy. This one
 * runs them on Envoy, on HAProxy 3.0, the version of Debian 13, and on each HAProxy in the folders of
 * WEIR_TEST_HAPROXIES, with colons between them. All get the same random rules and requests.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { findHaproxy } from '../../features/l7/index.ts';
import { CHECKOUT } from '../lab/host.ts';
import { envoyProgram, peer } from '../support/peers.ts';

const TESTS = join(CHECKOUT, 'dist/test');
const filesIn = (folder: string, pattern: RegExp): string[] =>
  readdirSync(join(TESTS, folder)).flatMap((name) => (pattern.test(name) ? [join(folder, name)] : []));
const SUITE = filesIn('conformance', /^[\w-]+\.test\.js$/);

function passes(file: string, variables: Record<string, string>): void {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ...variables };
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(TESTS, file)], {
    env,
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout + stderr);
}

// Envoy does not change headers
for (const file of SUITE.filter((each) => !each.endsWith('/headers.test.js')))
  test(`${file} passes with Envoy`, () =>
    passes(file, { WEIR_TEST_ENGINE: 'envoy', WEIR_TEST_ENVOY: envoyProgram() }));

for (const file of [
  ...SUITE,
  ...filesIn('api', /^requests-(process|answers|sessions|terminating|sites[\w-]*)\.test\.js$/),
]) {
  test(`${file} passes with HAProxy 3.0`, () => {
    assert.match(JSON.stringify(findHaproxy([peer('haproxy-3.0')])), /"version":"3\.0\./);
    passes(file, { WEIR_TEST_ENGINE: peer('haproxy-3.0') });
  });
  for (const folder of process.env['WEIR_TEST_HAPROXIES']?.split(':') ?? [])
    test(`${file} passes with the HAProxy in ${folder}`, () => passes(file, { WEIR_TEST_ENGINE: folder }));
}
