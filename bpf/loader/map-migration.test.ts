/** The order of a migration's steps, and its folders after a crash. test/kernel/loader.test.ts has real maps and programs. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { ERRNO, KernelError } from '../../base/kernel/index.ts';
import { type Hook, MapMigration, PinFolders } from './map-migration.ts';

function rootWith(...folders: string[]): string {
  const root = temporaryFolder();
  for (const folder of folders) mkdirSync(join(root, folder), { recursive: true });
  return root;
}

const contentOf = (root: string): string =>
  readdirSync(root, { recursive: true, encoding: 'utf8' }).toSorted().join(' ');

test('after a crash at any step, the folders have either the old maps or the new ones in use', () => {
  const steps = {
    'maps/old next/new': 'maps maps/old',
    'maps/old swapping': 'maps maps/old',
    'maps/old next/new swapping': 'maps maps/old next next/new swapping',
    'former/old next/new swapping': 'maps maps/new',
    'former/old maps/new swapping': 'maps maps/new',
    'former/old maps/new': 'maps maps/new',
  };
  for (const [before, after] of Object.entries(steps)) {
    const root = rootWith(...before.split(' '));
    assert.deepEqual([new PinFolders(root).isSwapping, contentOf(root)], [after.includes('swapping'), after]);
  }
  assert.equal(new PinFolders(rootWith()).isSwapping, false);
});

/** Returns a migration without maps. Its hooks list their steps, and throw the error for a step that has one. */
function setUp(errors: Record<string, Error> = {}) {
  const root = rootWith('maps');
  const folders = new PinFolders(root);
  mkdirSync(join(root, 'next/new'), { recursive: true });
  const migration = new MapMigration(folders, () => assert.fail('there is no map'), false);
  const steps: string[] = [];
  const step = (name: string): void => {
    assert.ok(
      existsSync(join(root, 'swapping')),
      'the next process must know that programs use the new maps',
    );
    if (errors[name] !== undefined) throw errors[name];
    steps.push(name);
  };
  const uplink: Hook = {
    swap: () => step('swap uplink'),
    attachBeside: async () => (step('attach beside'), { [Symbol.dispose]: () => step('detach second') }),
  };
  migration.add('uplink', uplink);
  for (const name of ['web', 'db']) migration.add(name, { swap: () => step(`swap ${name}`) });
  return { root, migration, steps };
}

test('an uplink has both programs while those of containers are replaced, and a detached device is left out', async () => {
  const { root, migration, steps } = setUp();
  migration.drop('db');
  await migration.run();
  assert.deepEqual(steps, ['attach beside', 'swap web', 'swap uplink', 'detach second']);
  assert.equal(contentOf(root), 'maps maps/new');
});

test('devices that were deleted do not stop a migration', async () => {
  const { root, migration, steps } = setUp({
    'attach beside': new KernelError('attach', ERRNO.ENODEV),
    'swap web': new KernelError('swap', ERRNO.ENOLINK),
  });
  await migration.run();
  assert.deepEqual([steps, contentOf(root)], [['swap db'], 'maps maps/new']);
});

test('any other failure stops a migration, and leaves both sets of maps for the next process', async () => {
  for (const step of ['attach beside', 'swap web'])
    for (const error of [new KernelError('attach', ERRNO.EINVAL), new Error('bug')]) {
      const { root, migration } = setUp({ [step]: error });
      await assert.rejects(migration.run(), error);
      assert.equal(contentOf(root), 'maps next next/new swapping');
    }
});
