/** Entry point of `weir agent`: runs the daemon in the foreground until SIGTERM or SIGINT. */
import { setFlagsFromString } from 'node:v8';
import { createLog, describeError, type Log, readBuild, Supervisor, UserError } from '../base/core/index.ts';
import { tuneAllocator, requireHost } from '../base/kernel/index.ts';
import { type EarlyLoad, loadEarly } from '../bpf/index.ts';
import { parseMapSizes } from '../network/settings.ts';
import { loadConfig } from './config/config.ts';
import type { AgentConfig } from './config/settings.ts';

const USAGE = 2;

// On a host with much memory, V8 lets the heap grow to four times its live size before it collects garbage.
setFlagsFromString('--heap-growing-percent=25');
// After some flows have stayed in memory, V8 would create all further ones in the old generation, although most end at once.
setFlagsFromString('--no-allocation-site-pretenuring');
// These jobs are so small that waking four threads takes longer than the work.
setFlagsFromString('--no-parallel-scavenge --no-concurrent-array-buffer-sweeping --no-concurrent-sparkplug');
// Periodic checks soon reach the default of 400 calls, but optimizing them takes longer than it saves.
setFlagsFromString('--invocation-count-for-maglev=3000');

/**
 * Handles errors that no other code caught. After an unhandled rejection the agent continues, because only one
 * operation failed. After an uncaught exception the state in memory may be inconsistent, so the process exits and
 * restarts from its stored state. The datapath keeps running.
 */
function superviseProcess(log: Log, supervisor: Supervisor): void {
  process.on('unhandledRejection', (reason) => supervisor.noteRejection(reason));
  process.on('uncaughtException', (error) => {
    log.error('bug: uncaught exception, the agent exits', { error: error.stack ?? String(error) });
    process.exit(1);
  });
}

/** Lets the kernel verify the programs while Node loads the agent, because each takes a third of a second. */
async function loadDatapath(config: AgentConfig): Promise<EarlyLoad | undefined> {
  try {
    const { bpffs } = config;
    requireHost({ bpffs });
    return await loadEarly({ bpffs, maxEntries: parseMapSizes(config) });
  } catch {
    return undefined; // the agent reports the error
  }
}

async function run(argv: string[]): Promise<void> {
  const loaded = loadConfig(argv);
  if ('help' in loaded) {
    process.stdout.write(loaded.help);
    return;
  }
  const { config, settings } = loaded;
  const log = createLog({ level: config.logLevel, format: config.logFormat });
  const supervisor = new Supervisor(log);
  superviseProcess(log, supervisor);
  const options = { config, settings, log, supervisor, restart };
  tuneAllocator();
  const loading = loadDatapath(config);
  const { Agent } = await import('./agent.ts');
  let agent = Agent.start(options, loading);
  /** If the agent does not start again, the process ends, and the service manager starts it. */
  function restart(): void {
    log.info('starting again');
    agent = agent.then(async (running) => {
      await running.stop();
      return Agent.start(options);
    });
    agent.catch((error: unknown) => {
      log.error('cannot start again', { reason: describeError(error) });
      process.exit(1);
    });
  }
  await agent;
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    process.once(signal, () => {
      log.info('stopping, the datapath stays active', { signal });
      void agent
        .then((running) => running.stop())
        .then(
          () => process.exit(0),
          () => process.exit(1),
        );
    });
  }
  process.stdout.write(
    `weir agent ${readBuild().version} is ready: plugin ${config.pluginSocket}, API ${config.runDir}/weir.sock\n`,
  );
}

try {
  await run(process.argv.slice(3));
} catch (error) {
  const reason = `weir agent: ${describeError(error)}`;
  process.stderr.write(`${reason}\n`);
  const { refuseCalls } = await import('../driver/index.ts');
  await refuseCalls(reason);
  process.exit(error instanceof UserError ? USAGE : 1);
}
