/**
 * An HTTP client for the local API of CrowdSec, a separate program that detects attacks. bouncer.ts uses it to copy
 * CrowdSec's bans into a block list. A "decision" is CrowdSec's measure against a source; only bans of addresses and
 * ranges are returned. They can be read as a plain list, or from the "stream", which has the changes since the last
 * request.
 */
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { json } from 'node:stream/consumers';
import { parseDuration } from '../../../base/core/index.ts';
import { type Prefix, tryPrefix } from '../prefix.ts';

const TIMEOUT_MS = 30_000;

export interface LocalApi {
  url: string;
  /** The file with the bouncer's key. It is read for each request, so a new key needs no restart. */
  keyFile: string;
  userAgent: string;
}

export interface Ban {
  /** The ID of the decision in CrowdSec's database. Later decisions have higher IDs. */
  id: number;
  prefix: Prefix;
  /** Time left; negative if it has ended. */
  seconds: number;
}

export interface Decisions {
  added: Ban[];
  deleted: Ban[];
}

/**
 * Returns the changes since the last request with this key, or with `isStartup` all bans. Since CrowdSec 1.7, the lists
 * are empty or cut short after an error of its database. Throws an error with a message for users.
 */
export async function pullDecisions(
  api: LocalApi,
  isStartup: boolean,
  signal: AbortSignal,
): Promise<Decisions> {
  const body = await fetchBody(
    api,
    await get(api, `/v1/decisions/stream?startup=${isStartup}&scopes=ip,range`, signal),
  );
  if (typeof body !== 'object' || body === null || !('new' in body) || !('deleted' in body))
    throw new Error('the response is not a complete stream of decisions');
  return { added: toBans(body.new), deleted: toBans(body.deleted) };
}

/**
 * Returns the bans with an ID above `after`; CrowdSec 1.4 returns all. Unlike the stream, this is one query, and fails if
 * the database does. Returns undefined if the server has only the stream. Throws an error with a message for users.
 */
export async function listBans(
  api: LocalApi,
  after: number,
  signal: AbortSignal,
): Promise<Ban[] | undefined> {
  const response = await get(
    api,
    `/v1/decisions?scopes=ip,range${after > 0 ? `&id_gt=${after}` : ''}`,
    signal,
  );
  if (response.statusCode === 404) return void response.destroy();
  const body = await fetchBody(api, response);
  if (body === undefined) throw new Error('the response is not a complete list of decisions');
  return body === null || Array.isArray(body) ? toBans(body) : undefined;
}

/** Resolves to the parsed body, or undefined if it is not JSON. Rejects unless the status is 200. */
async function fetchBody({ keyFile }: LocalApi, response: IncomingMessage): Promise<unknown> {
  const { statusCode = 0 } = response;
  if (statusCode === 200) return json(response).catch(() => undefined);
  response.destroy();
  if (statusCode === 401 || statusCode === 403)
    throw new Error(`it refuses the key in ${keyFile}; create one with cscli bouncers add weir`);
  throw new Error(
    `it responds with status ${statusCode}${statusCode >= 500 ? ", for a reason in CrowdSec's log" : ''}`,
  );
}

async function get(
  { url, keyFile, userAgent }: LocalApi,
  path: string,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const key = (await readFile(keyFile, 'utf8')).trim();
  if (!/^[!-~]+$/.test(key)) throw new Error(`${keyFile} must contain the key and nothing else`);
  const client = process.getBuiltinModule(url.startsWith('https:') ? 'node:https' : 'node:http');
  const headers = { 'x-api-key': key, 'user-agent': userAgent };
  return new Promise((resolve, reject) => {
    const request = client.get(url + path, { headers, signal, agent: false, timeout: TIMEOUT_MS }, resolve);
    request.on('timeout', () => request.destroy(new Error(`no response within ${TIMEOUT_MS / 1000} s`)));
    // a name with several addresses fails with an error that has only a code
    request.on('error', (error: NodeJS.ErrnoException) => reject(new Error(error.message || error.code)));
  });
}

/** Extracts the bans. Skips other decisions: captchas, countries, simulations, and values that are not addresses. */
function toBans(decisions: unknown): Ban[] {
  if (!Array.isArray(decisions)) return [];
  return decisions.flatMap((decision: Record<string, unknown> | null) => {
    const { id, type, scope, value, duration, simulated } = decision ?? {};
    const isBan = /^ban$/i.test(String(type)) && /^(?:ip|range)$/i.test(String(scope)) && simulated !== true;
    const prefix = isBan ? tryPrefix(String(value)) : undefined;
    return prefix === undefined
      ? []
      : { id: Number(id) || 0, prefix, seconds: secondsLeft(String(duration)) };
  });
}

/** Reads a duration of Go, such as "3h59m58.2s". It is negative for a decision that has expired. */
function secondsLeft(duration: string): number {
  return duration.startsWith('-') ? -secondsLeft(duration.slice(1)) : (parseDuration(duration) ?? 0);
}
