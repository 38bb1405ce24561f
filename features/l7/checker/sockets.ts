/**
 * The paths of the Unix sockets of the checker (checker.ts). HAProxy sends bodies to one socket, and the agent checks
 * the process's health at another. The checker cannot enter HAProxy's folder, so it inherits a descriptor of the
 * subfolder with HAProxy's socket.
 */

/** The checker's path of the folder that it shares with HAProxy. */
export const SOCKET_FOLDER = '/proc/self/fd/4';
/** HAProxy's path of the same folder, relative to its working folder. */
export const CHECKER_FOLDER = 'checker';
/** The socket in that folder. SPOP is HAProxy's protocol for consulting another process. */
export const SPOP_SOCKET = 'spop.sock';
/** The socket in that folder at which the checker answers denied requests (refusal-server.ts). */
export const REFUSAL_SOCKET = 'refusal.sock';
/** The header with which HAProxy sends these requests: `PROTOCOL.SUMMARY.TEXT`, with the last two in base64. */
export const REFUSAL_HEADER = 'weir-refusal';

/** Returns the name of the socket for the agent's health checks of a process, which is in the checker's working folder. */
export function probeSocket(pid: number): string {
  return `${pid}.sock`;
}
