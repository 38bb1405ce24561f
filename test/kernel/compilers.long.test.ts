/** Tests the compilers of Ubuntu 24.04 and Debian testing, and the newest one. */
import { join } from 'node:path';
import { test } from 'node:test';
import { peer } from '../support/peers.ts';
import { assertBuildLoads } from './other-compiler.ts';

for (const clang of ['clang-18', 'clang-21', 'clang-23'])
  test(`the verifier accepts all programs as ${clang} compiles them`, () =>
    assertBuildLoads(join(peer(clang), 'bin', clang)));
