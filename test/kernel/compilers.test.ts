import { join } from 'node:path';
import { test } from 'node:test';
import { OTHER_CLANG } from '../support/clang.ts';
import { peer } from '../support/peers.ts';
import { assertBuildLoads } from './other-compiler.ts';

test(`the verifier accepts all programs as ${OTHER_CLANG} compiles them`, () =>
  assertBuildLoads(join(peer(OTHER_CLANG), 'commands', OTHER_CLANG)));
