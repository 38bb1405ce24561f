/** Tests starts of containers while the agent is restarted again and again. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { IMAGE, importLabImage } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { lab } from './lab-test.ts';

const RESTARTS = 20;
const PAUSE_MS = 2_000;
/** dockerd gives up if the agent is down at each of its five attempts. */
const GAVE_UP = /dial unix/;

const restarts = lab(
  () => LabHost.start({ name: 'restarts' }),
  (host) => importLabImage(host),
);

restarts.test('three `docker run` at a time get no error from an agent that is restarted', async (host) => {
  let agent = host.spawnAgent();
  await agent.ready();
  await host.docker('network', 'create', ...DRIVERS, 'app');
  const failures: string[] = [];
  const state = { isDone: false, started: 0 };
  const runAgainAndAgain = async (): Promise<void> => {
    while (!state.isDone) {
      const { code, stderr } = await host.attemptDocker('run', '--rm', '--network', 'app', IMAGE, 'true');
      if (code === 0) state.started++;
      if (code !== 0 && !GAVE_UP.test(stderr)) failures.push(stderr);
    }
  };
  const lanes = Promise.all([runAgainAndAgain(), runAgainAndAgain(), runAgainAndAgain()]);
  try {
    for (let round = 0; round < RESTARTS; round++) {
      await sleep(PAUSE_MS);
      await agent.stop();
      agent = host.spawnAgent();
      await agent.ready();
    }
  } finally {
    state.isDone = true;
    await lanes;
  }
  assert.ok(state.started > 0);
  assert.deepEqual(failures, []);
});
