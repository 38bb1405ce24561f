/** HAProxy as server and as plain proxy, and wrk as client. */
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type { Testbed } from '../testbed.ts';

const DEFAULTS = 'defaults\n mode http\n timeout client 1h\n timeout server 1h\n timeout connect 5s\n';

export function inNetworkOf(testbed: Testbed, container: string, ...command: string[]): string[] {
  return ['nsenter', '-t', testbed.pidOf(container), '-n', ...command];
}

/** Writes a configuration, and returns the command that serves it. `plain` has a thread for each core, as weir's proxy. */
export function haproxyCommand(testbed: Testbed, name: string, config: string): string[] {
  const file = join(testbed.host.machine.folder, `${name}.cfg`);
  const threads = name.startsWith('plain') ? availableParallelism() : 1;
  writeFileSync(file, `global\n nbthread ${threads}\n maxconn 1000\n${DEFAULTS}${config}\n`);
  return ['haproxy', '-db', '-f', file];
}

/** Returns the requests per second. `prefix` is the command that runs wrk. */
export async function rateOf(
  testbed: Testbed,
  prefix: string[],
  url: string,
  flags: string[] = [],
): Promise<number> {
  const output = await testbed.host.run([...prefix, 'wrk', '-t1', '-c16', '-d1s', ...flags, url]);
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(`requests have failed: ${output}`);
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(output)?.[1]);
}
