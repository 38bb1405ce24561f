/** `weir bridges` shows and changes whether rules hold on Docker's own bridges of this host. */
import type { Command } from 'commander';
import {
  type Client,
  CommandError,
  type Context,
  NotRunning,
  type OutputOptions,
  printable,
  show,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { cutOffText, turn } from './turn.ts';
import { rethrowWithWaiting } from './waiting.ts';

const CHOICES = {
  on: 'apply the rules to containers on bridges; it first shows what changes, and asks',
  off: 'leave containers on bridges as Docker made them; it first shows what ends, and asks',
};

interface Released {
  hadGate: boolean;
  released: string[];
}

function stateText(state: api.Bridges): string {
  const { on, containers } = state;
  if (!on) return "Rules do not hold on Docker's bridges. To change that: weir bridges on\n";
  return `Rules hold on Docker's bridges, for ${containers} container${containers === 1 ? '' : 's'}.\n${cutOffText(state)}`;
}

async function release(client: Client, bpffs: string): Promise<Released> {
  const failure: unknown = await client.call('getVersion').then(
    () =>
      new CommandError('the agent runs, so no container waits for it', {
        hint: '`weir bridges` shows what is cut off, and `weir bridges off` ends that',
      }),
    (error: unknown) => error,
  );
  if (!(failure instanceof NotRunning)) throw failure;
  if (process.getuid?.() !== 0) throw new CommandError('only root can release containers');
  const { liftGate, listWaiting } = await import('../without-agent.ts');
  const waiting = listWaiting();
  liftGate(bpffs);
  return { hadGate: waiting !== undefined, released: waiting ?? [] };
}

function releaseText({ hadGate, released }: Released): string {
  if (!hadGate) return 'No container waits for the agent.\n';
  const names = released.length > 0 ? `Released ${printable(released.join(', '))}. ` : '';
  return `${names}Until the agent starts, new containers on bridges have no rules.
The others keep their rules while they run. One that restarts or is replaced loses them until the agent is back.
Repeat this command after that: its former address stays reserved, so the container that gets it cannot connect.
`;
}

export function addBridges(program: Command, context: Context): void {
  const { io } = context;
  const group = program
    .command('bridges')
    .description("apply the rules to containers on Docker's own bridges");
  withOutput(group.command('status', { isDefault: true }))
    .description('show whether rules hold there, and which containers wait or are cut off; the default')
    .action(async (options: OutputOptions, command: Command) =>
      show(
        io,
        options,
        await context.client(command).call('getBridges').catch(rethrowWithWaiting),
        stateText,
      ),
    );
  for (const [choice, description] of Object.entries(CHOICES))
    withOutput(group.command(choice))
      .description(description)
      .option('-y, --yes', 'do not ask')
      .action(async (options: OutputOptions & { yes?: true }, command: Command) => {
        const turning = turn(io, context.client(command), choice === 'on', options.yes === true);
        await show(io, options, await turning.catch(rethrowWithWaiting), stateText);
      });
  withOutput(group.command('release'))
    .description('while the agent is stopped: let new containers pass without rules, until it starts')
    .option('--bpffs <path>', "the agent's setting bpffs", '/sys/fs/bpf')
    .action(async (options: OutputOptions & { bpffs: string }, command: Command) =>
      show(io, options, await release(context.client(command), options.bpffs), releaseText),
    );
}
