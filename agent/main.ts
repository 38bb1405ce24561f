/**
 * Entry point of `weir agent`. It tunes V8 for less memory and CPU time, and then runs the agent, which is bundled into
 * one script (run.ts). To start faster, it reuses the code that V8 has compiled for that script at an earlier start
 * (code-cache.ts).
 */
import { CachedScript, guessRunDir } from './code-cache.ts';
import type * as Run from './run.ts';

/** The time after which the start is over. By then, Docker's waiting calls are answered. */
const SETTLED_MS = 3_000;

// V8 rejects the compiled code that Node.js has of its own modules once a flag has changed, so these are loaded first.
const BUILTINS = 'child_process crypto dgram dns/promises fs/promises http https os readline worker_threads';
for (const name of BUILTINS.split(' ')) process.getBuiltinModule(name);
const { setFlagsFromString } = process.getBuiltinModule('node:v8');

// On a host with much memory, V8 lets the heap grow to four times its live size before it collects garbage.
setFlagsFromString('--heap-growing-percent=25');
// The agent creates an object for each flow (a report of traffic). After some of these have stayed in memory, V8 would
// create all further ones in the old generation, although most become garbage at once.
setFlagsFromString('--no-allocation-site-pretenuring');
// These garbage collection and compilation jobs are so small that waking four threads takes longer than the work.
setFlagsFromString('--no-parallel-scavenge --no-concurrent-array-buffer-sweeping --no-concurrent-sparkplug');
// V8 would discard the bytecode of functions that have run only once, before the agent has saved it for the next start.
setFlagsFromString('--no-flush-bytecode');

const argv = process.argv.slice(3);
const script = new CachedScript(
  new URL('./agent-script.js', import.meta.url),
  guessRunDir(argv, process.env),
);
const config = await (script.run() as typeof Run).runAgent(argv, script);

/** Sets V8's flags for the long run. The next start can use the saved code only with the flags from before this call. */
function settle(): void {
  setFlagsFromString('--flush-bytecode');
  // Periodic checks soon reach V8's default threshold of 400 calls, but optimizing them takes longer than it saves.
  setFlagsFromString('--invocation-count-for-maglev=3000');
}

if (config !== undefined) setTimeout(settle, SETTLED_MS).unref();
