/**
 * Builds the arguments of `docker run` for `weir run`, which starts a sandbox. They consist of the user's own arguments
 * and the agent's "plan": the network, labels, mounts and variables that impose the restrictions. `weir run --print`
 * shows the same arguments.
 */
import type { api } from '../../../base/core/index.ts';
import type { DockerArguments } from './docker-arguments.ts';

export interface SandboxContainer extends api.SandboxPlan {
  docker: DockerArguments;
}

/** Returns the arguments of `docker run` in groups of an option and its value. `network` is a name or an ID. */
export function containerArguments(container: SandboxContainer, network: string): string[][] {
  const { labels, mounts, variables, hosts = [], docker } = container;
  const pairs = (option: string, values: Record<string, string>): string[][] =>
    Object.entries(values).map(([name, value]) => [option, `${name}=${value}`]);
  return [
    ...(docker.words.length > 0 ? [docker.words] : []),
    ['--network', network],
    ...pairs('--label', labels),
    ...mounts.map((mount) => ['--volume', mount]),
    ...hosts.map((host) => ['--add-host', host]),
    ...pairs('--env', variables),
    [docker.image, ...docker.command],
  ];
}
