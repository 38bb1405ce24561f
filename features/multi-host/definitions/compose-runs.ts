/**
 * Finds out whether Compose is starting the project of a network on this host. Docker tells a driver nothing before it
 * creates a network, so this looks at the processes. It misses a Compose on another machine.
 */
import { basename, dirname, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { readSmallFile } from '../../../base/core/index.ts';
import { runsOfProgram } from '../../../base/kernel/index.ts';
import type { DockerNetworkSpec } from '../../../network/endpoint/index.ts';

const USUAL_FILES = ['docker-compose.yaml', 'docker-compose.yml', 'compose.yml', 'compose.yaml'];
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
  const files = values.file?.map((file) => resolve(folder, String(file)));
  const directory = resolve(folder, String(values['project-directory'] ?? dirname(files?.[0] ?? '')));
  const read = (file: string): string => readSmallFile(resolve(directory, file));
  const name =
    values['project-name'] ||
    /^COMPOSE_PROJECT_NAME=["']?([\w-]+)/m.exec([...env, read('.env')].join('\n'))?.[1] ||
    /^name: *["']?([\w-]+)/m.exec((files ?? USUAL_FILES).map(read).toReversed().join('\n'))?.[1] ||
    basename(directory);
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
