/** Tests starts of containers while the agent is restarted again and again. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { AgentProcess } from './agent-process.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { lab } from './lab-test.ts';

const RESTARTS = 20;
const PAUSE_MS = 2_000;
/** dockerd gives up if the agent is down at each of its five attempts. */
const GAVE_UP = /dial unix/;

const restarts = lab({ name: 'restarts' }, (host) => importLabImage(host));

/** Stops an agent as on an overloaded host: calls pile up, and it then gets little CPU time. */
async function stopStarved(agent: AgentProcess): Promise<void> {
  const signal = (name: NodeJS.Signals): boolean => agent.running && process.kill(agent.pid, name);
  signal('SIGSTOP');
  await sleep(1_200);
  const stopped = agent.stop();
  for (let slice = 0; slice < 12; slice++) {
    signal('SIGCONT');
    await sleep(3);
    signal('SIGSTOP');
    await sleep(60);
  }
  signal('SIGCONT');
  await stopped;
}

restarts.test(
  'six `docker run` at a time get no error from an agent that is restarted, also a starved one',
  async (host) => {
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
    const lanes = Promise.all(Array.from({ length: 6 }, runAgainAndAgain));
    try {
      for (let round = 0; round < RESTARTS; round++) {
        await sleep(PAUSE_MS);
        await (round % 2 === 0 ? agent.stop() : stopStarved(agent));
        agent = host.spawnAgent();
        await agent.ready();
      }
    } finally {
      state.isDone = true;
      await lanes;
    }
    assert.ok(state.started > 0);
    assert.deepEqual(failures, []);
  },
);
