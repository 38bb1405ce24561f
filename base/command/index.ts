/**
 * What the commands of `weir` share: the client of the API, errors with exit codes, and output.
 * Note: to start fast, a command imports only this folder, other commands and types.
 */
export { type Io, printable } from './io.ts';
export { CommandError, usage, FAILED, USAGE } from './command-error.ts';
export { DEFAULT_HOST, chooseSocket, NotRunning, Client, type ApiRequest, type Result } from './client.ts';
export { type Context, collect, groupNamed } from './context.ts';
export { show, withOutput, type OutputOptions, type ListCommand, addListCommand } from './output.ts';
export { facts, table, hostPort } from './table.ts';
export { openScreen, type Screen, type Size } from './screen.ts';
export { addHostOption, emptyProgram, execute } from './execute.ts';
// past the index: loading it would delay each command
export { parseDuration } from '../core/duration.ts';
// past the index: loading it would delay each command
export { describeUnavailable } from '../core/no-answer.ts';
export { durationText, forSeconds, sinceSeconds } from './duration.ts';
export { Dialog } from './dialog.ts';
export { inCluster } from './in-cluster.ts';
export { isUnmatched } from './unmatched.ts';
