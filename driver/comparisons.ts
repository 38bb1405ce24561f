/**
 * Lets `weir status` report what a user has configured on a running Docker container, but is not in force: policy rules
 * in its labels, ports of `-p`, interface names, and its restart policy.
 * Each function returns a `Comparison`, a check that lists such
 * differences and may have a repair. The configuration comes from Docker's files, which cost far less to read than its
 * API.
 */
import type { Comparison } from '../base/core/index.ts';
import { byContainer, missingPorts, unenforcedRules } from '../network/endpoint/index.ts';
import type { Endpoints, EnforcementSources, Networks } from '../network/endpoint/index.ts';
import type { DockerClient } from './client/docker-client.ts';
import { withinMs } from './client/time-limit.ts';
import type { ContainerFile } from './files/container-file.ts';
import type { DockerFiles } from './files/index.ts';

/** The timeout for a container's details. Docker does not answer while it starts, stops, connects or disconnects it. */
const LOCKED_MS = 1_000;

export interface DockerSources extends EnforcementSources {
  /** The files are trusted only while `isWatching`: after a power cut, they list old processes until dockerd has started. */
  docker: Pick<DockerClient, 'isWatching' | 'details'>;
  files: Pick<DockerFiles, 'running' | 'portsOf'>;
  endpoints: EnforcementSources['endpoints'] & Pick<Endpoints, 'list'>;
  networks: Pick<Networks, 'find'>;
}

/** Caches `onlyOnWeir` until the next microtask. Both comparisons begin together, and each read checks all files. */
const justRead = new Map<DockerSources, ContainerFile[]>();

/**
 * Returns the running containers that are only on weir's networks. A container that is also on another driver's network
 * is left out: Docker may publish its ports itself, and the `policy` line of `weir status` already warns about its
 * rules.
 */
function onlyOnWeir(sources: DockerSources): ContainerFile[] {
  const { docker, files, networks } = sources;
  const isOnWeir = (file: ContainerFile): boolean =>
    [...file.networks.values()].every(({ id }) => networks.find(id) !== undefined);
  const found = justRead.get(sources) ?? (docker.isWatching ? files.running().filter(isOnWeir) : []);
  justRead.set(sources, found);
  queueMicrotask(() => justRead.delete(sources));
  return found;
}

/**
 * Reports rules in labels that are not enforced. `syncGuests` is the repair, and resolves when the rules of all guests
 * are in force.
 */
export function compareDockerRules(sources: DockerSources, syncGuests: () => Promise<void>): Comparison {
  return {
    name: "the rules of Docker's containers",
    differences: () => unenforcedRules('Docker', onlyOnWeir(sources), sources),
    repair: syncGuests,
  };
}

/** Reports interface names that cannot be applied. Docker lets a plugin choose only a prefix, and appends a number. */
export function compareInterfaceNames({ files, networks }: DockerSources): Comparison {
  const lines = ({ name, networks: own }: ContainerFile): string[] =>
    [...own.values()]
      .filter(({ id, interfaceName }) => interfaceName !== '' && networks.find(id) !== undefined)
      .filter(({ interfaceName }) => interfaceName !== 'eth0' || own.size > 1)
      .map(
        ({ interfaceName }) =>
          `container ${name} has no interface ${interfaceName}, because Docker names those of weir eth0, eth1 and so on: remove its interface_name`,
      );
  return { name: "the interfaces of Docker's containers", differences: () => files.running().flatMap(lines) };
}

/** Matches Docker's errors about the network of a container that starts. */
const NETWORK_ERROR = /network|endpoint|plugin|ipam|address/i;

/**
 * Reports containers on weir's networks that stay down despite their restart policy. dockerd does not try again after a
 * start has failed, for example because the agent was not running.
 */
export function compareRestarts({
  files,
  networks,
}: {
  files: Pick<DockerFiles, 'failedRestarts'>;
  networks: Pick<Networks, 'find'>;
}): Comparison {
  const differences = (): string[] =>
    files
      .failedRestarts()
      .filter((file) => [...file.networks.values()].some(({ id }) => networks.find(id) !== undefined))
      .filter(({ restartError }) => NETWORK_ERROR.test(restartError))
      .map(
        ({ name, restartError }) =>
          `container ${name} is down, because Docker could not restart it (${restartError}): run docker start ${name}, or remove it`,
      );
  return { name: "the restarts of Docker's containers", differences };
}

/** Reports ports of `-p` and `-P` that weir has not published. That breaks traffic, so it is a failure (`isVital`). */
export function compareDockerPorts(sources: DockerSources): Comparison {
  const { docker, files, endpoints, networks } = sources;
  const findMissingPorts = (): { id: string; line: string }[] => {
    const own = byContainer(endpoints.list());
    return onlyOnWeir(sources).flatMap((file) =>
      missingPorts(files.portsOf(file), own.get(file.id) ?? [], networks).map((line) => ({
        id: file.id,
        line,
      })),
    );
  };
  // Resolves to the ID if Docker answers for the container. Resolves to '' if dockerd has locked the container to start
  // or stop it, because its ports may be changing.
  const idIfUnlocked = (id: string, stop: AbortSignal): Promise<string> =>
    withinMs(LOCKED_MS, (signal) => docker.details(id, signal), stop).then(
      () => id,
      () => '',
    );
  const differences = async (signal: AbortSignal): Promise<string[]> => {
    const ids = await Promise.all(findMissingPorts().map(({ id }) => idIfUnlocked(id, signal)));
    // Compare again, because a start or stop may have finished during the wait.
    return ids.length === 0
      ? []
      : findMissingPorts().flatMap(({ id, line }) => (ids.includes(id) ? line : []));
  };
  return { name: "the ports of Docker's containers", differences, isVital: true };
}
