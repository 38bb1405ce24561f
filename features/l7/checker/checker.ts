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
// past the index: the checker's process loads as little as it can
import { allowingWords, SERVER_WIDE } from '../../../policy/requests/operations.ts';
import { bodyText } from './body-text.ts';
import { probeSocket, REFUSAL_SOCKET, SOCKET_FOLDER, SPOP_SOCKET } from './sockets.ts';
import { type Purpose, type Question, readBody } from './read-body.ts';
import { createRefusalServer } from './refusal-server.ts';
import { ruleOut } from './rule-out.ts';
import { serveSpop, type Value } from './spop.ts';

/** Reads one message from HAProxy. ../haproxy/check-config.ts defines its arguments. */
function readQuestion(values: ReadonlyMap<string, Value>): Question {
  const bytes = (name: string): Buffer => [values.get(name)].find(Buffer.isBuffer) ?? Buffer.alloc(0);
  const has = (name: string): boolean => values.get(name) !== undefined;
  const purpose = (bytes('purpose').toString() || 'record') as Purpose;
  const isUnclear = has('upgrade') || Number(values.get('types')) > 1;
  return {
    purpose,
    type: bytes('type').toString('latin1'),
    isWrapped: has('encoding') || isUnclear,
    isGzip: !isUnclear && values.get('encodings') === 1 && bytes('encoding').toString() === 'gzip',
    hasQuery: has('query'),
    body: bytes('body'),
    isWhole: values.get('whole') === true && values.get('length') === bytes('body').length,
  };
}

/** Returns the variables that answer one message. */
function answer(values: ReadonlyMap<string, Value>): Record<string, string> {
  const question = readQuestion(values);
  const { purpose } = question;
  const [body, ruledOut] = [readBody(question), ruleOut(question)];
  const not = ruledOut.join(' ');
  if (!('problem' in body)) return { not, body: bodyText(body), words: allowingWords(body) ?? '' };
  // If no rule depends on the operations, it is no problem that the body is unreadable.
  const isOther = purpose === 'search' && ruledOut.length === SERVER_WIDE.length;
  return isOther || purpose === 'record' || purpose === 'learn' ? { not } : { not, body: bodyText(body) };
}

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
