/**
 * The process of `weir agent`: loads the configuration, starts the agent, and runs in the foreground until SIGTERM or
 * SIGINT. scripts/build.d/bundle makes one script of this file and its imports, whose compiled code is kept for the next start
 * (code-cache.ts).
 */
import { get } from 'node:http';
import {
  createLog,
  describeError,
  helpMark,
  HostError,
  type Log,
  PREVIOUS_RELEASE,
  readBuild,
  Supervisor,
  UserError,
} from '../base/core/index.ts';
import { noteRefusal } from '../base/feature/index.ts';
import { tuneAllocator, requireHost } from '../base/kernel/index.ts';
import { type EarlyLoad, hasOldDatapath, loadEarly } from '../bpf/index.ts';
import { ONCE, takeTurn } from '../features/deadlines/index.ts';
import { parseMapSizes } from '../network/settings.ts';
import { type CachedScript, openCodeCache } from './code-cache.ts';
import { loadConfig } from './config/config.ts';
import type { AgentConfig } from './config/settings.ts';
import { startWatchdog } from './watchdog.ts';

/** The exit code for a wrong command line or configuration. */
const USAGE = 2;
/** The exit code for DATAPATH_TOO_OLD. Another try cannot help, so weir.service does not restart the agent after it. */
const TOO_OLD = 3;
/** The option with which the agent exits after `requireRecentDatapath`. An upgrade uses it before it stops the old agent. */
const CHECK_UPGRADE = '--check-upgrade';

/**
 * Call it before anything is changed, so that the previous release can still take the host over.
 * @error DATAPATH_TOO_OLD The kernel runs the datapath of a release before the previous one, which this agent cannot
 * take over. Nothing was changed, and containers keep their network and rules. Reboot, or
 * [go through the previous release](../upgrading.md).
 */
function requireRecentDatapath({ bpffs, runDir }: AgentConfig): void {
  if (!hasOldDatapath(bpffs)) return;
  const error = new HostError('DATAPATH_TOO_OLD', `this host runs a weir older than ${PREVIOUS_RELEASE}`, {
    hint: `reboot, or install ${PREVIOUS_RELEASE} and then this release again; containers keep running meanwhile`,
  });
  noteRefusal(runDir, error);
  throw error;
}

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

/**
 * Starts to load the BPF programs, so that the kernel verifies them while Node.js loads the rest of the agent. Each of the
 * two takes a third of a second.
 */
async function loadDatapath(config: AgentConfig): Promise<EarlyLoad | undefined> {
  try {
    const { bpffs } = config;
    requireHost({ bpffs });
    return await loadEarly({ bpffs, maxEntries: parseMapSizes(config) });
  } catch {
    return undefined; // the agent reports the error
  }
}

/**
 * Saves the compiled code for the next start. That blocks the process for a tenth of a second or two, so it is a part of the
 * start. Only code that has run is saved, so the agent first answers a request of its own, while its tasks begin.
 */
async function saveCode(script: CachedScript, runDir: string): Promise<void> {
  const request = { socketPath: `${runDir}/weir.sock`, path: '/v1/version', agent: false };
  if (!script.isCached)
    await new Promise((resolve) =>
      get(request, (response) => resolve(response.resume())).on('error', resolve),
    );
  script.save(runDir);
}

async function run(argv: string[], script: CachedScript): Promise<AgentConfig | undefined> {
  const loaded = loadConfig(argv.filter((word) => word !== ONCE && word !== CHECK_UPGRADE));
  if ('help' in loaded) {
    process.stdout.write(loaded.help);
    return undefined;
  }
  requireRecentDatapath(loaded.config);
  if (argv.includes(CHECK_UPGRADE)) return undefined;
  const { settings } = loaded;
  const isOnce = argv.includes(ONCE);
  // Docker's socket is left alone, because systemd may keep it open for the next agent.
  const config = isOnce
    ? { ...loaded.config, pluginSocket: `${loaded.config.runDir}/once.sock` }
    : loaded.config;
  const log = createLog({ level: config.logLevel, format: config.logFormat });
  const supervisor = new Supervisor(log);
  superviseProcess(log, supervisor);
  const watchdog = startWatchdog(supervisor, log);
  const options = { config, settings, log, supervisor, restart };
  const onWait = (message: string): void => log.info(message);
  // The timer's run does not wait, because the other process takes over or removes the state. The timer repeats it.
  const turn = await takeTurn(config.stateDir, onWait, isOnce ? 0 : undefined);
  tuneAllocator();
  const loading = loadDatapath(config);
  openCodeCache(config.runDir);
  const { Agent } = await import('./agent.ts');
  let agent = Agent.start(options, loading);
  /** Restarts the agent in this process. If that fails, the process exits, and the service manager starts a new one. */
  function restart(): void {
    log.info('starting again');
    agent = agent.then(async (running) => {
      using _ = isOnce ? undefined : await takeTurn(config.stateDir, onWait);
      await running.stop();
      return await Agent.start(options);
    });
    agent.catch((error: unknown) => {
      log.error('cannot start again', { reason: describeError(error) });
      process.exit(1);
    });
  }
  await agent;
  if (isOnce) await (await agent).stop().then(() => process.exit(0));
  turn?.[Symbol.dispose]();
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
  await saveCode(script, config.runDir);
  watchdog?.tighten();
  process.stdout.write(
    `weir agent ${readBuild().version} is ready: plugin ${config.pluginSocket}, API ${config.runDir}/weir.sock\n`,
  );
  return config;
}

/**
 * Resolves to the configuration when the agent is ready, and to undefined after `--help` or a check. If the agent cannot start, the
 * process exits with the reason.
 */
export async function runAgent(argv: string[], script: CachedScript): Promise<AgentConfig | undefined> {
  try {
    return await run(argv, script);
  } catch (error) {
    const reason = `weir agent: ${describeError(error)}`;
    process.stderr.write(`${reason}${helpMark(error)}\n`);
    // dockerd's waiting calls get the reason too; otherwise they would hang on the socket that systemd keeps open
    const { refuseCalls } = await import('../driver/index.ts');
    await refuseCalls(reason);
    if (error instanceof HostError && error.code === 'DATAPATH_TOO_OLD') process.exit(TOO_OLD);
    return process.exit(error instanceof UserError ? USAGE : 1);
  }
}
