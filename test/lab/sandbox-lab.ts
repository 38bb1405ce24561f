/** Runs `weir run` on a lab host. */
import { existsSync, readdirSync } from 'node:fs';
import { type LabHost, WEIR } from './host.ts';
import type { Result } from './run.ts';

/** Flags of `docker run` that give a container the programs of this machine. */
export const MACHINE_PROGRAMS = [
  ...['/usr', '/lib', '/lib64'].filter((folder) => existsSync(folder)),
  ...readdirSync('/etc').flatMap((name) => (/^(java-|alternatives$)/.test(name) ? `/etc/${name}` : [])),
].flatMap((folder) => ['-v', `${folder}:${folder}:ro`]);

export function sandboxCommand(options: string[], docker: string[]): string[] {
  return [WEIR, 'run', ...options, '--', ...docker];
}

export function runSandbox(host: LabHost, options: string[], docker: string[], input = ''): Promise<Result> {
  return host.attempt(sandboxCommand(options, docker), { input });
}
