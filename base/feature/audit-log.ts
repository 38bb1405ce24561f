/**
 * Writes the audit log, audit.log in the state folder, in which administrators see who has changed what. Each change is
 * one JSON line with its time and its origin. For a request to the API, the line also has the calling user and process.
 */
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  fstatSync,
  openSync,
  readSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type api, APPEND, type AuditChange, describeError, type Log, rotationSteps } from '../core/index.ts';
import { readFileSync } from 'node:fs';

/** Name of the file in the state folder. Rotated files start with it too. */
export const AUDIT_FILE = 'audit.log';
const FILE_BYTES = 4_000_000;
/** The login uid of a process that belongs to no login session. */
const NO_LOGIN = '4294967295';

/**
 * Where a change comes from. api: a request to this host. cluster: another host, whose log has the user. agent: a
 * result of another change. page: the web page, with the login and the address of the browser.
 */
export type AuditSource =
  | { origin: 'api'; user: Caller | undefined }
  | { origin: 'cluster' | 'agent' }
  | { origin: 'page'; login: { id: string; role: api.PageRole }; client: string };

export interface AuditLogOptions {
  folder: string;
  /** Name of this host. */
  node: string;
  log: Log;
  fileBytes?: number;
}

export class AuditLog {
  readonly #options: AuditLogOptions;
  readonly #path: string;
  /** The number of lines that could not be written to the file. */
  #missed = 0;
  #problem: string | undefined;

  constructor(options: AuditLogOptions) {
    this.#options = options;
    this.#path = join(options.folder, AUDIT_FILE);
  }

  /**
   * Appends a line. The line is on disk when it returns, because the agent restarts right after some changes. Never
   * throws, because the change has already been made. A line that cannot be written goes to the agent's log.
   */
  write(source: AuditSource, { event, ...details }: AuditChange): void {
    const { node, log } = this.#options;
    const line = JSON.stringify({ time: new Date().toISOString(), node, event, ...source, ...details });
    try {
      this.#rotateIfFull();
      this.#append(`${line}\n`);
      this.#problem = undefined;
    } catch (error) {
      this.#missed++;
      this.#problem = describeError(error);
      log.error('cannot write the audit log', { reason: this.#problem, line });
    }
  }

  status(): api.Component {
    const missed = `${this.#missed} changes are only in the agent's log`;
    if (this.#problem !== undefined)
      return { state: 'warning', message: `cannot write ${this.#path}, ${missed}: ${this.#problem}` };
    return { state: 'ok', message: `audit log in ${this.#path}${this.#missed === 0 ? '' : `, ${missed}`}` };
  }

  #rotateIfFull(): void {
    const size = statSync(this.#path, { throwIfNoEntry: false })?.size ?? 0;
    if (size < (this.#options.fileBytes ?? FILE_BYTES)) return;
    for (const [from, to] of rotationSteps(this.#path)) if (existsSync(from)) renameSync(from, to);
  }

  #append(line: string): void {
    const fd = openSync(this.#path, APPEND, 0o600);
    try {
      const { size } = fstatSync(fd);
      const last = Buffer.from('\n');
      if (size > 0) readSync(fd, last, 0, 1, size - 1);
      writeFileSync(fd, last.toString() === '\n' ? line : `\n${line}`); // a crash may have cut the last line
      fdatasyncSync(fd);
    } finally {
      closeSync(fd);
    }
  }
}

export interface Caller {
  uid: number;
  name?: string;
  pid: number;
  /** Name of the program, without its arguments: they may contain a token. */
  command?: string;
  /** The user who has logged in, if it differs from `uid`. The kernel keeps it across sudo and su. */
  loginUid?: number;
  loginName?: string;
  /** SUDO_USER of the process, which can set it to anything. */
  sudoUser?: string;
}

/**
 * Returns the user and the process behind a request. Call it while the process runs. Leaves out what it cannot read.
 * `root` is the folder with proc and etc.
 */
export function identifyCaller({ uid, pid }: { uid: number; pid: number }, root = ''): Caller {
  const ofProcess = (file: string): string => readText(`${root}/proc/${pid}/${file}`);
  const users = readText(`${root}/etc/passwd`)
    .split('\n')
    .map((line) => line.split(':'));
  const nameOf = (id: string): string | undefined => users.find((fields) => fields[2] === id)?.[0];
  const [name, command, login] = [nameOf(String(uid)), ofProcess('comm'), ofProcess('loginuid')];
  const hasOtherLoginUser = !['', NO_LOGIN, String(uid)].includes(login);
  const loginName = hasOtherLoginUser && nameOf(login);
  const sudoUser = /(?:^|\0)SUDO_USER=([^\0]{1,256})/.exec(ofProcess('environ'))?.[1];
  return {
    uid,
    ...(name && { name }),
    pid,
    ...(command && { command }),
    ...(hasOtherLoginUser && { loginUid: Number(login) }),
    ...(loginName && { loginName }),
    ...(sudoUser && { sudoUser }),
  };
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8').trim();
  } catch {
    return '';
  }
}
