/**
 * Reads the policy that a user gives to a command such as `weir policy import`: files, folders, or standard input. It
 * only decodes the text and checks its size.
 */
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { CommandError, type Io, usage } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

/** The help for the argument of such a command. */
export const POLICY_SOURCES =
  'file, backup of a cluster, folder with .json, .yaml and .yml files, or - for standard input';
const POLICY_FILE = /^[^.].*\.(json|ya?ml)$/i;
const MIB = 1024 * 1024;
/**
 * The agent's limit for a request.
 * @limit policy | size of all files of one `weir policy import` together | The command fails and imports nothing. Split
 * the rules, and import one part at a time.
 */
const MAX_BYTES = 16 * MIB;

function requireSize(bytes: number, what: string): void {
  if (bytes <= MAX_BYTES) return;
  const size = (Math.ceil((bytes / MIB) * 10) / 10).toFixed(1);
  throw new CommandError(`${what} ${size} MiB, but the limit is ${MAX_BYTES / MIB} MiB`, {
    hint: 'split the rules, and import one part at a time',
  });
}

/** Reads UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes. */
async function readText(path: string): Promise<string> {
  requireSize((await stat(path)).size, `${path} has`);
  const bytes = await readFile(path);
  const mark = bytes.length % 2 === 0 ? bytes.toString('hex', 0, 2) : '';
  if (mark === 'feff') bytes.swap16();
  return mark === 'feff' || mark === 'fffe' ? bytes.toString('utf16le', 2) : bytes.toString('utf8');
}

/** Returns the policy files in a folder and its subfolders, sorted by path. Ignores hidden files. */
async function filesUnder(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { withFileTypes: true });
  const inside = entries.map(async (entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return entry.name.startsWith('.') ? [] : filesUnder(path);
    return POLICY_FILE.test(entry.name) ? [path] : [];
  });
  return (await Promise.all(inside)).flat().toSorted();
}

async function read(path: string): Promise<api.PolicySource[]> {
  const paths = (await stat(path)).isDirectory() ? await filesUnder(path) : [path];
  if (paths.length === 0)
    throw new CommandError(`no policy files in ${path}`, {
      hint: 'their names must end in .json, .yaml or .yml',
    });
  return Promise.all(paths.map(async (name) => ({ name, text: await readText(name) })));
}

const REASONS: Record<string, string> = {
  ENOENT: 'no such file',
  EACCES: 'permission denied',
  EISDIR: 'is a folder',
};

/** Reads the files in `paths`, in this order; `-` is standard input. */
export async function readPolicyFiles(paths: string[], io: Io): Promise<api.PolicySource[]> {
  const duplicate = paths.find((path, at) => paths.indexOf(path) !== at);
  if (duplicate !== undefined) throw usage(`${duplicate} is given twice`, 'give each source once');
  const files = (await Promise.all(paths.map((path) => readSource(path, io)))).flat();
  const request: api.ImportRequest = { files, replaceAll: false };
  requireSize(Buffer.byteLength(JSON.stringify(request)), 'encoded for the agent, the policy has');
  return files;
}

async function readSource(path: string, io: Io): Promise<api.PolicySource[]> {
  if (path === '-') return [{ name: 'stdin', text: await io.readStdin() }];
  try {
    return await read(path);
  } catch (error) {
    throw error instanceof CommandError ? error : readError(path, error);
  }
}

export function readError(path: string, error: unknown): CommandError {
  const { code = '', message, path: at = path } = error as NodeJS.ErrnoException;
  return new CommandError(`read ${at}: ${REASONS[code] ?? message}`);
}
