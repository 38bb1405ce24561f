/** Runs the conformance tests on Envoy. */
import { test } from 'node:test';
import { envoyProgram } from '../support/peers.ts';
import { assertPasses, CONFORMANCE_FILES } from './other-engine.ts';

// Envoy does not change headers.
for (const file of CONFORMANCE_FILES.filter((each) => !each.endsWith('/headers.test.js')))
  test(`${file} passes with Envoy`, () =>
    assertPasses(file, { WEIR_TEST_ENGINE: 'envoy', WEIR_TEST_ENVOY: envoyProgram() }));
