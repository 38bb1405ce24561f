import assert from 'node:assert/strict';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { enter, list, remove } from './manage.ts';
import { Project } from './project.test-support.ts';

test('a sandbox is listed with its state, is found only by its own name, and can be removed without its clone', async (context) => {
  const project = new Project(context);
  const { io, saved } = project;
  await project.start();
  const listed = async (): Promise<string> => {
    await list(io, {});
    return project.printed();
  };
  assert.match(await listed(), /stopped +private +\S+shop\n/);
  writeFileSync(join(project.home, 'running'), saved.name);
  rmSync(project.folder, { recursive: true });
  assert.match(await listed(), /running +private +\S+shop \(gone\)/);
  writeFileSync(join(project.home, 'running'), '');
  assert.throws(() => enter({} as never, {} as never, saved.name), /project is no longer in/);
  await assert.rejects(remove(io, 'other', true), /you have no sandbox other/);
  rmSync(saved.file('clone'), { recursive: true });
  await remove(io, saved.name, false);
  assert.equal(existsSync(saved.path), false);
});
