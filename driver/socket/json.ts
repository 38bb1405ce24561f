/** Parses and prints Docker's JSON without rounding its 64-bit integers, such as the limits of `--ulimit`. */
import { randomUUID } from 'node:crypto';

/** Start of the strings that stand for long integers. */
const MARK = randomUUID();
const LONG = /(?<=[:,[])-?\d{16,}(?=[,}\]])/;
const STRING_OR_LONG = new RegExp(String.raw`"[^"\\]*(?:\\.[^"\\]*)*"|${LONG.source}`, 'g');
const MARKED = new RegExp(String.raw`"${MARK}(-?\d+)"`, 'g');

/** Long integers become strings, which `printJson` converts back. */
export function parseJson(body: Buffer): unknown {
  const text = body.toString();
  if (!/\d{16}[,}\]]/.test(text)) return JSON.parse(text);
  return JSON.parse(
    text.replace(STRING_OR_LONG, (token) => (token[0] === '"' ? token : `"${MARK}${token}"`)),
  );
}

export function printJson(value: unknown): Buffer {
  return Buffer.from(`${JSON.stringify(value).replace(MARKED, '$1')}\n`);
}
