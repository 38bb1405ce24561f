/**
 * Finds out whether Compose is starting the project of a network on this host. Docker tells a driver nothing before it
 * creates a network, so this looks at the processes. It misses a remote Compose, and a project that only a file names.
 */
import { basename, dirname, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { runsOfProgram } from '../../../base/kernel/index.ts';
import type { DockerNetworkSpec } from '../../../network/endpoint/index.ts';

const VARIABLE = 'COMPOSE_PROJECT_NAME=';
const OPTIONS = {
  'project-name': { type: 'string', short: 'p' },
  'project-directory': { type: 'string' },
  file: { type: 'string', short: 'f', multiple: true },
} as const;

/** Returns the project that a process of Compose starts; undefined if it runs another command. */
function startedProject({ args, env, folder }: ReturnType<typeof runsOfProgram>[number]): string | undefined {
  const command = args.findIndex((word) => ['up', 'create', 'run'].includes(word));
  if (command === -1) return undefined;
  const { values } = parseArgs({ args: args.slice(0, command), options: OPTIONS, strict: false });
  const directory = values['project-directory'] ?? dirname(String(values.file?.[0] ?? ''));
  const name =
    values['project-name'] ||
    env.find((each) => each.startsWith(VARIABLE))?.slice(VARIABLE.length) ||
    basename(resolve(folder, String(directory)));
  return String(name)
    .toLowerCase()
    .replaceAll(/^[^a-z\d]+|[^\w-]/g, '');
}

export function isComposeStarting({ Labels }: DockerNetworkSpec): boolean {
  const project = Labels['com.docker.compose.project'];
  if (project === undefined) return false;
  // `docker compose` runs for a moment before its plugin does.
  const early = runsOfProgram('docker').filter(({ args }) => args.includes('compose'));
  return [...early, ...runsOfProgram('docker-compose')].some((run) => startedProject(run) === project);
}
