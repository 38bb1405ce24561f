/** `weir policy history` lists the revisions of the policy, and `weir policy revert` restores one. */
import type { Command } from 'commander';
import {
  type Context,
  facts,
  type OutputOptions,
  printable,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { change, POLICY_MS, revisionLine, wholeNumber, withChangeOptions } from './policy-change.ts';

const SIGNS = { added: '+', replaced: '~', removed: '-' } as const;

const timeText = (time: string): string => time.replace(/\.\d+Z$/, 'Z');

function originText({ origin }: api.PolicyHistoryEntry): string {
  if (origin === undefined) return 'unknown';
  const { event, restored, user, host } = origin;
  return `${event}${restored === undefined ? '' : ` to ${restored}`}${user === undefined ? '' : ` by ${user}`} on ${host}`;
}

function summaryLines({ summary, rules }: api.PolicyHistoryEntry): string[] {
  if (summary === undefined) return [`(${rules} ${rules === 1 ? 'rule' : 'rules'} in all)`];
  const lines = summary.first.map((each) => `${SIGNS[each.change]} ${each.name}`);
  if (summary.more > 0) lines.push(`… and ${summary.more} more`);
  return lines.length === 0 ? ['none'] : lines;
}

function historyText({ revision, revisions }: api.PolicyHistory): string {
  const rows = revisions.map((entry) => [
    `${entry.revision}${entry.revision === revision ? ' *' : ''}`,
    timeText(entry.time),
    originText(entry),
    summaryLines(entry),
  ]);
  return table(['REVISION', 'TIME', 'ORIGIN', 'DIFFERENCE'], rows);
}

function changesText(changes: readonly api.RuleChange[]): string {
  const lines = changes.flatMap((each) => [
    `${SIGNS[each.change]} ${each.name}`,
    ...each.removed.map((line) => `    - ${line}`),
    ...each.added.map((line) => `    + ${line}`),
  ]);
  return `${lines.map(printable).join('\n') || 'No rule differs.'}\n`;
}

function revisionText({ entry, previous, changes }: api.PolicyRevision): string {
  const head = facts([
    ['Revision', entry.revision],
    ['Time', timeText(entry.time)],
    ['Origin', originText(entry)],
    ['Compared with', previous === undefined ? 'an empty policy' : `revision ${previous}`],
  ]);
  return `${head}\n${changesText(changes)}`;
}

export function addHistory(group: Command, context: Context): void {
  withOutput(group.command('history'))
    .description('list the last 100 policy revisions with time, origin and difference')
    .argument('[revision]', 'show the whole difference of this revision', wholeNumber)
    .action(async (revision: number | undefined, options: OutputOptions, command: Command) => {
      const [{ io }, client] = [context, context.client(command)];
      if (revision !== undefined)
        return show(
          io,
          options,
          await client.call('getPolicyRevision', { id: String(revision) }),
          revisionText,
        );
      const history = await client.call('getPolicyHistory');
      if (!history.isComplete)
        io.err('Warning: etcd does not answer, so revisions and origins of other hosts may be missing\n');
      return show(io, options, history, historyText);
    });
}

export function addRevert(group: Command, context: Context): void {
  withChangeOptions(withOutput(group.command('revert')))
    .description('restore the rules of an earlier policy revision, as a new revision')
    .argument('<revision>', 'the revision to go back to, from weir policy history', wholeNumber)
    .option('--dry-run', 'change nothing, and show the difference')
    .action(async (revision: number, options: OutputOptions & { dryRun?: true }, command: Command) => {
      const query = { revision, dryRun: options.dryRun };
      const answer = options.dryRun
        ? await context.client(command).call('revertPolicy', { query, timeoutMs: POLICY_MS })
        : await change(context, command, 'revertPolicy', { query });
      const head = options.dryRun
        ? `Dry run: policy revision ${answer.revision} is unchanged\n`
        : revisionLine(answer);
      await show(context.io, options, answer, ({ changes }) => head + changesText(changes));
    });
}
