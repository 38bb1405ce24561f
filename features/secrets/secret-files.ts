/** The folder with one file for each secret. */
import { chmod, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncFolder, writeDurably } from '../../base/core/index.ts';
import { secretTarget } from '../../policy/index.ts';
import { isPathPattern } from './path.ts';
import { parseCertificates, parseKeyPair } from './pem.ts';
import { parseRenewal } from './renewal-spec.ts';
import type { StoredSecret } from './secret.ts';

/** Format 2 has ports, paths and commands. Secrets without them keep format 1, which earlier versions can read. */
const FORMAT = 2;
const SUFFIX = '.json';

export interface FolderContent {
  secrets: StoredSecret[];
  /** Why a file cannot be used, by the name of its secret. */
  damaged: Map<string, string>;
}

export function secretFile(folder: string, name: string): string {
  return join(folder, name.replace('/', '+') + SUFFIX);
}

/** Reads all files, and removes those that an interrupted write has left. Rejects only if the folder is unreadable. */
export async function readSecrets(folder: string): Promise<FolderContent> {
  const content: FolderContent = { secrets: [], damaged: new Map() };
  const files = await readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  for (const file of files) {
    if (/\.json\.\d+-\d+\.tmp$/.test(file)) await rm(join(folder, file), { force: true }).catch(() => {});
    if (!file.endsWith(SUFFIX)) continue;
    const name = file.slice(0, -SUFFIX.length).replace('+', '/');
    try {
      content.secrets.push({ ...parseSecret(await readFile(join(folder, file), 'utf8')), name });
    } catch (error) {
      content.damaged.set(name, (error as Error).message);
    }
  }
  return content;
}

export async function writeSecret(folder: string, { name, ...secret }: StoredSecret): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  await chmod(folder, 0o700);
  await syncFolder(dirname(folder));
  const isPlain = secret.renewal === undefined && !secret.names?.some((text) => /[:/]/.test(text));
  await writeDurably(
    secretFile(folder, name),
    `${JSON.stringify({ format: isPlain ? 1 : FORMAT, secret })}\n`,
  );
}

export async function removeSecret(folder: string, name: string): Promise<void> {
  await rm(secretFile(folder, name), { force: true });
  await syncFolder(folder);
}

function parseSecret(text: string): StoredSecret {
  let file: { format?: unknown; secret?: StoredSecret } | null;
  try {
    file = JSON.parse(text) as typeof file;
  } catch {
    throw new Error('it is not valid JSON'); // the parser's message quotes the text
  }
  if (typeof file?.format === 'number' && file.format > FORMAT)
    throw new Error('a newer version of weir has written it');
  if ((file?.format !== 1 && file?.format !== FORMAT) || !hasShape(file.secret))
    throw new Error('it contains no secret');
  checkContent(file.secret);
  checkOptions(file.secret);
  return file.secret;
}

/** A file may have been changed by hand. Its texts go into requests and into the configuration of the proxy. */
function checkContent({ value = '', header, certificate, key, authority }: StoredSecret): void {
  if (/[^ -~]/.test([value, header?.name, header?.template].join('')))
    throw new Error('its value or header is not valid');
  if (certificate !== undefined) parseKeyPair(certificate, key ?? '');
  if (authority !== undefined) parseCertificates(authority, '--ca');
}

function checkOptions({ names = [], renewal }: StoredSecret): void {
  for (const { port, path = '/' } of names.map(secretTarget))
    if (port < 1 || port > 65_535 || !isPathPattern(path))
      throw new Error('one of its ports or paths is not valid');
  if (renewal !== undefined && (typeof renewal?.command !== 'string' || !parseRenewal(renewal)))
    throw new Error('its command is not valid');
}

function hasShape(secret: StoredSecret | undefined): secret is StoredSecret {
  if (typeof secret?.setAt !== 'string') return false;
  const { value, certificate, key, authority, names = [], header = { name: '', template: '' } } = secret;
  const content = [value, certificate, key, authority].filter((text) => text !== undefined);
  if (content.length === 0 || !Array.isArray(names)) return false;
  return [...content, ...names, header?.name, header?.template].every((text) => typeof text === 'string');
}
