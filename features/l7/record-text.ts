/** Texts in the records of both HTTP engines. */
import { type HttpRequest, targetHint } from '../../policy/index.ts';

export const NOT_HTTP = 'the request is not valid HTTP, or too large';

/** Only the sign remains: suggested rules must allow a query where there was one. */
export function pathWithoutValues(path: string): string {
  const query = path.indexOf('?');
  return query < 0 ? path : path.slice(0, query + 1);
}

/** Returns why a request that is not allowed may have been refused whatever the rules say. */
export function describeRefusal({ method, path }: HttpRequest): string | undefined {
  if (method === 'CONNECT') return 'CONNECT needs a rule with this method';
  return /^(\/|\*?$)/.test(path) ? targetHint(path) : 'the target is not a path';
}
