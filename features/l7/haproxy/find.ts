/**
 * weir enforces rules on HTTP and TLS with the HAProxy that is installed on the host. This file finds that program, and
 * checks that weir can use its version and build. Otherwise it tells the user what to install.
 */
import { spawnSync } from 'node:child_process';
import { findProgram, type Program, programFolders } from '../find-program.ts';

const INSTALL = 'apt-get install haproxy';
const OLDEST = '2.6';

/**
 * Finds HAProxy in these folders: by default, those of PATH, and /usr/sbin. If it is unusable, the returned problem
 * says how to install it.
 */
export function findHaproxy(folders = programFolders()): Program {
  return (
    findProgram('haproxy', folders, examine) ?? {
      problem: `HAProxy is not installed; install it with: ${INSTALL}`,
    }
  );
}

export function isAtLeast(version: string, oldest: string): boolean {
  const rankOf = (text: string): number => {
    const [major = 0, minor = 0, patch = 0] = text.split('.').map((part) => Number.parseInt(part, 10));
    return (major * 1000 + minor) * 1000 + patch;
  };
  return rankOf(version) >= rankOf(oldest);
}

function examine(path: string): Program {
  const output = spawnSync(path, ['-vv'], { encoding: 'utf8', timeout: 10_000 }).stdout ?? '';
  const [, version] = /^HA-?Proxy version (\d+\.\d+\S*)/.exec(output) ?? [];
  const refuse = (what: string): Program => ({
    problem: `${path} ${what}; install HAProxy ${OLDEST} or newer with: ${INSTALL}`,
  });
  if (version === undefined) return refuse('does not print its version');
  if (!isAtLeast(version, OLDEST)) return refuse(`is version ${version}`);
  // HAProxy 3.3 remembers the HTTP version for each `server` line, and weir uses one line for all destinations.
  if (version.startsWith('3.3'))
    return {
      problem: `${path} is version ${version}, which mixes up servers with and without HTTP/2; install HAProxy 3.0, 3.2 or 3.4`,
    };
  return /^Built with PCRE2? version/m.test(output) ? { path, version } : refuse('was built without PCRE');
}
