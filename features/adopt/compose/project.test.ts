import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { folderWith } from '../../../base/core/folder.test-support.ts';
import type { ContainerSummary } from '../../../driver/index.ts';
import { CONFIG_HASH, PROJECT, SERVICE } from '../docker.ts';
import { upCommand } from './commands.ts';
import { withDrivers } from './files.ts';
import { fileFor } from './includes.ts';
import { findProjects, listProjects } from './project.ts';

function started(folder: string, files: string[], name = 'shop', Created = 1): ContainerSummary {
  const Labels = {
    [PROJECT]: name,
    [CONFIG_HASH]: 'h',
    [`${PROJECT}.working_dir`]: folder,
    [`${PROJECT}.config_files`]: files.map((file) => join(folder, file)).join(),
  };
  return { Id: name, Created, State: 'running', Labels };
}

const PLAIN = { isUsualName: true, program: 'docker compose', services: [], content: {} };
const commands = (containers: ContainerSummary[]) =>
  listProjects(containers, {}).map((each) => upCommand(each, PLAIN));

test("a project's usual command has -f only if its containers were started with other files than the usual ones", () => {
  const folder = folderWith({ 'compose.yaml': '', 'my prod.yaml': '' });
  assert.deepEqual(commands([started(folder, ['compose.yaml'])]), ['docker compose up -d']);
  const newer = started(folder, ['compose.yaml', 'my prod.yaml'], 'shop', 2);
  assert.deepEqual(commands([newer, started(folder, ['compose.yaml'])]), [
    "docker compose -f compose.yaml -f 'my prod.yaml' up -d",
  ]);
});

test("weir's own override belongs to a project whether or not its containers were started with it", () => {
  const folder = folderWith({
    'compose.yaml': '',
    'compose.override.yaml': withDrivers(undefined, ['default'])!,
  });
  const filesOf = (used: string[]) =>
    listProjects([started(folder, used)], {}).map(({ files, namedBy }) => [files.length, namedBy]);
  assert.deepEqual(filesOf(['compose.yaml']), [[2, 'default']]);
  rmSync(join(folder, 'compose.override.yaml'));
  assert.deepEqual(filesOf(['compose.yaml', 'compose.override.yaml']), [[1, 'default']]);
});

test('COMPOSE_FILE is read from .env as people write it', () => {
  const lines = [
    'COMPOSE_FILE=a.yml:b.yml',
    '\uFEFFexport COMPOSE_FILE="a.yml:b.yml"\r',
    'COMPOSE_FILE=x\nCOMPOSE_FILE = a.yml:b.yml # both',
    "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE='a.yml,b.yml'",
  ];
  for (const line of lines) {
    const folder = folderWith({ '.env': `${line}\n`, 'compose.yaml': '' });
    const [project] = findProjects([], { folder }, {});
    assert.deepEqual(
      [project?.files, project?.namedBy],
      [[join(folder, 'a.yml'), join(folder, 'b.yml')], 'variable'],
      line,
    );
  }
});

test('a folder has the projects that were started there, also for a user in a folder below', () => {
  const folder = folderWith({ 'compose.yaml': '', 'src/a': '', 'other/compose.yaml': '' });
  const containers = [started(folder, ['compose.yaml'], 'a'), started(folder, ['compose.yaml'], 'b')];
  const names = (at: string, name?: string) =>
    findProjects(containers, { folder: join(folder, at), name }, {}).map((each) => each.name);
  assert.deepEqual(
    [names('.'), names('src'), names('.', 'b'), names('other')],
    [['a', 'b'], ['a', 'b'], ['b'], [undefined]],
  );
});

test('a container that only has the labels of an image that Compose has built is no project', () => {
  assert.deepEqual(
    listProjects([{ Id: 'a', Created: 1, State: 'running', Labels: { [PROJECT]: 'shop' } }], {}),
    [],
  );
});

test('an entry that a file includes is changed in the included file', () => {
  const folder = folderWith({
    'compose.yaml': 'include: [{ path: [db/a.yaml] }, compose.yaml]\nnetworks: { front: }\n',
    'db/a.yaml': 'include: [b.yaml]\n',
    'db/b.yaml': 'networks: { back: }\n',
  });
  const found = ['front', 'back', 'default'].map((key) =>
    fileFor(join(folder, 'compose.yaml'), ['networks', key]),
  );
  assert.deepEqual(
    found,
    ['compose.yaml', 'db/b.yaml', 'compose.yaml'].map((name) => join(folder, name)),
  );
});

test("an advised command has the user's program, folder, files of variables, profiles and replicas", () => {
  const services = { web: {}, tool: { profiles: ['all', 'tools'] }, debug: { profiles: ['all'] } };
  const config = {
    isUsualName: false,
    program: 'docker-compose',
    services: Object.keys(services),
    content: { services },
  };
  const projectWith = (...names: string[]) => {
    const base = started('/shop', ['deploy/stack.yml']);
    const labels = {
      ...base.Labels,
      [`${PROJECT}.environment_file`]: '.env,prod.env',
      'com.docker.compose.oneoff': 'False',
    };
    return listProjects(
      names.map((name) => ({ ...base, Labels: { ...labels, [SERVICE]: name } })),
      {},
    )[0]!;
  };
  const start =
    'docker-compose -p shop --project-directory . --env-file .env --env-file prod.env -f deploy/stack.yml';
  assert.equal(
    upCommand(projectWith('web', 'web', 'tool'), config),
    `${start} --profile tools up -d --scale web=2`,
  );
  assert.match(upCommand(projectWith('web', 'web'), PLAIN), / --scale web=2$/);
  assert.equal(upCommand(projectWith('web', 'debug'), config), `${start} up -d web debug`);
  assert.equal(
    upCommand({ ...projectWith('web'), envFiles: [], namedBy: 'default' }, PLAIN, '/root'),
    'cd /shop && docker compose up -d',
  );
});
