/** weir status: the health of the agent and its components. */
import type { Command } from 'commander';
import {
  type Context,
  facts,
  FAILED,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
// past the index: loading it would delay each command
import { isTooOld, PREVIOUS_RELEASE } from '../../base/core/previous-release.ts';
import { rethrowWithWaiting } from '../../features/bridges/cli.ts';

interface Options extends OutputOptions {
  brief?: boolean;
  verbose?: boolean;
}

const WORD: Record<api.Health, string> = { ok: 'Ok', warning: 'Warning', failure: 'Failure' };

function detailed([name, { state, message, details = {} }]: [string, api.Component]): string[][] {
  const more = Object.entries(details).map(([key, value]) => ['', '', `${key}: ${value}`]);
  return [[`${name}:`, WORD[state], message], ...more];
}

function brief({ state, components }: api.Status): string {
  const bad = Object.entries(components).filter(([, component]) => component.state !== 'ok');
  return `${[state, ...bad.map(([name, { message }]) => `${name}: ${message}`)].join('; ')}\n`;
}

function human(status: api.Status, { verbose = false }: Options): string {
  const rows = Object.entries(status.components).flatMap(([name, component]) => {
    const lines = detailed([name, component]);
    return verbose ? lines : lines.slice(0, 1);
  });
  return `${table(undefined, rows)}\n${facts([['Overall', WORD[status.state]]])}`;
}

/** Adds a failure for an agent that an upgrade has left running, because it is too old to be replaced. */
function withVersion(status: api.Status, version: string): api.Status {
  if (!isTooOld(version)) return status;
  const message = `the agent still runs weir ${version}: reboot, or install ${PREVIOUS_RELEASE} and then this release again`;
  return { state: 'failure', components: { upgrade: { state: 'failure', message }, ...status.components } };
}

export function addStatus(program: Command, context: Context): void {
  withOutput(program.command('status'))
    .description('show the health of the agent; exit with 1 if a component has failed')
    .option('--brief', 'print one line')
    .option('-v, --verbose', 'show the details of all components')
    .action(async (options: Options, command: Command) => {
      const client = context.client(command);
      const reported = await client.call('getStatus').catch(rethrowWithWaiting);
      const daemon = await client.call('getVersion').catch(() => undefined);
      const status = withVersion(reported, daemon?.version ?? '');
      await show(context.io, options, status, (value) =>
        options.brief === true ? brief(value) : human(value, options),
      );
      if (status.state === 'failure') context.exitCode = FAILED;
    });
}
