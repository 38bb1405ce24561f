/**
 * Creates one network on five hosts at once, again and again. On four of them, dockerd stalls in the middle of the
 * client's creation, as on a busy host, while the network of the first host arrives. So client and copy meet each time.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE } from './containers.ts';
import { DRIVER } from './driver.ts';
import type { LabHost } from './host.ts';

const ROUNDS = 4;
const COMPOSE = join(peer('dockerd-28'), 'usr/libexec/docker/cli-plugins/docker-compose');
const SPAN = { 'weir.span': 'cluster' };
/** The pause before a round, in which the agents stop expecting further networks of the last one. */
const PAUSE_MS = 2_000;
/** The time in which a client reaches the driver, and the time for which dockerd stalls. */
const [CALL_MS, STALL_MS] = [1_500, 3_000];

/** Creates the network PROJECT_default as soon as `isDue`. Resolves to its error, if any. */
type Client = (host: LabHost, project: string, isDue: Promise<unknown>) => Promise<string | undefined>;

let cluster: ClusterLab;
before(async () => {
  cluster = await ClusterLab.start('five1', 'five2', 'five3', 'five4', 'five5');
  await cluster.prepare();
});
after(() => cluster[Symbol.asyncDispose]());

/** Compose runs from the start, but gets its file only later, as if it had pulled images until then. */
const compose: Client = async (host, project, isDue) => {
  const pipe = join(host.machine.folder, project);
  const services = { web: { image: IMAGE, command: ['true'] } };
  const networks = { default: { driver: DRIVER, ipam: { driver: DRIVER }, driver_opts: SPAN } };
  execFileSync('mkfifo', [pipe]);
  const [{ code, stderr }] = await Promise.all([
    host.attempt(['sh', '-c', `cat ${pipe} | ${COMPOSE} -p ${project} -f - up -d`], {
      env: { DOCKER_HOST: `unix://${host.dockerSocket}` },
    }),
    isDue.then(() => writeFile(pipe, JSON.stringify({ services, networks }))),
  ]);
  return code === 0 ? undefined : stderr.trim().split('\n').at(-1);
};

/** A client that the agent cannot see before it calls Docker. It accepts that the network exists already. */
const api: Client = async (host, project, isDue) => {
  await isDue;
  const spec = { Name: `${project}_default`, Driver: DRIVER, IPAM: { Driver: DRIVER }, Options: SPAN };
  const headers = { 'content-type': 'application/json' };
  const asked = request({ socketPath: host.dockerSocket, path: '/networks/create', method: 'POST', headers });
  asked.end(JSON.stringify({ ...spec, CheckDuplicate: true }));
  const [answer] = (await once(asked, 'response')) as [IncomingMessage];
  return [201, 409].includes(answer.resume().statusCode!) ? undefined : `status ${answer.statusCode}`;
};

/** Calls `begin`, and stalls dockerd from its first call of the driver until a while after `isCreated`. */
async function stall(host: LabHost, begin: () => void, isCreated: Promise<unknown>): Promise<void> {
  const dockerd = Number(readFileSync(join(host.machine.folder, 'docker.pid'), 'utf8'));
  process.kill(host.agentPid, 'SIGSTOP');
  begin();
  await sleep(CALL_MS);
  process.kill(dockerd, 'SIGSTOP');
  process.kill(host.agentPid, 'SIGCONT');
  await isCreated;
  await sleep(STALL_MS);
  process.kill(dockerd, 'SIGCONT');
}

async function race(name: string, client: Client): Promise<void> {
  const [first, ...others] = cluster.hosts as [LabHost, ...LabHost[]];
  const failures: string[] = [];
  const run = async (host: LabHost, project: string, isDue: Promise<unknown>): Promise<void> => {
    const error = await client(host, project, isDue);
    if (error !== undefined) failures.push(error);
    // Like a container that starts, this needs the network by its name.
    await host
      .callDocker(`/networks/${project}_default`)
      .catch((cause: Error) => failures.push(cause.message));
  };
  for (let round = 0; round < ROUNDS; round++) {
    const [project, start] = [`${name}${round}`, sleep(PAUSE_MS)];
    const created = run(first, project, sleep(PAUSE_MS + CALL_MS + 500));
    const stalled = others.flatMap((host) => {
      const { promise: isDue, resolve } = Promise.withResolvers<void>();
      return [run(host, project, isDue), start.then(() => stall(host, resolve, created))];
    });
    await Promise.all([created, ...stalled]);
  }
  assert.deepEqual(failures, []);
  for (const host of cluster.hosts)
    await eventually(async () =>
      assert.doesNotMatch((await host.attemptWeir('status')).stdout, /Warning|Failure/),
    );
}

test('a network that five hosts create at once is never ambiguous', () => race('api', api));

test('the first `docker compose up` succeeds on five hosts at once', () => race('compose', compose));
