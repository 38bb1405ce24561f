/**
 * Code that every other folder uses: addresses, errors, log, durable files, background tasks, Docker's plugin protocol,
 * the registry of weir's labels.
 * Note: an address is a string in canonical form. Parse addresses once, where they enter the program.
 */
export { alignedDelay } from './aligned-delay.ts';
export * from './address.ts';
export type * as api from './api.gen.ts';
export { backoffMs } from './backoff.ts';
export * from './changes.ts';
export * from './clock.ts';
export * from './container-reference.ts';
export * from './distance.ts';
export * from './drift.ts';
export * from './drop-reasons.ts';
export * from './durable-file.ts';
export * from './duration.ts';
export * from './edit-distance.ts';
export * from './errors.ts';
export { describeUnavailable, NO_ANSWER } from './no-answer.ts';
export * from './extension-point.ts';
export * from './groups.ts';
export { helpMark } from './help-mark.ts';
export { HOST_CAPABILITIES, isSensitivePath, resolvePath } from './host-access.ts';
export * from './installation.ts';
export * from './ip-protocol.ts';
export * from './keyed-lock.ts';
export * from './line-file.ts';
export * from './metric.ts';
export * from './operations.gen.ts';
export * from './routes.ts';
export * from './listen.ts';
export * from './listeners.ts';
export * from './log.ts';
export * from './misspelt-label.ts';
export { pairText } from './pair-text.ts';
export * from './plugin-request.ts';
export * from './previous-release.ts';
export * from './remembering.ts';
export * from './resolv-conf.ts';
export * from './split-list.ts';
export * from './steps.ts';
export * from './backlog.ts';
export * from './same-json.ts';
export * from './subsystem.ts';
export * from './supervisor.ts';
export * from './unfinished-calls.ts';
export * from './unless-gone.ts';
export * from './web-ports.ts';
export * from './weir-labels.ts';
export * from './yaml.ts';
export * from './credentials.ts';
export { asciiName } from './ascii-name.ts';
export { findReplacedFiles, replacedFilesWarning } from './replaced-files.ts';
export { runProgram } from './run-program.ts';
export { STORE_REFUSAL_FILE } from './store-refusal.ts';
export { PrefixTable } from './prefix-table.ts';
export { readSmallFile } from './small-file.ts';
