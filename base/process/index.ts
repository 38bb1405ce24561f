/**
 * Runs weir's helper processes, such as the proxies: without privileges, and detached, so that they keep serving while
 * the agent is stopped. Start reading at process.ts.
 *
 * Guarantees: a new agent takes over the process that it finds, and replaces one that has ended, hangs or is outdated.
 */
export { hangs } from './hang.ts';
export {
  STOP_MS,
  isRunning,
  isServing,
  readRecords,
  signal,
  type ProcessRecord,
  writeRecord,
} from './process-record.ts';
export {
  NODE,
  NODE_FLAGS,
  ProxyProcess,
  SHARED,
  folderWithPackages,
  helperFolder,
  stopProxyProcess,
  type ProxyFiles,
  type ProxyProcessOptions,
  workFolder,
} from './process.ts';
export { USERS } from './spawn-proxy.ts';
