/** The commands of all folders, in the order of the help. */
import type { Command } from 'commander';
import { addHostOption, type Context, emptyProgram, execute, type Io, usage } from '../base/command/index.ts';
// past the index: loading it would delay each command
import { readBuild } from '../base/core/installation.ts';
import { addKvstore } from '../cluster/cli.ts';
import { addBlock } from '../features/block/cli.ts';
import { addCni } from '../features/cni/cli.ts';
import { addFirewall } from '../features/firewall/cli.ts';
import { addFloating } from '../features/floating/cli.ts';
import { addKubernetes } from '../features/kubernetes/cli.ts';
import { addMesh } from '../features/mesh/cli.ts';
import { addFqdn } from '../features/names/cli.ts';
import { addAllow, addReport, addRun } from '../features/sandbox/cli.ts';
import { addCa, addSecret } from '../features/secrets/cli.ts';
import { addCluster, addHealth, addNode } from '../features/span/cli.ts';
import { addSuggest } from '../features/suggest/cli.ts';
import { addTrace } from '../features/trace/cli.ts';
import {
  addBpf,
  addEndpoint,
  addIdentity,
  addInventory,
  addPolicy,
  addPreset,
  addService,
} from '../network/cli.ts';
import { addMetrics, addMonitor, addObserve, addTop } from '../observe/cli.ts';
import { addBugtool } from './commands/bugtool.ts';
import { addCompletion } from './commands/completion.ts';
import { addStatus } from './commands/status.ts';
import { addUi } from './commands/ui.ts';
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
    readBuild().version,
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
  addTrace(program, context);
  addSuggest(program, context);
  addFirewall(program, context);
  addAllow(program, context);
  addReport(program, context);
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
  addNode(program, context);
  addFqdn(program, context);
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
