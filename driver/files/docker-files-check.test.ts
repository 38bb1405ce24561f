import assert from 'node:assert/strict';
import test from 'node:test';
import { HostError, type Log, silentLog, Supervisor } from '../../base/core/index.ts';
import { checkDockerFiles } from './docker-files-check.ts';

const FAILURE = new HostError('DOCKER_FILES_UNREADABLE', 'containers may get another address');

async function runPending(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate);
}

test("warns once while Docker's files cannot be read, and recovers", async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const logged: string[] = [];
  const log: Log = {
    ...silentLog,
    warn: (message) => logged.push(message),
    info: (message) => logged.push(message),
  };
  const docker = { isWatching: false };
  let isReadable = false;
  const verify = (): void => {
    if (!isReadable) throw FAILURE;
  };
  const supervisor = new Supervisor(log);
  const task = supervisor.start(checkDockerFiles({ docker, files: { verify } }));
  const wait = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      context.mock.timers.tick(1_000);
      await runPending();
    }
  };
  await wait(5);
  assert.deepEqual([logged, supervisor.failing], [[], []], 'no dockerd runs');
  docker.isWatching = true;
  await wait(60);
  assert.deepEqual(logged, ["cannot read Docker's files, trying again"]);
  assert.equal(supervisor.failing[0]?.reason, 'containers may get another address');
  isReadable = true;
  await wait(10);
  assert.deepEqual(logged.slice(1), ['a background task works again']);
  assert.deepEqual(supervisor.failing, []);
  await task.stop();
});
