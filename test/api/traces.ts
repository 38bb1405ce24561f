/**
 * Loads recorded plugin calls of real dockerd versions, one file per scenario. A file contains the requests in
 * chronological order, the recorded responses to RequestPool and RequestAddress (to translate pool IDs and addresses),
 * the command lines, and marks where dockerd stopped or started.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export const DOCKER_VERSIONS = ['28.5.2', '20.10.24'] as const;
export type DockerVersion = (typeof DOCKER_VERSIONS)[number];

/** A call from dockerd. `raw` is the original body, "" if it was empty. `n` identifies the matching response. */
export interface RecordedRequest {
  kind: 'request';
  method: string;
  n: number;
  plugin: string;
  raw: string;
  body: Record<string, unknown> | undefined;
}

/** The recorded response to RequestPool or RequestAddress. Later requests contain its IDs and addresses. */
export interface RecordedAnswer {
  kind: 'answer';
  n: number;
  plugin: string;
  body: unknown;
}

/** A command line, a mark for a stop or start of dockerd, or the settings of the recording plugin (first line). */
export type RecordedNote =
  | { kind: 'command' | 'mark'; text: string }
  | { kind: 'settings'; settings: Record<string, unknown> };

export type RecordedLine = RecordedRequest | RecordedAnswer | RecordedNote;

export interface Scenario {
  version: DockerVersion;
  name: string;
  lines: RecordedLine[];
}

// The source folder, seen from dist/test/api.
const ROOT = fileURLToPath(new URL('../../../test/api/traces/', import.meta.url));

function parseLine(text: string): RecordedLine {
  const line = JSON.parse(text) as Record<string, unknown>;
  const plugin = String(line['plugin'] ?? 'stub');
  if (typeof line['req'] === 'string') {
    const body = line['body'] as Record<string, unknown> | undefined;
    const raw = body === undefined ? '' : `${JSON.stringify(body)}\n`;
    return { kind: 'request', method: line['req'], n: Number(line['n']), plugin, raw, body };
  }
  if ('res' in line) return { kind: 'answer', n: Number(line['res']), plugin, body: line['body'] };
  if ('cli' in line) return { kind: 'command', text: String(line['cli']) };
  if ('mark' in line) return { kind: 'mark', text: String(line['mark']) };
  return { kind: 'settings', settings: line['scenario'] as Record<string, unknown> };
}

/** Returns the scenarios of a dockerd version whose file name matches `select`, sorted by name. */
export function loadScenarios(version: DockerVersion, select: RegExp = /./): Scenario[] {
  const files = readdirSync(`${ROOT}${version}`).filter(
    (file) => file.endsWith('.jsonl') && select.test(file),
  );
  return files.toSorted().map((file) => {
    const text = readFileSync(`${ROOT}${version}/${file}`, 'utf8');
    const lines = text
      .split('\n')
      .filter((line) => line !== '')
      .map(parseLine);
    return { version, name: file.replace('.jsonl', ''), lines };
  });
}
