/**
 * What the commands that change the policy have in common. `--force` makes a change although it cuts an open SSH
 * connection. `--rollback 60s` undoes the change after that time unless the user confirms it, which protects against
 * being locked out. This file also defines `weir policy confirm` and `weir policy rollback`, which keep or undo such a
 * change.
 */
import { type Command, InvalidArgumentError } from 'commander';
import {
  type ApiRequest,
  type Context,
  durationText,
  type OutputOptions,
  parseDuration,
  type Result,
  show,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api, OperationId } from '../../base/core/index.ts';

/**
 * The timeout for requests on the policy. A large policy takes minutes on a busy host, and a preview compares all pairs
 * of identities.
 */
export const POLICY_MS = 30 * 60_000;
export const FORCE_HELP = 'make the change although it cuts an open SSH connection';
/** The time after which the command prints that it still waits for the agent. */
const NOTICE_MS = 20_000;
const OUTCOME = 'the change may still take effect: `weir policy get` shows the rules and their revision';
/**
 * @limit policy | seconds that `--rollback` may wait for `weir policy confirm` (24 hours) | With a longer time, the
 * command fails and changes nothing.
 */
const MAX_ROLLBACK_SECONDS = 86_400;

export const revisionLine = ({ revision }: { revision: number }): string => `Revision: ${revision}\n`;

export function wholeNumber(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('It must be a whole number.');
  return Number(text);
}

function rollbackSeconds(text: string): number {
  const seconds = /^\d+$/.test(text) ? Number(text) : parseDuration(text);
  if (seconds === undefined) throw usage(`--rollback: "${text}" is not a length of time`, 'write 60s or 5m');
  if (seconds < 1 || seconds > MAX_ROLLBACK_SECONDS)
    throw usage(`--rollback: "${text}" is not between 1s and 24h`);
  return Math.round(seconds);
}

export function withChangeOptions(command: Command): Command {
  return withRollback(command.option('--force', FORCE_HELP));
}

export function withRollback(command: Command): Command {
  return command.option(
    '--rollback <time>',
    'undo the change after this time, such as 60s, unless weir policy confirm follows',
    rollbackSeconds,
  );
}

/**
 * Changes the policy, with the command's --force and --rollback. If that takes long, prints that an interruption does
 * not undo it.
 */
export async function change<Id extends OperationId>(
  context: Context,
  command: Command,
  operation: Id,
  call: ApiRequest<Id> = {},
): Promise<Result<Id>> {
  const { force, rollback } = command.opts<{ force?: true; rollback?: number }>();
  const query = { ...call.query, force, rollbackSeconds: rollback } as NonNullable<typeof call.query>;
  const notice = setTimeout(
    () => context.io.err(`Waiting for the agent. If you interrupt, ${OUTCOME}\n`),
    NOTICE_MS,
  );
  try {
    const answer = await context
      .client(command)
      .call(operation, { ...call, query, timeoutMs: POLICY_MS, outcomeHint: OUTCOME });
    const { revision, behind } = (answer ?? {}) as Partial<api.Revision>;
    if (behind !== undefined)
      context.io.err(
        `Warning: earlier rules may still apply on ${behind.join(', ')}: run \`weir policy wait ${revision}\` here, or \`weir status\` there\n`,
      );
    if (rollback !== undefined)
      context.io.err(
        `The change is rolled back in ${durationText(rollback)} unless you run \`weir policy confirm\`.\n`,
      );
    return answer;
  } finally {
    clearTimeout(notice);
  }
}

export function addPendingCommands(group: Command, context: Context): void {
  const add = (name: string, description: string, outcome: string): void => {
    withOutput(group.command(name))
      .description(description)
      .action(async (options: OutputOptions, command: Command) => {
        const answer = await change(
          context,
          command,
          name === 'confirm' ? 'confirmPolicy' : 'rollBackPolicy',
        );
        await show(context.io, options, answer, (now) => `${outcome}. ${revisionLine(now)}`);
      });
  };
  add('confirm', 'keep the change that was made with --rollback', 'Confirmed');
  add('rollback', 'undo the change that was made with --rollback now', 'Rolled back');
}
