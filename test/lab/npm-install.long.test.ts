/** Installs the last commit with npm, outside of the clone. Needs the npm registry. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { CHECKOUT, LabHost } from './host.ts';
import { attempt, run } from './run.ts';

const SLOW = { timeoutMs: 1_200_000 };
const folder = temporaryFolder();
const clone = join(folder, 'clone');

before(() => run(['git', '-c', 'safe.directory=*', 'clone', '--quiet', CHECKOUT, clone]));

function npm(place: string, ...words: string[]): Promise<string> {
  return run(['env', '-C', place, 'npm', ...words], SLOW);
}

/** Installs a package into a new folder, and lets its agent connect two containers. */
async function assertServes(name: string, source: string): Promise<void> {
  const project = join(folder, name);
  mkdirSync(project);
  await npm(project, 'init', '--yes');
  await npm(project, 'install', '--allow-git=root', source);
  const weir = join(project, 'node_modules/.bin/weir');
  await using host = await LabHost.start({ name: `npm-${name}` });
  await host.spawnAgent([], weir).ready();
  await host.image('lab');
  await host.docker('network', 'create', '--driver', 'weir', '--ipam-driver', 'weir', 'shop');
  await host.docker('run', '-d', '--name', 'server', '--network', 'shop', 'lab', 'sleep', '600');
  await host.docker('run', '--rm', '--network', 'shop', 'lab', 'ping', '-c', '1', 'server');
  const output = await host.run([weir, 'version', '-o', 'json']);
  const { client, daemon } = JSON.parse(output) as Record<string, api.Version>;
  const commit = (await run(['git', '-C', clone, 'rev-parse', 'HEAD'])).slice(0, 12);
  assert.deepEqual([client?.commit, daemon?.commit], [commit, commit]);
}

test('weir from a git URL serves a Docker host', () => assertServes('git', `git+file://${clone}`));

test('npm ci in a clone builds nothing', async () => {
  await npm(clone, 'ci');
  assert.equal(existsSync(join(clone, 'dist')), false);
});

test('a missing compiler is named in one line', async () => {
  const path = join(folder, 'path');
  mkdirSync(path);
  for (const program of ['dirname', 'ld']) symlinkSync(`/usr/bin/${program}`, join(path, program));
  const { code, stderr } = await attempt([join(clone, 'scripts/build.d/prepare')], {
    env: { PATH: path, npm_command: 'pack' },
  });
  assert.equal(code, 1);
  assert.match(stderr, /^.*cannot be built without clang \(apt-get install clang\).*\n$/);
});

test('weir from the file of npm pack serves a Docker host', async () =>
  assertServes('pack', join(clone, await npm(clone, 'pack', '--silent'))));
