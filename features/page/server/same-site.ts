/**
 * Refuses the requests that another site makes a browser send. The cookie's SameSite is not enough, because it counts a
 * sibling subdomain and another port of the host as the same site.
 */
import { isIP } from 'node:net';
import type { Request, RequestHandler } from 'express';
import { send } from '../responses.ts';

/**
 * Refuses a Host header with another name than that of `url`, which an attacker may have pointed at this host (DNS
 * rebinding). That is not possible with an address or localhost, which proxies send unless they pass the header on.
 */
export function requireOwnHost(url: URL | undefined): RequestHandler {
  return (request, response, next) => {
    const name = (request.headers.host ?? '').toLowerCase().replace(/:\d+$/, '');
    if (name === url?.hostname || name === 'localhost' || isIP(name.replace(/^\[(.*)\]$/, '$1')) !== 0)
      next();
    else
      send(response, 403, 'the page is not served under this name (set page-url to the URL that you open)\n');
  };
}

function isFromPage({ headers, method }: Request, url: URL | undefined): boolean {
  const own = url?.origin ?? `http://${headers.host?.toLowerCase()}`;
  const { origin = own, 'sec-fetch-site': site = 'none' } = headers;
  if (origin !== own || (site !== 'same-origin' && site !== 'none')) return false;
  // A browser lets another origin send this header only after a CORS preflight, which this server never grants.
  return method === 'GET' || headers['weir-page'] === '1';
}

/** Refuses a request that does not come from the page itself. */
export function requireOwnOrigin(url: URL | undefined): RequestHandler {
  return (request, response, next) => {
    if (isFromPage(request, url)) next();
    else send(response, 403, 'the request does not come from the page (open it by the URL in page-url)\n');
  };
}
