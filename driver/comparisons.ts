/** Compares Docker's running containers with the endpoints. It reads Docker's files, which costs far less than its API. */
import type { Comparison } from '../base/core/index.ts';
import { byContainer, missingPorts, unenforcedRules } from '../network/endpoint/index.ts';
import type { Endpoints, EnforcementSources, Networks } from '../network/endpoint/index.ts';
import type { DockerClient } from './client/docker-client.ts';
import { withinMs } from './client/time-limit.ts';
import type { ContainerFile } from './files/container-file.ts';
import type { DockerFiles } from './files/index.ts';

/** Docker does not answer for a container while it starts, stops, connects or disconnects it. */
const LOCKED_MS = 1_000;

export interface DockerSources extends EnforcementSources {
  /** After a power cut, the files list processes of the last boot until dockerd has started. */
  docker: Pick<DockerClient, 'isWatching' | 'details'>;
  files: Pick<DockerFiles, 'running' | 'portsOf'>;
  endpoints: EnforcementSources['endpoints'] & Pick<Endpoints, 'list'>;
  networks: Pick<Networks, 'find'>;
}

/** The result of `onlyOnWeir` until the next microtask: both comparisons begin together, and each read looks at all files. */
const justRead = new Map<DockerSources, ContainerFile[]>();

/** Leaves out containers on networks of other drivers: Docker may publish there, and the line `policy` names them. */
function onlyOnWeir(sources: DockerSources): ContainerFile[] {
  const { docker, files, networks } = sources;
  const isOnWeir = (file: ContainerFile): boolean =>
    [...file.networks.values()].every(({ id }) => networks.find(id) !== undefined);
  const found = justRead.get(sources) ?? (docker.isWatching ? files.running().filter(isOnWeir) : []);
  justRead.set(sources, found);
  queueMicrotask(() => justRead.delete(sources));
  return found;
}

/** `syncGuests` resolves when the rules of all guests are in force. */
export function compareDockerRules(sources: DockerSources, syncGuests: () => Promise<void>): Comparison {
  return {
    name: "the rules of Docker's containers",
    differences: () => unenforcedRules('Docker', onlyOnWeir(sources), sources),
    repair: syncGuests,
  };
}

export function compareDockerPorts(sources: DockerSources): Comparison {
  const { docker, files, endpoints, networks } = sources;
  const find = (): { id: string; line: string }[] => {
    const own = byContainer(endpoints.list());
    return onlyOnWeir(sources).flatMap((file) =>
      missingPorts(files.portsOf(file), own.get(file.id) ?? [], networks).map((line) => ({
        id: file.id,
        line,
      })),
    );
  };
  const atRest = (id: string, stop: AbortSignal): Promise<string> =>
    withinMs(LOCKED_MS, (signal) => docker.details(id, signal), stop).then(
      () => id,
      () => '',
    );
  const differences = async (signal: AbortSignal): Promise<string[]> => {
    const ids = await Promise.all(find().map(({ id }) => atRest(id, signal)));
    return ids.length === 0 ? [] : find().flatMap(({ id, line }) => (ids.includes(id) ? line : []));
  };
  return { name: "the ports of Docker's containers", differences };
}
