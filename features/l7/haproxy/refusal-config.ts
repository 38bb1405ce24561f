/**
 * The part of HAProxy's configuration that has a denied request of git, MCP or GraphQL answered in that protocol. Such
 * a response repeats parts of the request's body, which HAProxy cannot parse. So the request goes to an HTTP server of
 * the checker (../checker/refusal-server.ts) in place of its real server, and never gets a secret. Its record keeps the
 * verdict.
 *
 * The header Accept tells these clients from scripts, which keep getting the plain 403. So does every client while the
 * checker does not answer.
 */
import type { Protocol } from '../checker/refusal.ts';
import { CHECKER_FOLDER, REFUSAL_HEADER, REFUSAL_SOCKET } from '../checker/sockets.ts';
import { SHARED } from '../../../base/process/index.ts';
import { BODY, IS_ANSWERED } from './body-config.ts';

/** The name of the server, and of the backend that has it for plain HTTP. */
export const REFUSAL = 'refusal';
/** The condition that a request goes to `REFUSAL`. */
export const GETS_REFUSAL = '{ var(txn.protocol) -m found }';
/** The lines that a backend needs to send requests to `REFUSAL`. They go before those of its real servers. */
export const REFUSAL_SERVER = [
  `use-server ${REFUSAL} if ${GETS_REFUSAL}`,
  `server ${REFUSAL} unix@${SHARED}/${CHECKER_FOLDER}/${REFUSAL_SOCKET} weight 0`,
];

const accepts = (type: string): string => `{ req.hdr(accept) -m sub ${type} }`;
/**
 * The conditions for each protocol; the last one that holds counts. Only a client of MCP's Streamable HTTP accepts both
 * types. One of the older transport reads its answers from another connection, and would wait forever after a 200.
 */
const CLIENTS: [Protocol, string][] = [
  ['graphql', `${accepts('json')} { var(${BODY}),bytes(1) -m beg graphql }`],
  ['graphql', `${accepts('json')} { path -m end /graphql }`],
  ['gh', `${accepts('vnd.github.merge-info-preview')} { path -m end /graphql }`],
  ['mcp', `${accepts('application/json')} ${accepts('text/event-stream')}`],
  ['git', accepts('application/x-git-receive-pack-result')],
];

/** Returns the rules that set `GETS_REFUSAL` for a request that fits `isDenied`. */
export function protocolRules(isDenied: string): string[] {
  return CLIENTS.map(
    ([protocol, condition]) =>
      `http-request set-var(txn.protocol) str(${protocol}) if ${isDenied} ${IS_ANSWERED} METH_POST ${condition}`,
  );
}

/**
 * Returns the rules that end the rules of their section for a request with `GETS_REFUSAL`. The variables `txn.summary`
 * and `txn.text` must have the reason. They are cut to fit into the room that a request leaves for new headers.
 */
export function refusalRules(): string[] {
  const fields =
    '%[var(txn.protocol)].%[var(txn.summary),bytes(0,1100),base64].%[var(txn.text),bytes(0,5500),base64]';
  return [
    `http-request set-header ${REFUSAL_HEADER} ${fields} if ${GETS_REFUSAL}`,
    `http-request allow if ${GETS_REFUSAL}`,
  ];
}
