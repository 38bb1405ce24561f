/**
 * A fast path beside `parseRecord` (records.ts), with the same results in less than half the time.
 *
 * Most requests of a client differ only in four fields of their log lines: time, client port, latency and target. With
 * constants in these fields, the lines are equal. Such a line is a "template", and is parsed once for each batch of
 * lines. The record of a request is that of its template, with the four fields put back.
 */
import { cachedForBatch } from '../../../observe/index.ts';
import type { RequestRecord } from '../engine.ts';
import { pathWithoutValues } from '../record-text.ts';
import { type DirectionOf, loggedAt, parsePath, parseRecord } from './records.ts';

/**
 * Splits the line of an HTTP request that got a response into the four fields that vary, and the three runs of fields
 * between them. It matches only if the target is the last field.
 */
const ANSWERED_LINE =
  /^http\t(\d+)\t((?:[^\t]*\t){4})(\d+)((?:\t[^\t]*){2}\t)\+?(\d+)\t([1-9](?:[^\t]*\t){5})([^\t]*)$/;
/** The groups of `ANSWERED_LINE`. */
const [TIME, BEFORE_PORT, PORT, BEFORE_LATENCY, LATENCY, BEFORE_TARGET, TARGET] = [1, 2, 3, 4, 5, 6, 7];

/**
 * Returns a parser for log lines. The parser returns undefined if a line describes no request, or was written before
 * the time `since`.
 */
export function recordParser(
  directionOf: DirectionOf,
): (line: string, since: number) => RequestRecord | undefined {
  const parseTemplate = cachedForBatch((template: string) => parseRecord(template, directionOf));
  const templateOf = templateMaker();
  return (line, since) => {
    const parts = ANSWERED_LINE.exec(line);
    const common = parts && parseTemplate(templateOf(parts));
    // Only allowed requests take the fast path, because the reason of a denial depends on the target.
    if (parts === null || common?.verdict !== 'allowed' || common.request.kind !== 'http')
      return loggedAt(line) < since ? undefined : parseRecord(line, directionOf);
    const [now, latencyMs] = [Number(parts[TIME]), Number(parts[LATENCY])];
    const client = { address: common.client.address, port: Number(parts[PORT]) };
    const request = { ...common.request, path: pathWithoutValues(parsePath(parts[TARGET]!)) };
    return now < since ? undefined : { ...common, time: now - latencyMs, latencyMs, client, request };
  };
}

/**
 * Returns a function that makes the template of a split line. It returns the previous string again if that fits,
 * because the cache would have to hash a new one.
 */
function templateMaker(): (parts: string[]) => string {
  let [previous, template] = [[] as string[], ''];
  return (parts) => {
    const isSame =
      parts[BEFORE_PORT] === previous[BEFORE_PORT] &&
      parts[BEFORE_LATENCY] === previous[BEFORE_LATENCY] &&
      parts[BEFORE_TARGET] === previous[BEFORE_TARGET];
    if (!isSame)
      template = `http\t0\t${parts[BEFORE_PORT]}0${parts[BEFORE_LATENCY]}0\t${parts[BEFORE_TARGET]}/`;
    previous = parts;
    return template;
  };
}
