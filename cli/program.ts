/** The commands, and the exit codes for their errors. */
import { Command, CommanderError } from 'commander';
import { addBpf } from './commands/bpf.ts';
import { addCa } from './commands/ca.ts';
import { addCluster } from './commands/cluster.ts';
import { addCompletion } from './commands/completion.ts';
import { CommandError, FAILED, USAGE, usage } from './command-error.ts';
import { createContext, type Context } from './context.ts';
import { DEFAULT_HOST } from './client.ts';
import { addEndpoint } from './commands/endpoint.ts';
import { addHealth } from './commands/health.ts';
import { addIdentity } from './commands/identity.ts';
import { addInventory } from './commands/inventory.ts';
import { printable, type Io } from './io.ts';
import { addKvstore } from './commands/kvstore.ts';
import { addMonitor } from './commands/monitor.ts';
import { addBugtool } from './commands/bugtool.ts';
import { addMetrics } from './commands/metrics.ts';
import { addObserve } from './commands/observe.ts';
import { addTop } from './commands/top.ts';
import { addUi } from './commands/ui.ts';
import { addPolicy } from './commands/policy.ts';
import { addAllow } from './commands/allow.ts';
import { addRun } from './commands/run.ts';
import { addPreset } from './commands/preset.ts';
import { addSecret } from './commands/secret.ts';
import { addService } from './commands/service.ts';
import { addStatus } from './commands/status.ts';
import { clientVersion } from './client-version.ts';
import { addVersion } from './commands/version.ts';

/** Lists `agent` and `cleanup` in help and completion. bin/weir starts them without this program. */
function addAgentCommands(program: Command): void {
  const add = (name: string, description: string): void => {
    const command = program
      .command(name)
      .description(description)
      .allowUnknownOption()
      .allowExcessArguments();
    command.action(() => {
      throw usage(`"${name}" must be the first word`, `write weir ${name}`);
    });
  };
  add('agent', 'run the agent on this host (see weir agent --help)');
  add('cleanup', 'remove everything that weir created on this host; stop the agent first');
}

export function createProgram(context: Context): Command {
  const program = new Command('weir')
    .description('Identity-based networking and security for plain Docker')
    .exitOverride()
    .configureOutput({ writeOut: context.io.out, writeErr: context.io.err })
    .configureHelp({ showGlobalOptions: true })
    .showHelpAfterError('(add --help for the options)')
    .version(clientVersion(), '-V, --version', 'show the version of this command')
    .option('-H, --host <address>', `socket of the agent (default: $WEIR_SOCK, else ${DEFAULT_HOST})`);
  addRun(program, context);
  addStatus(program, context);
  addHealth(program, context);
  addEndpoint(program, context);
  addIdentity(program, context);
  addPolicy(program, context);
  addAllow(program, context);
  addPreset(program, context);
  addSecret(program, context);
  addCa(program, context);
  addKvstore(program, context);
  addService(program, context);
  addObserve(program, context);
  addTop(program, context);
  addUi(program, context);
  addMonitor(program, context);
  addMetrics(program, context);
  addInventory(program, context);
  addCluster(program, context);
  addBpf(program, context);
  addBugtool(program, context);
  addAgentCommands(program);
  addVersion(program, context);
  addCompletion(program, context);
  return program;
}

/** Returns the exit code of an error that commander has already printed. */
function exitCodeOf(error: CommanderError): number {
  return error.exitCode === 0 ? 0 : USAGE;
}

/** Runs a command line and returns its exit code: 0 success, 1 failure or unhealthy agent, 2 wrong command line. */
export async function run(argv: string[], io: Io): Promise<number> {
  const context = createContext(io);
  try {
    await createProgram(context).parseAsync(argv, { from: 'user' });
    return context.exitCode;
  } catch (error) {
    if (error instanceof CommanderError) return exitCodeOf(error);
    const message = error instanceof Error ? error.message : String(error);
    io.err(`weir: ${printable(message)}\n`);
    return error instanceof CommandError ? error.exitCode : FAILED;
  }
}
