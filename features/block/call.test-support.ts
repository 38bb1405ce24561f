/** Calls a route without a server. */
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import type { AuditChange, Call } from '../../base/core/index.ts';

type Streams = Pick<Call, 'json' | 'audit' | 'request' | 'response'>;

/** Returns the parts of a call besides its parameters. Its lines of the audit log go to `audited`. */
export function callWith(audited: AuditChange[], text = ''): Streams {
  const request = new IncomingMessage(new Socket());
  request.push(text);
  request.push(null);
  return {
    ...{ request, response: new ServerResponse(request), json: () => ({ text, value: JSON.parse(text) }) },
    audit: (change) => void audited.push(JSON.parse(JSON.stringify(change))),
  };
}
