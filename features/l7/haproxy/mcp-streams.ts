/**
 * Ends the event stream of Python's MCP SDK after a denied call. With the older SSE transport, a client posts its calls,
 * and reads their answers from a GET that stays open. After a 403, this SDK sends nothing more, but lets the call wait
 * for an answer. It fails the call only when the stream ends.
 *
 * The proxy cannot end one request from another. So it marks the denial in its log, and the agent then ends the
 * client's running GET requests to that server.
 */
import type { RequestRecord } from '../engine.ts';
import { BODY } from './body-config.ts';
import { token, TOKEN } from './changes.ts';
import { ask } from './control.ts';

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
    const target = ` addr=${server.address}:${server.port}\n`;
    const key = client.address + target;
    if (this.#busy.has(key)) return;
    this.#busy.add(key);
    try {
      for (const [, id, address] of (await ask(socket, 'show sess')).matchAll(
        /^(0x\w+): .*? src=(\S+):\d+ /gm,
      )) {
        if (address !== client.address) continue;
        // HAProxy's number for GET is 1.
        const details = await ask(socket, `show sess ${id}`);
        if (/^ *frontend=.*\n/m.exec(details)?.[0].endsWith(target) && / meth=1 status=200 /.test(details))
          await ask(socket, `shutdown session ${id}`);
      }
    } catch {
      // The process has ended, and its streams with it.
    } finally {
      this.#busy.delete(key);
    }
  }
}
