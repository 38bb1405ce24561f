/** Finds the program of a proxy. */
import { statSync } from 'node:fs';
import { delimiter, resolve } from 'node:path';

/** A problem says how to fix it. */
export type Program = { path: string; version: string } | { problem: string };

/** The last good result. Callers may ask for each import, and the program seldom changes. */
let last: { file: string; program: Program } | undefined;

/** Returns the folders of PATH and the system's. */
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

function fileIdentity(path: string): string | undefined {
  try {
    const stat = statSync(path);
    return stat.isFile() ? `${path} ${stat.ino} ${stat.ctimeMs}` : undefined;
  } catch {
    return undefined; // PATH may contain anything
  }
}
