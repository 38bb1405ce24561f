/** The commands for sandboxes. */
export { addAllow } from './cli/allow.ts';
export { addRun } from './cli/run-command.ts';
