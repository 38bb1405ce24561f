/** Writes the responses of both web servers, with the headers that keep other sites from using them. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import helmet from 'helmet';

const protect = helmet({
  contentSecurityPolicy: {
    useDefaults: false,
    directives: {
      defaultSrc: ["'none'"],
      scriptSrc: ["'self'"],
      styleSrc: ["'self'"],
      connectSrc: ["'self'"],
      imgSrc: ['data:'],
      baseUri: ["'self'"],
      formAction: ["'none'"],
      frameAncestors: ["'none'"],
      requireTrustedTypesFor: ["'script'"],
    },
  },
  // With no-referrer, a browser may send the page's own requests with the origin "null".
  referrerPolicy: { policy: 'same-origin' },
  // This header would hold for all other services of the host name, so it is left to the proxy.
  strictTransportSecurity: false,
  xFrameOptions: { action: 'deny' },
});

/** Sets the headers that every response has. */
export function setHeaders(request: IncomingMessage, response: ServerResponse): void {
  protect(request, response, () => response.setHeader('cache-control', 'no-store'));
}

export function send(
  response: ServerResponse,
  status: number,
  body: string | Buffer,
  type = 'text/plain',
): void {
  response.writeHead(status, { 'content-type': `${type}; charset=utf-8` }).end(body);
}

export function sendJson(response: ServerResponse, value: unknown): void {
  send(response, 200, JSON.stringify(value), 'application/json');
}
