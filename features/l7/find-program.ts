/**
 * weir does not ship the proxy that enforces HTTP rules. This file looks for the installed HAProxy or Envoy in a list
 * of folders, and caches the result. haproxy/find.ts and envoy/find.ts supply `examine`, which checks the version.
 */
import { statSync } from 'node:fs';
import { delimiter, resolve } from 'node:path';

/** The program that was found, or a problem that says how to fix it. */
export type Program = { path: string; version: string } | { problem: string };

/** The last good result, cached because each policy import may look for the program, which seldom changes. */
let last: { file: string; program: Program } | undefined;

/** Returns the folders of PATH, and /usr/sbin, where packages install HAProxy. */
export function programFolders(): string[] {
  return [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin'];
}

/** Examines the first file of this name, which may be an absolute path. Returns undefined if there is none. */
export function findProgram(
  name: string,
  folders: readonly string[],
  examine: (path: string) => Program,
): Program | undefined {
  for (const path of folders.filter(Boolean).map((folder) => resolve(folder, name))) {
    const file = fileIdentity(path);
    if (file === undefined) continue;
    const program = last?.file === file ? last.program : examine(path);
    last = 'problem' in program ? undefined : { file, program };
    return program;
  }
  return undefined;
}

/** Returns a text that changes when the file is replaced or modified; undefined if the path is not a file. */
function fileIdentity(path: string): string | undefined {
  try {
    const stat = statSync(path);
    return stat.isFile() ? `${path} ${stat.ino} ${stat.ctimeMs}` : undefined;
  } catch {
    return undefined; // PATH may contain folders that are missing or unreadable.
  }
}
