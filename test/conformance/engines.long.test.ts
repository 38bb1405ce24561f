/**
 * The other files of this folder say what every engine must do. By default they run on the installed HAProxy. This one
 * runs them on Envoy, on HAProxy 3.0, the version of Debian 13, and on each HAProxy in the folders of
 * WEIR_TEST_HAPROXIES, with colons between them. All get the same random rules and requests.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { findHaproxy } from '../../features/l7/index.ts';
import { CHECKOUT } from '../lab/host.ts';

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

const skip = process.env['WEIR_TEST_ENVOY'] === undefined && 'set WEIR_TEST_ENVOY to the path of an Envoy';
// Envoy does not change headers
for (const file of SUITE.filter((each) => !each.endsWith('/headers.test.js')))
  test(`${file} passes with Envoy`, { skip }, () => passes(file, { WEIR_TEST_ENGINE: 'envoy' }));

const debian13 = (): string =>
  execFileSync(join(CHECKOUT, 'scripts/fetch-haproxy'), ['trixie'], { encoding: 'utf8' }).trim();

for (const file of [
  ...SUITE,
  ...filesIn('api', /^requests-(process|answers|sessions|terminating|sites[\w-]*)\.test\.js$/),
]) {
  test(`${file} passes with HAProxy 3.0`, () => {
    assert.match(JSON.stringify(findHaproxy([debian13()])), /"version":"3\.0\./);
    passes(file, { WEIR_TEST_HAPROXY: debian13() });
  });
  for (const folder of process.env['WEIR_TEST_HAPROXIES']?.split(':') ?? [])
    test(`${file} passes with the HAProxy in ${folder}`, () => passes(file, { WEIR_TEST_HAPROXY: folder }));
}
