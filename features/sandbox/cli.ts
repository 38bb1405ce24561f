/** The commands for sandboxes. */
export { addAllow } from './cli/allow.ts';
export { addRun } from './cli/run-command.ts';

export { addReport } from './cli/report-command.ts';
export { formatReport } from './cli/report-text.ts';
