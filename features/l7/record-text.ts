/**
 * Builds the path and the reason that `weir observe` shows for an HTTP request. The proxy can be HAProxy or Envoy, and
 * the readers of both access logs use these functions, so that users see the same texts with either.
 */
import { type HttpRequest, targetHint } from '../../policy/index.ts';

export const NOT_HTTP = 'the request is not valid HTTP, or too large';

/** Removes the query from a path, but keeps the `?`, because suggested rules must allow a query where there was one. */
export function pathWithoutValues(path: string): string {
  const query = path.indexOf('?');
  return query < 0 ? path : path.slice(0, query + 1);
}

/** Returns the likely reason why a request was denied although a rule seems to match, such as a dot segment in its path. */
export function describeRefusal({ method, path }: HttpRequest): string | undefined {
  if (method === 'CONNECT') return 'CONNECT needs a rule with this method';
  return /^(\/|\*?$)/.test(path) ? targetHint(path) : 'the target is not a path';
}
