/**
 * The entry point of the permanent page's server, which the agent starts without privileges (../server-process.ts). It
 * prints a line when it accepts requests, and ends with the agent, or with code 0 when it has no visitors.
 */
import { createApp } from './app.ts';
import { LISTENER_FD, type ServerSettings, SOCKET_FOLDER_FD, SOCKET_NAME } from './protocol.ts';

/** @limit web page | connections to the page's server | Further ones are closed. */
const MAX_CONNECTIONS = 1000;
/** The time that a client has to send a whole request. */
const REQUEST_MS = 20_000;
/** Longer than the time for which nginx and Traefik keep an idle connection, so that they never use a closed one. */
const KEEP_ALIVE_MS = 100_000;
/** The time after the last connection until the server ends, and that after its start if there is none. */
const IDLE_MS = 60_000;
const UNUSED_MS = 500;

const settings = JSON.parse(process.argv[2]!) as ServerSettings;
const app = createApp(`/proc/self/fd/${SOCKET_FOLDER_FD}/${SOCKET_NAME}`, settings);
const { createServer } = process.getBuiltinModule('node:http'); // see base/core/listen.ts
const server = createServer({ requestTimeout: REQUEST_MS, keepAliveTimeout: KEEP_ALIVE_MS }, app);
server.maxConnections = MAX_CONNECTIONS;

let connections = 0;
let idle: NodeJS.Timeout | undefined;
const end = (): never => process.exit(0);
server.on('connection', (socket) => {
  connections++;
  clearTimeout(idle);
  socket.once('close', () => {
    if (--connections === 0) idle = setTimeout(end, IDLE_MS);
  });
});
server.listen({ fd: LISTENER_FD }, () => {
  idle = setTimeout(end, UNUSED_MS);
  process.stdout.write('ready\n');
});
// The kernel closes this pipe even if the agent is killed, so the port is free for the next agent.
process.stdin.on('close', end).resume();
