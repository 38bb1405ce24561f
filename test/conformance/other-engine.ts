/**
 * The tests of this folder say what every engine must do, and by default they run on the installed HAProxy. This runs them
 * on another engine. All engines get the same random rules and requests.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CHECKOUT } from '../lab/host.ts';

const TESTS = join(CHECKOUT, 'dist/test');

function filesIn(folder: string, pattern: RegExp): string[] {
  return readdirSync(join(TESTS, folder)).flatMap((name) => (pattern.test(name) ? [join(folder, name)] : []));
}

/** The compiled conformance tests, as paths below dist/test. */
export const CONFORMANCE_FILES = filesIn('conformance', /^[\w-]+\.test\.js$/);

/** The same, with the tests of what only HAProxy does. */
export const HAPROXY_FILES = [
  ...CONFORMANCE_FILES,
  ...filesIn('api', /^requests-(process|answers|sessions|terminating|sites[\w-]*)\.test\.js$/),
];

/** Runs a file with the variables that select an engine. Throws with its output if a test fails. */
export function assertPasses(file: string, variables: Record<string, string>): void {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ...variables };
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(TESTS, file)], {
    env,
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout + stderr);
}
