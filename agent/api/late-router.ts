/**
 * Defers loading the router of the agent's HTTP API (router.ts). The router needs Express, and containers cannot start
 * until the agent has started, so loading Express during that start would make them wait longer.
 */
import type { RequestListener } from 'node:http';
import type { Routes } from '../../base/core/index.ts';
import type { RouterOptions } from './router.ts';

/** Without a request, the router is created after this time, so that the first request does not wait for it. */
const LOAD_MS = 2_000;

/** Like `createRouter`, but the router is created at the first request, or soon after this call. */
export function lateRouter(routes: Routes, options: RouterOptions): RequestListener {
  let router: Promise<RequestListener> | undefined;
  const load = (): Promise<RequestListener> =>
    (router ??= import('./router.ts').then(({ createRouter }) => createRouter(routes, options)));
  setTimeout(() => void load(), LOAD_MS).unref();
  return (request, response) => void load().then((handle) => handle(request, response));
}
