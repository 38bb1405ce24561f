/**
 * Finds out whether Compose may be starting a project on this host. Docker tells a driver nothing before it creates a
 * network, so this looks at the processes. It does not ask for which project: only Compose can work out that name.
 */
import { runsOfProgram } from '../../../base/kernel/index.ts';
import type { DockerNetworkSpec } from '../../../network/endpoint/index.ts';

/** The age up to which a client counts as starting. One in the foreground stays for as long as its containers do. */
const STARTING_SECONDS = 300;
/** Compose's commands that create networks, and `docker system dial-stdio`, which is the host's end of a client over SSH. */
const COMMANDS = new Set(['up', 'create', 'run', 'dial-stdio']);

/** Whether Compose may be about to look up, create or use this network. */
export function isComposeStarting({ Labels }: DockerNetworkSpec): boolean {
  if (!('com.docker.compose.project' in Labels)) return false;
  // `docker compose` runs for a moment before its plugin does.
  const early = runsOfProgram('docker').filter(({ args }) =>
    ['compose', 'system'].some((word) => args.includes(word)),
  );
  return [...early, ...runsOfProgram('docker-compose')].some(
    ({ args, seconds }) => seconds < STARTING_SECONDS && args.some((word) => COMMANDS.has(word)),
  );
}
