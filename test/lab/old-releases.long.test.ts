/** Upgrades a host from releases before the previous one: the agent refuses, until one of its two remedies is followed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import type { AgentProcess } from './agent-process.ts';
import { addressOf, importLabImage, reaches, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost } from './host.ts';
import { until } from './run.ts';

async function startRelease(host: LabHost, release: string): Promise<AgentProcess> {
  const agent = host.spawnAgent([], `${peer(release)}/bin/weir`);
  await agent.ready();
  return agent;
}

const REMEDIES: Record<string, (host: LabHost) => Promise<void>> = {
  'a start of the previous release': async (host) => {
    await (await startRelease(host, 'release-9e541de7')).stop();
    await host.agent();
  },
  'a reboot': async (host) => {
    await host.reboot();
    await host.agent();
    await host.startDockerd();
    await host.docker('start', 'web', 'client');
  },
};

for (const release of ['release-a5d2c4af', 'release-5d44c1eb'])
  for (const [remedy, follow] of Object.entries(REMEDIES))
    test(`the agent leaves the datapath of ${release} running, and takes the host over after ${remedy}`, async () => {
      await using host = await LabHost.start({ name: 'old-release' });
      await importLabImage(host);
      const old = await startRelease(host, release);
      await host.docker('network', 'create', ...DRIVERS, 'shop');
      const web = await start(host, 'web', { network: 'shop' });
      await start(host, 'client', { network: 'shop' });
      assert.match(
        (await host.attemptWeir('status')).stdout,
        /upgrade: +Failure +the agent still runs weir 0/,
      );
      await old.stop();

      await assert.rejects(host.spawnAgent([]).ready());
      assert.match((await host.attemptWeir('status')).stderr, /older than 0\.5\.0 \(reboot, or install/);
      assert.ok(await reaches(host, 'client', web));

      await follow(host);
      const address = await addressOf(host, 'web', 'shop');
      await until('the client reaches the server', () => reaches(host, 'client', address));
      await eventually(async () =>
        assert.notEqual((await host.weirJson<api.Status>('status')).state, 'failure'),
      );
    });
