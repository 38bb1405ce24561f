/** Answers a query from files of JSON lines, without an agent. */
import { createReadStream, existsSync, statSync } from 'node:fs';
import { addAbortSignal } from 'node:stream';
import { CommandError, type Context, FAILED } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { compileFlowQuery } from '../query/filter.ts';
import { visible } from './formats.ts';
import { parseRecord } from './record-line.ts';

type Batches = AsyncGenerator<api.FlowRecord[]>;

const MAX_LINE = 1024 * 1024;
const MAX_DAMAGED = 100;
const PROBLEMS: Record<string, string> = {
  ENOENT: 'there is no such file',
  EISDIR: 'it is a folder',
  EACCES: 'no permission; run it as root',
};

/** Of a line that is too long, only the start is kept. */
async function* readLines(file: string, signal: AbortSignal): AsyncGenerator<string[]> {
  let rest = '';
  try {
    const stream = addAbortSignal(signal, file === '-' ? process.stdin : createReadStream(file));
    for await (const chunk of stream.setEncoding('utf8')) {
      const lines = String(chunk).split('\n');
      lines[0] = rest.length > MAX_LINE ? rest : rest + lines[0];
      rest = lines.pop() ?? '';
      yield lines;
    }
  } catch (error) {
    if (signal.aborted) return;
    const { code = '', message } = error as NodeJS.ErrnoException;
    throw new CommandError(`cannot read ${file}: ${PROBLEMS[code] ?? message}`);
  }
  yield [rest];
}

async function* readRecords(file: string, context: Context): Batches {
  const name = file === '-' ? 'standard input' : file;
  let [number, damaged] = [0, 0];
  const parse = (line: string): api.FlowRecord[] => {
    number++;
    try {
      if (line.length > MAX_LINE) throw new Error('it is longer than 1 MB');
      return line.trim() === '' ? [] : [parseRecord(line.trim())]; // also removes a byte order mark
    } catch (error) {
      context.exitCode = FAILED;
      const message = `weir: ${name}, line ${number} is skipped: ${(error as Error).message}`;
      if (++damaged <= MAX_DAMAGED) context.io.err(`${visible(message)}\n`);
      return [];
    }
  };
  for await (const lines of readLines(file, context.io.interrupted)) yield lines.flatMap(parse);
  if (damaged > MAX_DAMAGED) context.io.err(`weir: ${damaged - MAX_DAMAGED} more lines are skipped\n`);
}

/** The file that was written first comes first, as rotated files need it. */
async function* recordsOfAll(files: readonly string[], context: Context): Batches {
  const timeOf = (file: string): number => (existsSync(file) ? statSync(file).mtimeMs : 0);
  for (const file of files.toSorted((a, b) => timeOf(a) - timeOf(b))) yield* readRecords(file, context);
}

export function isFlow(record: api.FlowRecord): record is api.Flow {
  return record.type !== 'lost' && record.type !== 'host';
}

export async function* readFlows(files: readonly string[], query: api.FlowQuery, context: Context): Batches {
  const matches = compileFlowQuery(query);
  let left = query.first ?? Infinity;
  const newest: api.Flow[] = [];
  for await (const records of recordsOfAll(files, context)) {
    const wanted = records.filter(
      (record) => left > 0 && (!isFlow(record) || (matches(record) && left-- > 0)),
    );
    if (query.last === undefined) yield wanted;
    else {
      newest.push(...wanted.filter(isFlow));
      newest.splice(0, newest.length - query.last);
      yield wanted.filter((record) => !isFlow(record));
    }
    if (left === 0) return;
  }
  yield newest;
}
