/** The commands. */
import type { Command } from 'commander';
import { addBlock } from './commands/block.ts';
import { addBpf } from './commands/bpf.ts';
import { addCa } from './commands/ca.ts';
import { addCluster } from './commands/cluster.ts';
import { addCni } from './commands/cni.ts';
import { addCompletion } from './commands/completion.ts';
import { usage } from './command-error.ts';
import type { Context } from './context.ts';
import { addHostOption, emptyProgram, execute } from './execute.ts';
import { addEndpoint } from './commands/endpoint.ts';
import { addFirewall } from './commands/firewall.ts';
import { addFloating } from './commands/floating.ts';
import { addHealth } from './commands/health.ts';
import { addIdentity } from './commands/identity.ts';
import { addInventory } from './commands/inventory.ts';
import type { Io } from './io.ts';
import { addKubernetes } from './commands/kubernetes.ts';
import { addKvstore } from './commands/kvstore.ts';
import { addMesh } from './commands/mesh.ts';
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

/** Lists the commands that bin/weir starts without this program in help and completion. */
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
  add(
    'firewall-table',
    'load the saved host firewall and block lists without the agent, or remove the firewall',
  );
}

export function createProgram(context: Context): Command {
  const program = emptyProgram(context).version(
    clientVersion(),
    '-V, --version',
    'show the version of this command',
  );
  addHostOption(program);
  addRun(program, context);
  addStatus(program, context);
  addHealth(program, context);
  addEndpoint(program, context);
  addIdentity(program, context);
  addPolicy(program, context);
  addFirewall(program, context);
  addAllow(program, context);
  addBlock(program, context);
  addPreset(program, context);
  addSecret(program, context);
  addCa(program, context);
  addKvstore(program, context);
  addService(program, context);
  addFloating(program, context);
  addObserve(program, context);
  addTop(program, context);
  addUi(program, context);
  addMonitor(program, context);
  addMetrics(program, context);
  addInventory(program, context);
  addCni(program, context);
  addKubernetes(program, context);
  addCluster(program, context);
  addMesh(program, context);
  addBpf(program, context);
  addBugtool(program, context);
  addAgentCommands(program);
  addVersion(program, context);
  addCompletion(program, context);
  return program;
}

/** Runs a command line and returns its exit code. */
export function run(argv: string[], io: Io): Promise<number> {
  return execute(createProgram, argv, io);
}
