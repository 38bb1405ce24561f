/** Reads the value of a secret from a file, a pipe or the terminal. No error quotes it, or a path that may be it. */
import { createReadStream } from 'node:fs';
import { addAbortSignal, type Readable } from 'node:stream';
import { CommandError, type Io } from '../../../base/command/index.ts';

/** @limit secrets | size of a file of `--cert`, `--key` or `--ca` | `weir secret set` fails. */
const MAX_BYTES = 1024 * 1024;
const REASONS: Record<string, string> = {
  ENOENT: 'no such file; the option takes a path, not the content',
  ENAMETOOLONG: 'no such file; the option takes a path, not the content',
  EACCES: 'no permission',
  EISDIR: 'it is a folder',
  ABORT_ERR: 'interrupted',
};

/** Reads the file of `option`; "-" is standard input. */
export async function readInput(io: Io, path: string, option: string): Promise<string> {
  const what = path === '-' ? 'standard input' : `the file of ${option}`;
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    const input = path === '-' ? io.openStdin() : createReadStream(path);
    for await (const chunk of addAbortSignal(io.interrupted, input) as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      size += chunk.length;
      if (size > MAX_BYTES) break;
    }
  } catch (error) {
    const { code = 'unknown error' } = error as NodeJS.ErrnoException;
    throw new CommandError(`cannot read ${what}: ${REASONS[code] ?? code}`);
  }
  if (size > MAX_BYTES) throw new CommandError(`${what} has more than 1 MiB, which is too much for a secret`);
  return decode(Buffer.concat(chunks));
}

/** PowerShell and Notepad write UTF-16. A value starts with ASCII, so a zero byte shows the order without a mark. */
function decode(bytes: Buffer): string {
  const [first, second] = bytes;
  if (first === 0xfe || first === 0) return new TextDecoder('utf-16be').decode(bytes);
  return new TextDecoder(first === 0xff || second === 0 ? 'utf-16le' : 'utf-8').decode(bytes);
}

/** Asks for a line without showing it. Returns all lines of a text that is pasted at once. */
export function prompt(io: Io, input: Readable, question: string): Promise<string> {
  const { createInterface } = process.getBuiltinModule('node:readline');
  const terminal = createInterface({ input, terminal: true, historySize: 0, signal: io.interrupted });
  io.err(question);
  const lines: string[] = [];
  return new Promise((resolve, reject) => {
    terminal.on('line', (line) => {
      if (lines.push(line) === 1) setImmediate(() => terminal.close());
    });
    terminal.once('close', () => {
      io.err('\n');
      if (lines.length === 0) reject(new CommandError('no value was entered'));
      else resolve([...lines, terminal.line].join('\n'));
    });
  });
}
