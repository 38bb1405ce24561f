/** Finds the user whose sandboxes these are. Under sudo, that is the user who has typed the command. */
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { homedir } from 'node:os';

export interface User {
  uid: number;
  gid: number;
  home: string;
}

const DOCKER_SOCKET = '/run/docker.sock';

export function findUser(): User {
  const [uid, gid] = [process.getuid!(), process.getgid!()];
  const { SUDO_UID = '0', SUDO_GID = '0' } = process.env;
  if (uid !== 0 || SUDO_UID === '0') return { uid, gid, home: homedir() };
  const home = spawnSync('getent', ['passwd', SUDO_UID], { encoding: 'utf8' }).stdout?.split(':')[5];
  return { uid: Number(SUDO_UID), gid: Number(SUDO_GID), home: home ?? homedir() };
}

/**
 * Under sudo, gives up root and keeps only the access to Docker. Files then belong to the user, and git has the user's
 * settings. Call it before the client of the API is created, which chooses its socket by what it may open.
 */
export function becomeUser(): void {
  const { uid, gid, home } = findUser();
  if (process.getuid!() === uid) return;
  const docker = statSync(DOCKER_SOCKET, { throwIfNoEntry: false })?.gid ?? gid;
  const groups = spawnSync('id', ['-G', String(uid)], { encoding: 'utf8' }).stdout?.match(/\d+/g) ?? [];
  process.setgroups!([...groups.map(Number), docker]);
  process.setgid!(gid);
  process.setuid!(uid);
  process.env['HOME'] = home;
}
