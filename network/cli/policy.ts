/**
 * `weir policy import`, `get`, `delete` and `wait`: the commands with which users manage the rules of
 * policy files. This file defines their options and prints the results. The agent parses, stores and enforces the rules
 * (../api/policy-routes.ts).
 */
import type { Command } from 'commander';
import {
  type Context,
  FAILED,
  type OutputOptions,
  show,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import {
  addPendingCommands,
  change,
  POLICY_MS,
  revisionLine,
  wholeNumber,
  withChangeOptions,
} from './policy-change.ts';
import { POLICY_SOURCES, readPolicyFiles } from './policy-files.ts';
import { addHistory, addRevert } from './policy-history.ts';
import { previewText } from './policy-preview.ts';
import { reportText } from './policy-report.ts';

/** How much longer than `--max-wait-time` the command waits, so that the agent's response to a timeout arrives. */
const GRACE_MS = 10_000;

interface ImportOptions extends OutputOptions {
  replaceAll?: boolean;
  dryRun?: boolean;
}

function addImport(group: Command, context: Context): void {
  withChangeOptions(withOutput(group.command('import')))
    .description('import the rules of all files as one policy revision, and show what they select')
    .argument('<source...>', POLICY_SOURCES)
    .option(
      '--replace-all',
      'replace the whole policy, except the rules of weir firewall set, weir protect and weir cut',
    )
    .option(
      '--dry-run',
      'change nothing, and show for which containers and connections the verdict would change',
    )
    .action(async (paths: string[], options: ImportOptions, command: Command) => {
      const files = await readPolicyFiles(paths, context.io);
      const body: api.ImportRequest = { files, replaceAll: options.replaceAll === true };
      if (options.dryRun === true) {
        const preview = await context.client(command).call('previewPolicy', { body, timeoutMs: POLICY_MS });
        return show(context.io, options, preview, previewText);
      }
      const answer = await change(context, command, 'importPolicy', { body });
      return show(context.io, options, answer, (now) => revisionLine(now) + reportText(now.rules));
    });
}

function addGet(group: Command, context: Context): void {
  withOutput(group.command('get'))
    .description('show all rules, or those with all the given rule labels')
    .argument('[labels...]', 'rule labels')
    .action(async (labels: string[], options: OutputOptions, command: Command) => {
      const policy = await context.client(command).call('getPolicy', { query: { labels } });
      const human = ({ rules }: api.Policy): string =>
        `${JSON.stringify(rules, null, 2)}\n${revisionLine(policy)}`;
      await show(context.io, options, policy, human);
    });
}

function addDelete(group: Command, context: Context): void {
  withChangeOptions(withOutput(group.command('delete')))
    .description('delete the rules with all the given rule labels')
    .argument('[labels...]', 'rule labels')
    .option('--all', 'delete every rule')
    .action(async (labels: string[], options: OutputOptions & { all?: boolean }, command: Command) => {
      if (labels.length > 0 === (options.all === true)) throw usage('give either rule labels or --all');
      const query = options.all === true ? { all: true } : { labels };
      const revision = await change(context, command, 'deletePolicy', { query });
      await show(context.io, options, revision, revisionLine);
    });
}

function timeoutText(wanted: number, { revision, missing, unreachable = [] }: api.Wait): string {
  const hints = unreachable.map(
    (name) =>
      `${name} is unreachable: start its agent and check its connection to etcd, or run \`weir cluster evict ${name}\`\n`,
  );
  return `Revision ${wanted} is not enforced on ${missing.join(', ')} yet; the current revision is ${revision}\n${hints.join('')}`;
}

function addWait(group: Command, context: Context): void {
  withOutput(group.command('wait'))
    .description(
      'wait until a policy revision is enforced on all endpoints of all hosts; exit with 1 after a timeout',
    )
    .argument('<revision>', 'policy revision, as printed by weir policy import', wholeNumber)
    .option('--max-wait-time <seconds>', 'timeout', wholeNumber, 360)
    .action(async (revision: number, options: OutputOptions & { maxWaitTime: number }, command: Command) => {
      const timeoutMs = options.maxWaitTime * 1000;
      const call = { query: { revision, timeoutMs }, timeoutMs: timeoutMs + GRACE_MS };
      const answer = await context.client(command).call('waitPolicy', call);
      await show(context.io, options, answer, (now) =>
        now.reached ? revisionLine(now) : timeoutText(revision, now),
      );
      if (!answer.reached) context.exitCode = FAILED;
    });
}

export function addPolicy(program: Command, context: Context): void {
  const group = program.command('policy').description('show and change the policy');
  addImport(group, context);
  addGet(group, context);
  addDelete(group, context);
  addPendingCommands(group, context);
  addHistory(group, context);
  addRevert(group, context);
  addWait(group, context);
}
