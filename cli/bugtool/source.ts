/**
 * `weir bugtool` writes an archive for a bug report. This file defines a source: something that yields one file of that
 * archive, such as the output of a command or a response of the agent.
 */

/** Text, one JSON value, or JSON lines. */
export type Content = { text: string } | { data: unknown } | { lines: unknown[] };

export interface Source {
  file: string;
  /** Rejects with the reason why the file is missing. Ends its work when `signal` aborts. */
  read(signal: AbortSignal): Promise<Content>;
}

/** Size limit of one source. */
export const MAX_BYTES = 64 << 20;

/**
 * Parses JSON lines. A line that is not JSON, as after a crash, is replaced by a marker, because the redactor could not
 * find the secrets in it.
 */
export function parseLines(text: string): Content {
  const parse = (line: string): unknown => {
    try {
      return JSON.parse(line);
    } catch {
      return { damagedLine: true };
    }
  };
  return { lines: text.split('\n').filter(Boolean).map(parse) };
}
