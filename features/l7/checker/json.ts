/**
 * Parses the JSON body of a request, for rules that restrict what the body does, such as which MCP tool it calls. The
 * rules must judge the same request that the server executes. So this parser throws `Unreadable`, which denies the
 * request, for any text that the server's parser could read differently.
 */
import { Unreadable } from './unreadable.ts';

export type JsonObject = Record<string, unknown>;

const DECODER = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
/** Matches, in valid JSON, a brace or a string, with the following colon if the string is a key. */
const TOKEN = /[{}]|("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?/g;

export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Throws Unreadable if an object has a key twice, because some parsers take the first value and others the last. */
function refuseRepeatedKeys(text: string): void {
  const openObjects: Set<string>[] = [];
  for (const [token, key = '', colon] of text.matchAll(TOKEN)) {
    if (token === '{') openObjects.push(new Set());
    else if (token === '}') openObjects.pop();
    else if (colon !== undefined) {
      const keys = openObjects.at(-1)!;
      const name = key.includes('\\') ? (JSON.parse(key) as string) : key.slice(1, -1);
      if (keys.has(name)) throw new Unreadable('has a key twice');
      keys.add(name);
    }
  }
}

/** Parses a body as JSON in UTF-8. Throws Unreadable if it is invalid or repeats a key. */
export function readJson(body: Buffer): unknown {
  try {
    const text = DECODER.decode(body);
    const value: unknown = JSON.parse(text);
    refuseRepeatedKeys(text);
    return value;
  } catch (error) {
    throw error instanceof Unreadable ? error : new Unreadable('is not JSON in UTF-8');
  }
}

/**
 * Throws Unreadable if an object has a key outside `keys`. Case matters, because Go's parser would take `Query` for
 * `query`.
 */
export function requireKeys(value: JsonObject, keys: readonly string[]): void {
  if (!Object.keys(value).every((key) => keys.includes(key)))
    throw new Unreadable(`has other keys than ${keys.join(', ')}`);
}
