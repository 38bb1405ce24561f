/**
 * Finds the Compose projects that have containers on weir's networks, and so cannot run without weir. `weir cleanup`
 * and the packages ask before they remove anything.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Log, readHostFile } from '../base/core/index.ts';
import { Dockerode } from './client/dockerode.ts';
import { ContainerList } from './files/container-list.ts';
import { dockerFolder } from './files/find-folders.ts';
import { ANSWER_MS, serveReleases, weirNetworks } from './remove-networks.ts';
import type { DockerConfig } from './settings.ts';

type Labels = Record<string, string>;

/** A container needs Compose's hash to count, because it can inherit the project's name from its image. */
function projectsOf(containers: readonly Labels[]): string[] {
  const ofCompose = containers.filter((labels) => 'com.docker.compose.config-hash' in labels);
  return [...new Set(ofCompose.flatMap((labels) => labels['com.docker.compose.project'] ?? []))].toSorted();
}

async function projectsInApi(config: DockerConfig): Promise<string[]> {
  const docker = new Dockerode({ socketPath: config.dockerSocket, timeout: ANSWER_MS });
  const network = (await weirNetworks(docker, config)).flatMap(({ Id, Name }) => [Id, Name]);
  if (network.length === 0) return [];
  return projectsOf(
    (await docker.listContainers({ all: true, filters: { network } })).map(({ Labels }) => Labels),
  );
}

/** Returns the projects in a data folder of Docker that have containers on the networks with these IDs. */
export function projectsInFolder(folder: string, networkIds: readonly string[]): string[] {
  const all = existsSync(join(folder, 'containers')) ? new ContainerList().read(folder) : [];
  const onWeir = all.filter(({ networks }) =>
    [...networks.values()].some(({ id }) => networkIds.includes(id)),
  );
  return projectsOf(onWeir.map(({ labels }) => labels));
}

/** Returns the names of the projects. If dockerd does not answer, its files are searched for the networks with `networkIds`. */
export async function dependentProjects(
  config: DockerConfig,
  { hasAgent, networkIds, log }: { hasAgent: boolean; networkIds: readonly string[]; log: Log },
): Promise<string[]> {
  // A dockerd that is starting answers only after its driver has.
  const stopServing = hasAgent ? undefined : await serveReleases(config, log);
  try {
    return await projectsInApi(config);
  } catch {
    const configured = /"data-root"\s*:\s*"(.+?)"/.exec(readHostFile('/etc/docker/daemon.json'))?.[1];
    return projectsInFolder(dockerFolder()?.path ?? configured ?? '/var/lib/docker', networkIds);
  } finally {
    await stopServing?.();
  }
}
