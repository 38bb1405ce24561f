/** One kind of change in the audit log, and the middleware that shows the API's requests to all kinds. */
import type { Request, RequestHandler } from 'express';
import { peerCredentials } from '../../base/kernel/index.ts';
import { type AuditSource, callerOf } from '../../observe/index.ts';

/** Called once, before the response is sent. `result` is its body; undefined if the request was refused. */
export type Finish = (source: AuditSource, result: unknown) => void;

/** Called before the route, such as "PUT /v1/policy". Returns undefined if the request is not about this topic. */
export type Topic = (route: string, request: Request) => Finish | undefined;

export function auditRequests(topics: readonly Topic[]): RequestHandler {
  return (request, response, next) => {
    const route = `${request.method} ${request.path.replace(/\/$/, '')}`;
    const finishes = request.method === 'GET' ? [] : topics.flatMap((topic) => topic(route, request) ?? []);
    if (finishes.length > 0) {
      const peer = peerCredentials(request.socket);
      const source: AuditSource = { origin: 'api', user: peer && callerOf(peer) };
      const { json } = response;
      // Routes and errors respond with `json`, also if the client has gone. The response has no event for that case.
      response.json = (body: unknown) => {
        response.json = json;
        for (const finish of finishes) finish(source, response.statusCode === 200 ? body : undefined);
        return response.json(body);
      };
    }
    next();
  };
}
