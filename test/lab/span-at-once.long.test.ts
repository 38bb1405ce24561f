/** Starts one Compose project on five hosts at once, again and again. Each host's Compose races with its agent's copy. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE } from './containers.ts';
import { DRIVER } from './driver.ts';
import type { LabHost } from './host.ts';

const ROUNDS = 12;
const COMPOSE = join(peer('dockerd-28'), 'usr/libexec/docker/cli-plugins/docker-compose');

async function countNetworks(host: LabHost, project: string): Promise<number> {
  const all = JSON.parse(await host.callDocker('/networks')) as { Name: string }[];
  return all.filter(({ Name }) => Name === `${project}_default`).length;
}

/**
 * Starts Compose, which gets its file at `isDue`, as if it had pulled images until then. Resolves to what has gone wrong.
 * Each third round chooses its subnet itself.
 */
async function up(host: LabHost, round: number, isDue: Promise<unknown>): Promise<string[]> {
  const [pipe, project] = [join(host.machine.folder, `pipe${round}`), `round${round}`];
  const web = { image: IMAGE, command: ['httpd', '-f'], stop_signal: 'SIGKILL' };
  const ipam = { driver: DRIVER, ...(round % 3 === 2 && { config: [{ subnet: `10.99.${round}.0/24` }] }) };
  const networks = { default: { driver: DRIVER, ipam, driver_opts: { 'weir.span': 'cluster' } } };
  execFileSync('mkfifo', [pipe]);
  const [{ code, stderr }] = await Promise.all([
    host.attempt(['sh', '-c', `cat ${pipe} | ${COMPOSE} -p ${project} -f - up -d`], {
      env: { DOCKER_HOST: `unix://${host.dockerSocket}` },
    }),
    isDue.then(() => writeFile(pipe, JSON.stringify({ services: { web }, networks }))),
  ]);
  const count = await countNetworks(host, project);
  return [
    ...(code === 0 ? [] : [stderr.trim().split('\n').at(-1)]),
    ...(count === 1 ? [] : [`${count} networks`]),
  ].map((text) => `${project}: ${text}`);
}

test('the first `docker compose up` succeeds on five hosts at once', { timeout: 900_000 }, async () => {
  await using cluster = await ClusterLab.start('five1', 'five2', 'five3', 'five4', 'five5');
  await cluster.prepare();
  const failures: string[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    // The other hosts continue just when the network of the first one arrives.
    const created = (async () => {
      for (let tries = 0; tries < 3_000; tries++, await sleep(10))
        if ((await countNetworks(cluster.hosts[0]!, `round${round}`)) > 0) return;
    })();
    const all = cluster.hosts.map((host, at) =>
      up(host, round, at === 0 ? sleep(2_000) : created.then(() => sleep((at - 1) * (round % 4) * 25))),
    );
    failures.push(...(await Promise.all(all)).flat());
  }
  assert.deepEqual(failures, []);
  for (const host of cluster.hosts)
    await eventually(async () =>
      assert.doesNotMatch((await host.attemptWeir('status')).stdout, /Warning|Failure/),
    );
});
