/** weir version: the versions of this command, the agent and the programs that come with them. */
import type { Command } from 'commander';
import {
  type Context,
  facts,
  NotRunning,
  type OutputOptions,
  show,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
// past the index: loading it would delay each command
import { readBuild, readBundled } from '../../base/core/installation.ts';

interface Versions {
  client: { version: string; commit: string; node: string; bundled: Record<string, string> };
  /** Null if no agent is running. */
  daemon: api.Version | null;
}

function human({ client, daemon }: Versions): string {
  const agent =
    daemon === null
      ? 'not running'
      : `${daemon.version} (API ${daemon.api}, node ${daemon.node}, kernel ${daemon.kernel}, commit ${daemon.commit ?? 'unknown'})`;
  const bundled = Object.entries(client.bundled).map(([name, version]) => `${name} ${version}`);
  return facts([
    ['Client', `${client.version} (node ${client.node}, commit ${client.commit})`],
    ['Daemon', agent],
    ...(bundled.length === 0 ? [] : [['Bundled', bundled.join(', ')] as const]),
  ]);
}

async function daemonVersion(context: Context, command: Command): Promise<api.Version | null> {
  try {
    return await context.client(command).call('getVersion');
  } catch (error) {
    if (error instanceof NotRunning) return null;
    throw error;
  }
}

export function addVersion(program: Command, context: Context): void {
  withOutput(program.command('version'))
    .description('show the versions of this command, the agent and the bundled programs')
    .action(async (options: OutputOptions, command: Command) => {
      const daemon = await daemonVersion(context, command);
      const client = { ...readBuild(), node: process.versions.node, bundled: readBundled() };
      await show<Versions>(context.io, options, { client, daemon }, human);
    });
}
