/**
 * Ends the event stream of Python's MCP SDK after a denied call. With the older SSE transport, a client posts its calls,
 * and reads their answers from a GET that stays open. After a 403, this SDK sends nothing more, but lets the call wait
 * for an answer. It fails the call only when the stream ends.
 *
 * The proxy cannot end one request from another. So it marks the denial in its log, and the agent then ends the
 * client's running GET requests to that server. For a server on the host's loopback device, ../loopback.ts does that.
 */
import type { RequestRecord } from '../engine.ts';
import { BODY } from './body-config.ts';
import { token, TOKEN } from './changes.ts';
import { ask } from './control.ts';

/** How HAProxy describes a GET, whose number is 1, with a response that has begun. */
const ANSWERED_GET = ' meth=1 status=200 ';

/** Returns the rules that mark such a call. They go after those that choose a refusal (refusal-config.ts). */
export function streamRules(isDenied: string): string[] {
  const isPython = '{ req.fhdr(user-agent) -m beg python-httpx } !{ var(txn.protocol) -m found }';
  // The checker may not have read the body, but the servers of the official SDKs have their session in the query.
  return [`{ var(${BODY}),bytes(1) -m beg mcp }`, '{ query -m beg session_id= sessionId= }'].map(
    (isCall) =>
      `http-request set-var(txn.notes) str(${token(TOKEN.stream, '')}.) if ${isDenied} METH_POST ${isPython} ${isCall}`,
  );
}

export class McpStreams {
  /** The clients and servers whose streams are being ended. A flood of denials thus causes one query at a time. */
  readonly #busy = new Set<string>();

  /** Ends the streams for a marked record. Never rejects: a call that keeps waiting has still been denied. */
  async end(socket: string, { client, server }: RequestRecord): Promise<void> {
    const [from, to] = [` addr=${client.address}:`, ` addr=${server.address}:${server.port}\n`];
    const key = from + to;
    if (this.#busy.has(key)) return;
    this.#busy.add(key);
    try {
      for (const [, id, source = ''] of (await ask(socket, 'show sess')).matchAll(
        /^(0x\w+): \S+ src=(\S+):\d+ /gm,
      )) {
        // Inside intercepted TLS, only the connection to the server shows the client's address.
        if (source !== client.address && source !== 'unix') continue;
        const details = await ask(socket, `show sess ${id}`);
        if ([from, to, ANSWERED_GET].every((text) => details.includes(text)))
          await ask(socket, `shutdown session ${id}`);
      }
    } catch {
      // The process has ended, and its streams with it.
    } finally {
      this.#busy.delete(key);
    }
  }
}
