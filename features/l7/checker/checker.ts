/**
 * The main file of the checker, a helper process of HAProxy. Some rules restrict what the body of a request does, such
 * as which branches a git push changes. HAProxy cannot parse such bodies, so it sends the start of a body here, over
 * its protocol SPOP. The checker answers with the operations in the body, such as `push refs/heads/main` or
 * `tool search`, and HAProxy compares them with the rules.
 *
 * The answer sets four variables in HAProxy. `body` has the operations, or the reason why they are unknown
 * (body-text.ts). `words` has the text to append to an entry of the label `weir.egress` to allow them. `not` has
 * the kinds of body that are ruled out (rule-out.ts). `answered` shows that the checker works, so that HAProxy
 * can let it write the response to a denied request (refusal-server.ts).
 *
 * The checker parses what containers send, so it has a user of its own, no capability, and neither keys nor rules.
 */
import { once } from 'node:events';
import { chmodSync, renameSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { answer } from './answer.ts';
import { probeSocket, REFUSAL_SOCKET, SOCKET_FOLDER, SPOP_SOCKET } from './sockets.ts';
import { createRefusalServer } from './refusal-server.ts';
import { serveSpop } from './spop.ts';

// This socket is for the agent's health checks. It is named after this process, and exists once the others work.
const probe = probeSocket(process.pid);

/** Listens for HAProxy. The rename takes over from a process that is being replaced, without a moment in which none listens. */
async function listen(server: Server, name: string): Promise<void> {
  const temporary = `${SOCKET_FOLDER}/${probe}`;
  rmSync(temporary, { force: true });
  await once(server.listen(temporary), 'listening');
  chmodSync(temporary, 0o666);
  renameSync(temporary, `${SOCKET_FOLDER}/${name}`);
}

process.once('SIGTERM', () => {
  rmSync(probe, { force: true });
  process.exit(0);
});

rmSync(probe, { force: true });
await listen(createRefusalServer(), REFUSAL_SOCKET);
await listen(
  createServer((connection) => serveSpop(connection, (values) => ({ ...answer(values), answered: '1' }))),
  SPOP_SOCKET,
);
createServer((agent) => agent.on('error', () => agent.destroy()).end()).listen(probe);
