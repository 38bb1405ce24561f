/**
 * Runs `docker run` in a loop while the agent is restarted or killed in a loop, under a service manager that keeps its
 * socket and connections open. The soak test takes half an hour.
 */
import assert from 'node:assert/strict';
import { sized } from '../../base/core/long.test-support.ts';
import { variants } from '../support/long.ts';
import { AgentService } from './agent-service.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { seeded } from './policy-model.ts';
import { sleep } from './run.ts';

const RUNS = sized(8, 8, 1000);
const AT_ONCE = 4;
const NETWORK = 'busy';
/** Time between two signals to the agent. */
const LIFE_MS = { least: 500, most: 4_000 };

const interrupted = lab({ name: 'cut' }, async (host) => {
  await importLabImage(host);
  const service = await AgentService.start(host);
  await host.docker('network', 'create', ...DRIVERS, NETWORK);
  service[Symbol.dispose]();
});

/** Runs containers concurrently. Returns the errors of those that failed. */
async function runContainers(host: LabHost): Promise<string[]> {
  const failures: string[] = [];
  let left = RUNS;
  const work = async (): Promise<void> => {
    while (left-- > 0) {
      const { code, stderr } = await host.attemptDocker('run', '--rm', '--network', NETWORK, IMAGE, 'true');
      if (code !== 0) failures.push(stderr.trim() || `exit code ${code} (-1: took too long)`);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return failures;
}

for (const signal of variants(['SIGKILL', 'SIGTERM'] as const)) {
  interrupted.test(`containers start while the agent gets ${signal} repeatedly`, async (host, context) => {
    using service = await AgentService.start(host);
    const random = seeded(RUNS);
    const state = { isOver: false, restarts: 0 };
    const running = runContainers(host).finally(() => (state.isOver = true));
    while (!state.isOver) {
      await sleep(LIFE_MS.least + random() * (LIFE_MS.most - LIFE_MS.least));
      await service.restart(signal);
      state.restarts++;
    }
    const failures = await running;
    context.diagnostic(`${RUNS} containers, ${state.restarts} restarts, ${failures.length} failed`);
    assert.deepEqual(failures, [], service.tail());
  });
}

interrupted.test(
  'an agent that cannot start returns the reason to Docker instead of letting it wait',
  async (host) => {
    const service = await AgentService.spawn(host, ['--masquerade-ports', 'none']);
    const { code, stderr } = await host.attemptDocker('run', '--rm', '--network', NETWORK, IMAGE, 'true');
    service[Symbol.dispose]();
    assert.notEqual(code, 0);
    assert.match(stderr, /weir agent: --masquerade-ports: "none"/);
  },
);
