/** The user and the process behind a request. */
import { readFileSync } from 'node:fs';

/** The login uid of a process that belongs to no login session. */
const NO_LOGIN = '4294967295';

export interface Caller {
  uid: number;
  name?: string;
  pid: number;
  /** Name of the program, without its arguments: they may contain a token. */
  command?: string;
  /** Who has logged in, if that is another user. The kernel keeps it across sudo and su. */
  loginUid?: number;
  loginName?: string;
  /** SUDO_USER of the process, which can set it to anything. */
  sudoUser?: string;
}

/** Call it while the process runs. Leaves out what it cannot read. `root` is the folder with proc and etc. */
export function identifyCaller({ uid, pid }: { uid: number; pid: number }, root = ''): Caller {
  const ofProcess = (file: string): string => readText(`${root}/proc/${pid}/${file}`);
  const users = readText(`${root}/etc/passwd`)
    .split('\n')
    .map((line) => line.split(':'));
  const nameOf = (id: string): string | undefined => users.find((fields) => fields[2] === id)?.[0];
  const [name, command, login] = [nameOf(String(uid)), ofProcess('comm'), ofProcess('loginuid')];
  const isOther = !['', NO_LOGIN, String(uid)].includes(login);
  const loginName = isOther && nameOf(login);
  const sudoUser = /(?:^|\0)SUDO_USER=([^\0]{1,256})/.exec(ofProcess('environ'))?.[1];
  return {
    uid,
    ...(name && { name }),
    pid,
    ...(command && { command }),
    ...(isOther && { loginUid: Number(login) }),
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
