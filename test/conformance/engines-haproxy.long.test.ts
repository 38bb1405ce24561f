/**
 * Runs the conformance tests on HAProxy 3.0, the version of Debian 13, and on each HAProxy in the folders of
 * WEIR_TEST_HAPROXIES, with colons between them.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findHaproxy } from '../../features/l7/index.ts';
import { peer } from '../support/peers.ts';
import { assertPasses, HAPROXY_FILES } from './other-engine.ts';

for (const file of HAPROXY_FILES) {
  test(`${file} passes with HAProxy 3.0`, () => {
    assert.match(JSON.stringify(findHaproxy([peer('haproxy-3.0')])), /"version":"3\.0\./);
    assertPasses(file, { WEIR_TEST_ENGINE: peer('haproxy-3.0') });
  });
  for (const folder of process.env['WEIR_TEST_HAPROXIES']?.split(':') ?? [])
    test(`${file} passes with the HAProxy in ${folder}`, () =>
      assertPasses(file, { WEIR_TEST_ENGINE: folder }));
}
