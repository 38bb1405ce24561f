/**
 * Entry point of the command-line client `weir`. Its commands send requests to the API of the agent, and do not access
 * the kernel or the agent's files. bin/weir starts this file for every command that has no entry point of its own, as
 * `weir agent` and `weir run` have.
 *
 * The exit code is 0 for success, 1 for a failure or an unhealthy agent, and 2 for a wrong command line. An error is
 * one line on stderr. `-o json` prints the API's response as described in openapi.yaml.
 *
 * Some commands also use Docker. `weir run` has Docker's exit codes. `weir adopt` and `weir policy suggest --override`
 * use Compose too, and edit Compose files.
 *
 * To start fast, the commands load few modules, and import only types from base/core/.
 */
import { processIo } from './process-io.ts';
import { run } from './program.ts';

process.exitCode = await run(process.argv.slice(2), processIo());
