/**
 * Removes weir's networks from Docker, for `weir cleanup`. If they stayed, dockerd would wait minutes for a driver that
 * no longer exists. The agent is stopped by then, but dockerd calls the driver to remove a network, so a minimal driver
 * answers meanwhile.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmdirSync, rmSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { basename, dirname, join } from 'node:path';
import { createLog, describeError, HostError, type Log, pluginDriver } from '../base/core/index.ts';
import { STORE_FILE } from '../base/feature/index.ts';
import { openEmbeddedStore } from '../base/kvstore/index.ts';
import { ADDRESS_SPACES, IPAM_CAPABILITIES } from '../ipam/index.ts';
import { isOfDocker, Networks } from '../network/endpoint/index.ts';
import { type Docker, Dockerode } from './client/dockerode.ts';
import { nameAmong } from './client/running-containers.ts';
import { createPluginApp } from './plugin/app.ts';
import { driverCapabilities } from './plugin/network-driver.ts';
import { listenForDocker } from './plugin/plugin-socket.ts';
import type { DockerConfig } from './settings.ts';

/** Time for each answer of dockerd, which systemd may start for the first request. */
export const ANSWER_MS = 120_000;
/** Errors of a connection to a dockerd that does not run. */
const NOT_RUNNING = new Set(['ENOENT', 'ECONNREFUSED']);
/** The calls that the minimal driver answers with an empty success. */
const RELEASES = [
  'NetworkDriver.RevokeExternalConnectivity',
  'NetworkDriver.Leave',
  'NetworkDriver.DeleteEndpoint',
  'NetworkDriver.DeleteNetwork',
  'NetworkDriver.EndpointOperInfo',
  'IpamDriver.ReleaseAddress',
  'IpamDriver.ReleasePool',
];

/**
 * Disconnects the containers and removes the networks. Yields a line for each change, and for networks that stay.
 * Throws HostError DOCKER_NETWORKS_LEFT.
 * @error DOCKER_NETWORKS_LEFT `weir cleanup` could not remove weir's networks from Docker. Repair or restart Docker,
 * and run `weir cleanup` again.
 */
export async function* removeDockerNetworks(config: DockerConfig): AsyncGenerator<string> {
  const log = createLog({ level: 'error', format: config.logFormat });
  const stopServing = await serveReleases(config, log);
  const docker = new Dockerode({ socketPath: config.dockerSocket, timeout: ANSWER_MS });
  try {
    for (const { Id, Name, Scope } of await weirNetworks(docker, config)) {
      // on a swarm manager, the call would remove the network from all nodes
      if (Scope !== 'local') yield `Docker network ${Name} stays: it belongs to the swarm`;
      else yield* removeNetwork(docker, Id, Name);
    }
  } catch (error) {
    if (!NOT_RUNNING.has((error as NodeJS.ErrnoException).code ?? ''))
      throw new HostError('DOCKER_NETWORKS_LEFT', `remove Docker's networks: ${describeError(error).trim()}`);
    const names = (await storedNetworks(config, log)).join(' ');
    if (names !== '')
      yield `Docker does not run, so it keeps weir's networks, which delay its start. Then run: docker network rm ${names}`;
  } finally {
    await stopServing();
  }
}

/** Returns Docker's networks that have weir as their network driver or as their IPAM driver. */
export async function weirNetworks(
  docker: Docker,
  { pluginSocket }: DockerConfig,
): ReturnType<Docker['listNetworks']> {
  const driver = basename(pluginSocket, '.sock');
  return (await docker.listNetworks()).filter(
    ({ Driver, IPAM, ConfigOnly }) => !ConfigOnly && [Driver, IPAM?.Driver].includes(driver),
  );
}

async function* removeNetwork(docker: Docker, id: string, name: string): AsyncGenerator<string> {
  // Docker knows the network of a container that has never started only by name
  for (const { Id, Names } of await docker.listContainers({ all: true, filters: { network: [id, name] } })) {
    await docker.getNetwork(name).disconnect({ Container: Id, Force: true });
    yield `container ${nameAmong(Names)} disconnected from ${name}`;
  }
  await docker.getNetwork(id).remove();
  yield `Docker network ${name} removed`;
}

/** Returns the names of Docker's networks in the agent's store; none if it is damaged. */
async function storedNetworks({ stateDir }: DockerConfig, log: Log): Promise<string[]> {
  const file = join(stateDir, STORE_FILE);
  const store = existsSync(file) ? await openEmbeddedStore({ file, log }).catch(() => undefined) : undefined;
  if (store === undefined) return [];
  const networks = new Networks({ records: store, now: () => 0 });
  try {
    await networks.load();
  } finally {
    await store.close();
  }
  return networks
    .list()
    .filter(isOfDocker)
    .map(({ id, name }) => name ?? id);
}

/** Returns a minimal driver that accepts every removal, and creates nothing. */
function releasingDriver({ scope }: DockerConfig, log: Log): RequestListener {
  const answers: Record<string, object> = {
    ...Object.fromEntries(RELEASES.map((name) => [name, {}])),
    // dockerd keeps these answers, also for an agent that starts later
    'NetworkDriver.GetCapabilities': driverCapabilities(scope),
    'IpamDriver.GetCapabilities': IPAM_CAPABILITIES,
    'IpamDriver.GetDefaultAddressSpaces': ADDRESS_SPACES,
  };
  const methods = Object.entries(answers).map(([name, answer]) => ({
    name,
    bodyless: true,
    run: () => answer,
  }));
  return createPluginApp({ networkDriver: pluginDriver(methods, { log }), ipamDriver: new Map(), log });
}

/**
 * Serves `releasingDriver` on the plugin socket, and resolves to a function that stops it. A socket that systemd keeps
 * open is moved aside meanwhile, because a call on it would start the agent.
 */
export async function serveReleases(config: DockerConfig, log: Log): Promise<() => Promise<void>> {
  const path = config.pluginSocket;
  const aside = `${path}.kept`;
  const isKept = existsSync(path) && readFileSync('/proc/net/unix', 'utf8').includes(` ${path}\n`);
  const created = [dirname(path), dirname(dirname(path))].filter((folder) => !existsSync(folder));
  if (isKept) renameSync(path, aside);
  else rmSync(path, { recursive: true, force: true });
  const listener = await listenForDocker(releasingDriver(config, log), path);
  return async () => {
    await listener.close();
    if (isKept) renameSync(aside, path);
    for (const folder of created) if (readdirSync(folder).length === 0) rmdirSync(folder);
  };
}
