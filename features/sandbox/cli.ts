/**
 * Exports the commands `weir run`, `weir sandbox`, `weir allow` and `weir report` to the command line: they start a container with
 * restricted network access, let it reach more, and show what it has reached.
 */
export { addAllow } from './cli/allow.ts';
export { addRun } from './cli/run-command.ts';
export { addSandbox } from './coding/command.ts';
export { addReport } from './cli/report-command.ts';
export { formatReport } from './cli/report-text.ts';
