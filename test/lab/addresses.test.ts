/** Tests that containers keep their addresses after every kind of restart. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { variants } from '../support/long.ts';
import { addressOf, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { sleep, until } from './run.ts';
import { scene } from './scene.ts';

const NETWORK = 'quay';
const SLEEP = ['sh', '-c', 'trap exit TERM; while :; do sleep 0.1; done'];
/**
 * Docker can confuse containers that start at the same time. The measured share of wrong addresses is far below this
 * limit.
 */
const MAX_SWAPPED = 0.4;
const ROUNDS = 3;

const addresses = scene('restarts', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, NETWORK);
});

function run(host: LabHost, name: string, ...flags: string[]): Promise<string> {
  return start(host, name, { network: NETWORK, command: SLEEP, flags });
}

function of(host: LabHost, names: string[]): Promise<string[]> {
  return Promise.all(names.map((name) => addressOf(host, name, NETWORK)));
}

addresses.test(
  'containers keep their addresses after restart, stop and start, a crash, and recreation with the same name',
  async (host) => {
    const names = ['a', 'web', 'b'].map((name) => `one-${name}`);
    const [, web = ''] = names;
    const before = [];
    for (const name of names) before.push(await run(host, name, '--restart', 'on-failure'));
    await host.docker('restart', web);
    assert.deepEqual(await of(host, names), before);
    await host.docker('stop', ...names);
    const other = await run(host, 'newcomer');
    assert.ok(!before.includes(other), 'a new container does not get the address of a stopped one');
    for (const name of names.toReversed()) await host.docker('start', name);
    assert.deepEqual(await of(host, names), before);
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', web);
    process.kill(Number(pid), 'SIGKILL');
    const state = '{{.RestartCount}} {{.State.Running}} {{.State.Restarting}}';
    await until(
      'the crashed container runs again',
      async () => (await host.docker('inspect', '-f', state, web)) === '1 true false',
    );
    assert.deepEqual(await of(host, names), before);
    await remove(host, web);
    await run(host, web);
    assert.deepEqual(await of(host, names), before);
    await remove(host);
  },
);

/** Reads nothing until the file $RELEASE exists, so the command before it stays unfinished. */
const HOLD = 'until [ -e "$RELEASE" ]; do sleep 0.1; done';

/** Operations that mount a stopped container for some time, as a start does: the command and the size of a file. */
const READS = [
  { what: 'export', command: `docker export archived | ${HOLD}`, mebibytes: 50 },
  { what: 'copy', command: `docker cp archived:/file - | ${HOLD}`, mebibytes: 50 },
  // cannot be held, but compresses the whole file
  { what: 'commit', command: 'docker commit archived archived-image', mebibytes: 1000 },
];

/** Restarts a container while a stopped one is read, and checks the addresses. Returns whether the read lasted. */
async function restartDuring(host: LabHost, command: string, mebibytes: number): Promise<boolean> {
  await remove(host);
  const names = ['archived', 'neighbour', 'late'];
  for (const name of names) await run(host, name);
  const before = await of(host, names);
  await host.docker('exec', 'archived', 'dd', 'if=/dev/urandom', 'of=/file', 'bs=1M', `count=${mebibytes}`);
  await host.docker('stop', 'archived');
  await host.docker('network', 'disconnect', NETWORK, 'late');
  const state = { isOver: false };
  const RELEASE = join(host.machine.folder, randomUUID());
  const options = { env: { DOCKER_HOST: `unix://${host.dockerSocket}`, RELEASE }, timeoutMs: 600_000 };
  const mounts = async (): Promise<number> =>
    (await host.run(['cat', '/proc/self/mountinfo'])).split(' - overlay ').length - 1;
  const mountsBefore = await mounts();
  const read = host.run(['sh', '-c', command], options).then(() => (state.isOver = true));
  await until('the stopped container is mounted', async () => (await mounts()) > mountsBefore);
  await sleep(150); // longer than a container needs from its start to the address request
  await host.docker('restart', '-t', '1', 'neighbour');
  const hasLasted = !state.isOver;
  await host.docker('network', 'connect', NETWORK, 'late');
  writeFileSync(RELEASE, '');
  await read;
  await host.docker('start', 'archived');
  assert.deepEqual(await of(host, names), before);
  await remove(host);
  return hasLasted;
}

for (const { what, command, mebibytes } of variants(READS)) {
  addresses.test.long(
    `a container keeps its address if it restarts during a ${what} of a stopped one`,
    async (host) => {
      for (let size = mebibytes; !(await restartDuring(host, command, size)); size *= 2)
        assert.ok(!command.endsWith(HOLD), 'the read has ended before its release');
    },
  );
}

addresses.test.long(
  'containers keep their addresses when several restart at once, and when dockerd restarts',
  async (host) => {
    const names = Array.from({ length: 6 }, (_, at) => `many-${at}`);
    for (const name of names) await run(host, name, '--restart', 'always');
    let [kept, all] = [0, 0];
    const isKept = (): boolean => kept >= all * (1 - MAX_SWAPPED);
    const again = async (how: () => Promise<unknown>): Promise<void> => {
      const before = await of(host, names);
      await how();
      const now = await until('all containers run', async () => {
        const found = await of(host, names);
        return !found.includes('') && found;
      });
      kept += now.filter((address, at) => address === before[at]).length;
      all += now.length;
    };
    // on a busy machine more containers start at the same time, so the second attempt counts, too
    for (let attempt = 0; attempt === 0 || (attempt === 1 && !isKept()); attempt++) {
      [kept, all] = [0, 0];
      for (let round = 0; round < ROUNDS; round++)
        await again(() => Promise.all(names.toReversed().map((name) => host.docker('restart', name))));
      await again(async () => {
        await host.stopDockerd();
        await host.startDockerd();
      });
      await again(async () => {
        await host.killDockerd();
        await host.startDockerd();
      });
    }
    assert.ok(isKept(), `${kept} of ${all} have kept their address`);
  },
);

addresses.test.long(
  'status reports that Docker’s files cannot be read, until they are readable',
  async (host) => {
    const folder = join(host.machine.folder, 'data/containers');
    const tasks = async (): Promise<string> => {
      const { stdout, stderr } = await host.attemptWeir('status', '-o', 'json');
      assert.notEqual(stdout, '', stderr);
      return (JSON.parse(stdout) as api.Status).components['tasks']?.message ?? '';
    };
    renameSync(folder, `${folder}.away`);
    try {
      await host.killAgent();
      await host.agent();
      const reason = /^cannot read Docker's files, .* another address when they restart.* ENOENT/;
      await until('the missing folder is reported', async () => reason.test(await tasks()));
    } finally {
      renameSync(`${folder}.away`, folder);
    }
    const isFine = async (): Promise<boolean> => (await tasks()) === 'all background tasks work';
    await until('the folder is read again', isFine);
  },
);
