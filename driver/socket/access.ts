/** Gives a socket the owner, group and mode of Docker's. */
import { chmodSync, chownSync, realpathSync, type Stats, statSync } from 'node:fs';
import { dirname } from 'node:path';

const OWNER = 0o700;
const GROUP = 0o070;
const EVERYONE = 0o777;
const GROUP_SEARCH = 0o010;
const OTHERS_SEARCH = 0o001;

/** Returns the bits of the socket's mode that have an effect: a folder above it may keep users out. */
function effectiveMode(path: string, { mode, gid }: Stats): number {
  let effective = mode & EVERYONE;
  for (let folder = dirname(realpathSync(path)); folder !== '/'; folder = dirname(folder)) {
    const above = statSync(folder);
    if ((above.mode & OTHERS_SEARCH) !== 0) continue;
    effective &= above.gid === gid && (above.mode & GROUP_SEARCH) !== 0 ? OWNER | GROUP : OWNER;
  }
  return effective;
}

/** Changes nothing while Docker's socket does not exist. */
export function copyAccess(dockerSocket: string, path: string): void {
  const wanted = statSync(dockerSocket, { throwIfNoEntry: false });
  if (wanted?.isSocket() !== true) return;
  const mode = effectiveMode(dockerSocket, wanted);
  const own = statSync(path);
  if (own.uid !== wanted.uid || own.gid !== wanted.gid) {
    chmodSync(path, 0); // the new group must not get the rights of the old one
    chownSync(path, wanted.uid, wanted.gid);
  } else if ((own.mode & EVERYONE) === mode) return;
  chmodSync(path, mode);
}
